import Primitives
import Raft

/// The entries behind a snapshot, as far as a sequence of headers and batches with holes in it proves them.
///
/// The invariant: `stretches` holds exactly the entries behind the snapshot that the member's log had at some moment.
/// While `isCurrent`, that is the moment of the last header or batch. A hole ends this, because the batches in it may
/// have added or replaced entries. Each rule that makes the log current again has its proof beside it.
struct SurveyedLog {
  private let snapshot: SnapshotMetadata
  private let member: NodeID

  private(set) var isCurrent: Bool = false
  private var position: DecodedBatch.Position = DecodedBatch.Position(index: .zero, term: .zero)
  /// The term of the log's own entry at the snapshot's index; nil while the log ends earlier.
  private var termAtSnapshot: Term?
  private var batches: [LogRemains.Stretch] = []
  /// The changes of the membership behind the snapshot, and whether each leaves the member as the only voter.
  private var changes: [(index: LogIndex, isAlone: Bool)] = []
  /// The commit index when the log was last current. A later one may be about entries that replaced these.
  private var commit: LogIndex = .zero

  /// The last hard state seen, and whether no hole has followed it. Each record of it is whole, not a difference.
  private var lastHardState: HardState = HardState()
  private(set) var knowsVote: Bool = false
  /// The log's last index at the last header or batch, usable or not.
  private(set) var writtenIndex: LogIndex = .zero

  init(behind snapshot: SnapshotMetadata, of member: NodeID) { (self.snapshot, self.member) = (snapshot, member) }

  // MARK: Events

  mutating func passHole() { (isCurrent, knowsVote) = (false, false) }

  mutating func take(_ header: SegmentHeader) {
    let previous: DecodedBatch.Position = DecodedBatch.Position(index: header.previousIndex, term: header.previousTerm)
    // A log that ends within the snapshot has no entry behind it. Two logs that end in the same entry are equal, by
    // Raft's log matching.
    if previous.index <= snapshot.index { restart(at: previous) } else if previous == position { isCurrent = true }
    writtenIndex = previous.index
    take(header.hardState)
  }

  /// - Parameter mayResume: whether the batch may make the log current after a hole.
  mutating func take(_ batch: DecodedBatch, at place: LogRemains.Stretch, mayResume: Bool) {
    defer { if let hardState = batch.hardState { take(hardState) } }
    if let base = batch.base {
      writtenIndex = base.index
      // A base makes all entries void. One beyond the snapshot belongs to a snapshot that is missing.
      if base.index <= snapshot.index, isCurrent || mayResume { restart(at: base) } else { isCurrent = false }
    }
    guard let first = batch.terms.first, let last = batch.last else { return }
    writtenIndex = last.index
    if first.first > position.index.next { isCurrent = false }
    if !isCurrent, mayResume { resume(with: first) }
    guard isCurrent else { return }
    if first.first <= snapshot.index {
      batches = []
      termAtSnapshot = last.index < snapshot.index ? nil : batch.terms.last { $0.first <= snapshot.index }?.term
    }
    position = last
    changes.removeAll { $0.index >= first.first }
    for entry in batch.entries where entry.kind == .membership {
      changes.append((entry.index, (try? MembershipEntry.decode(entry.payload)).map { isOwn($0.membership) } ?? false))
    }
    if let open = batches.last, open.generation == place.generation, open.bytes.upperBound == place.bytes.lowerBound {
      batches[batches.count - 1].bytes = open.bytes.lowerBound..<place.bytes.upperBound
    } else {
      batches.append(place)
    }
  }

  /// Makes the log current if the entries before a batch are known, whatever the hole before the batch held.
  private mutating func resume(with first: TermRun) {
    // The batch replaces every entry from its first on, and so all entries behind the snapshot.
    if first.first <= snapshot.index {
      isCurrent = true
      return
    }
    // One leader wrote all entries of a term, so in every log this entry follows the same one. And nobody but the only
    // voter can lead, so nothing replaces its entries.
    guard first.first == last.index.next, first.term == last.term || isAlone else { return }
    if isOvertaken { restart(at: last) } else { isCurrent = true }
  }

  private mutating func restart(at end: DecodedBatch.Position) {
    (isCurrent, position, batches, changes) = (true, end, [], [])
    termAtSnapshot = end.index == snapshot.index ? end.term : nil
  }

  private mutating func take(_ hardState: HardState) {
    (lastHardState, knowsVote) = (hardState, true)
    if isCurrent { commit = hardState.commit }
  }

  // MARK: Answers

  /// Whether the log doesn't lead through the snapshot, which then replaces it, as in recovery.
  private var isOvertaken: Bool { termAtSnapshot != snapshot.term }

  var stretches: [LogRemains.Stretch] { isOvertaken ? [] : batches }

  var last: DecodedBatch.Position {
    isOvertaken ? DecodedBatch.Position(index: snapshot.index, term: snapshot.term) : position
  }

  var isAlone: Bool { (isOvertaken ? nil : changes.last?.isAlone) ?? isOwn(snapshot.membership) }

  private func isOwn(_ membership: Membership) -> Bool { membership.voters == [member] && !membership.isJoint }

  /// - Parameter isExact: whether no vote can be missing. Otherwise the member counts as having voted in its last term.
  func hardState(isExact: Bool) -> HardState {
    HardState(
      term: isExact ? lastHardState.term : max(lastHardState.term, last.term),
      vote: isExact ? lastHardState.vote : member, commit: min(max(commit, snapshot.index), last.index))
  }
}
