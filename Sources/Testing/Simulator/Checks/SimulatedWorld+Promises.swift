import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// A vote and an acknowledgement promise that something is on the sender's disk. Waiting until a broken
// promise costs data takes luck: the right crash, then the right election. So the promise itself is
// checked when it leaves, against what the disk would hold after a crash at this very moment.

/// The terms of the entries that a leader has sent in its own term.
struct SentTerms {
  private var first = LogIndex.zero
  /// From `first` on; zero for entries that were not sent.
  private var terms: [Term] = []

  mutating func note(_ entry: Entry) {
    if terms.isEmpty { first = entry.index }
    if entry.index < first {
      terms.insert(contentsOf: repeatElement(Term.zero, count: Int(first - entry.index)), at: 0)
      first = entry.index
    }
    let place = Int(entry.index - first)
    while terms.count <= place { terms.append(.zero) }
    terms[place] = entry.term
  }

  func term(at index: LogIndex) -> Term? {
    guard index >= first, index < first + UInt64(terms.count) else { return nil }
    let term = terms[Int(index - first)]
    return term == .zero ? nil : term
  }
}

extension SimulatedWorld {
  /// Checks what a message promises, before it is sent.
  mutating func checkPromise(in message: PeerMessage, from position: Int) throws {
    guard case .raft(let message) = message else { return }
    if case .appendAccepted(let index) = message.body { members[position].lastAccepted = index }
    switch message.body {
    case .append(let append):
      for entry in append.entries {
        sentTerms[message.term, default: SentTerms()].note(entry)
      }
      try checkChanges(in: append, term: message.term)
    case .voteRequest(let request):
      try noteVote(of: message.from, for: message.from, in: request.candidacy)
      candidacies[request.candidacy, default: [:]][message.from] = request.lastIndex
      try checkVote(of: position, forLogEndingAt: request.lastIndex, ownEnd: request.lastIndex)
    case .preVoteRequest(let request):
      members[position].longestReport = max(members[position].longestReport, request.lastIndex)
    case .preVoteResponse(let vote) where vote.isGranted && members[position].isDamaged:
      let candidate: Member? = members.first { $0.id == message.to }
      try checkVote(of: position, forLogEndingAt: candidate?.longestReport ?? .zero, ownEnd: lastIndex(of: position))
    case .voteResponse(let vote) where vote.isGranted:
      try noteVote(of: message.from, for: message.to, in: message.term)
      if members[position].hasRottenLog { return }
      let log = try durableLog(of: position)
      try checkVote(
        of: position, forLogEndingAt: candidacies[message.term]?[message.to] ?? .zero, ownEnd: log.lastIndex)
      let state = log.hardState
      guard state.term > message.term || (state.term == message.term && state.vote == message.to)
      else {
        throw Violation(
          "member \(message.from) sent a vote for \(message.to) in term \(message.term) that is not on "
            + "its disk, which has term \(state.term)", now)
      }
    case .appendAccepted(let index) where !members[position].hasRottenLog:
      // Reading a log back costs more than the rest of an event: look at some.
      guard options.checksEveryPromise || random.oneIn(8 * options.sparseness) else { return }
      let log = try durableLog(of: position)
      guard log.lastIndex >= index else {
        throw Violation(
          "member \(message.from) acknowledged entry \(index), but its disk ends at \(log.lastIndex)",
          now)
      }
      let sentTerms = sentTerms[message.term] ?? SentTerms()
      for entry in log.entries where entry.index <= index {
        if let sent = sentTerms.term(at: entry.index), sent != entry.term {
          throw Violation(
            "member \(message.from) acknowledged entry \(index), but where its leader has sent an entry "
              + "\(entry.index) of term \(sent), its disk has one of term \(entry.term)", now)
        }
      }
      if random.oneIn(16) { try checkMembership(of: position) }
    default:
      break
    }
  }

  private func lastIndex(of position: Int) -> LogIndex { members[position].running?.core.lastEntry.index ?? .zero }

  /// Nobody votes twice in a term, not even after a crash.
  private mutating func noteVote(of voter: NodeID, for candidate: NodeID, in term: Term) throws {
    if let other = votes[term]?[voter], other != candidate {
      throw Violation(
        "member \(voter) voted for \(other) and for \(candidate) in term \(term)", now)
    }
    votes[term, default: [:]][voter] = candidate
  }

  /// What a member is the first to call committed is on the disks of a quorum, and of its leader's own term: entries of
  /// earlier terms are committed along with it, never by counting.
  ///
  /// Mostly that is the leader. A follower goes by what its leader has promised.
  mutating func checkCommit(_ status: ReplicaStatus, after last: ReplicaStatus) throws {
    guard status.commitIndex > newestCommit else { return }
    newestCommit = status.commitIndex
    guard status.term == last.term, status.term == leadership.term,
      options.checksEveryPromise || random.oneIn(16 * options.sparseness)
    else { return }
    // A quorum of the leader's current or previous membership is enough.
    let memberships = leadership.memberships
    var holders: Set<NodeID> = []
    for position in members.indices where memberships.contains(where: { $0.isVoter(members[position].id) }) {
      if members[position].isGone, members[position].isPresent {
        // It is lost, and may have acknowledged the entry before.
        holders.insert(members[position].id)
        continue
      }
      guard let log = try? recoverLog(of: position) else {
        // Its log has rotted since, and so has what it may have acknowledged before.
        if members[position].isDamaged { holders.insert(members[position].id) }
        continue
      }
      guard log.lastIndex >= status.commitIndex else {
        if members[position].isDamaged, log.doubtTerm != nil || log.isNew { holders.insert(members[position].id) }
        continue
      }
      // A follower hears of a commit only as far as its log matches, and may publish that before the leader does.
      let isCoveredByLaterEntry: Bool = status.role != .leader && log.lastTerm == status.term
      // Another's entry may stand there still.
      if !isCoveredByLaterEntry, let first = log.entries.first, status.commitIndex >= first.index,
        log.entries[Int(status.commitIndex - first.index)].term != status.term
      {
        continue
      }
      holders.insert(members[position].id)
    }
    guard memberships.contains(where: { $0.isQuorum(holders) }) else {
      throw Violation(
        "entry \(status.commitIndex) is called committed in term \(status.term), but only \(holders.sorted()) "
          + "have one of that term on disk, of \(memberships.last!)", now)
    }
  }

  /// A member that begins to serve has everything that was committed before it started, unless no leader was there to
  /// tell what that is.
  func checkCatchUp(_ status: ReplicaStatus, of position: Int, _ running: Running) throws {
    guard !running.hasServed, !status.restrictions.contains(.catchingUp) else { return }
    running.hasServed = true
    guard running.core.takeHasCaughtUp(), status.appliedIndex < running.committedBefore else { return }
    throw Violation(
      "member \(members[position].id) serves at entry \(status.appliedIndex), but \(running.committedBefore) was "
        + "committed when it started", now)
  }

  /// The log that a member would find after a crash at this moment.
  mutating func durableLog(of position: Int) throws -> RecoveredLog {
    do {
      return try recoverLog(of: position)
    } catch {
      throw Violation(
        "member \(members[position].id) could not read its log after a crash: \(error)", now)
    }
  }

  mutating func recoverLog(of position: Int) throws -> RecoveredLog {
    let disk = members[position].disk
    let snapshotChanges = disk.takeDurableChanges(in: "/data/snap")
    let logChanges = disk.takeDurableChanges(in: "/data/wal")
    // What a check doesn't get through is looked at anew by the next one.
    let last = audits.removeValue(forKey: position)
    let snapshot: DiskAudit.Snapshot
    if let last, snapshotChanges?.isEmpty == true {
      snapshot = last.snapshot
    } else {
      let image = disk.durableImage()
      var catalog = try SnapshotCatalog.open(directory: "/data/snap", clusterID: cluster, fileSystem: image)
      let file = try catalog.newest(image).reader?.file
      snapshot = DiskAudit.Snapshot(index: file?.index ?? .zero, term: file?.term ?? .zero)
    }
    // Most of the time the log has only grown: then there is little to read.
    if let last, let logChanges, let path = last.log.fileToReadOn(after: logChanges),
      last.snapshot == snapshot || last.log.leadsOn(from: snapshot.index, term: snapshot.term)
    {
      last.snapshot = snapshot
      if !logChanges.isEmpty { try last.log.readOn(disk.durableContents(of: path)) }
      audits[position] = last
      return last.log.log
    }
    let log = try LogAudit(
      directory: "/data/wal", identity: LogIdentity(clusterID: cluster, memberID: members[position].id),
      snapshotIndex: snapshot.index, snapshotTerm: snapshot.term, image: disk.durableImage(),
      settings: LogSettings(segmentBytes: swarm.bounds.segmentBytes, preparedSegments: 1))
    audits[position] = DiskAudit(log: log, snapshot: snapshot)
    return log.log
  }
}

/// What a member's disk would tell it after a crash, as of the last look.
///
/// A class, so that the log is read on in place: a copy would be one of all its entries.
final class DiskAudit {
  struct Snapshot: Equatable {
    var index: LogIndex
    var term: Term
  }

  var log: LogAudit
  /// The newest sound one.
  var snapshot: Snapshot

  init(log: LogAudit, snapshot: Snapshot) {
    self.log = log
    self.snapshot = snapshot
  }
}
