import Primitives
import Raft

/// Whether a member that has started may serve its clients.
///
/// A member comes back with its last snapshot and the log behind it, but only a leader can tell which of those entries are
/// committed; a new member comes with nothing. Who read from it at once would miss keys that were there before, and find
/// authentication off. So a member asks for a read index first, as for a linearizable read, and serves when it has
/// applied, and has on disk, everything through that index, and when the cluster knows its name and client URLs.
///
/// Where no leader shows up, a member serves what it knows to be committed after a while, so that an operator can look at
/// what is left of a cluster. Not so one that joins and has never run: it knows nothing of what there is. A
/// member that serves alone is not ready, and goes on asking.
struct CatchUp {
  /// The questions' contexts lie apart from those of clients' reads, which count from 1, and of questions about leases,
  /// which count from 1 << 63.
  private static let firstContext: UInt64 = 1 << 62

  private enum State {
    /// The leader is to be asked for a read index.
    case unasked
    case asked(context: UInt64, at: Instant)
    /// To be applied first.
    case behind(LogIndex)
    /// Nothing is missing but the member's own name and client URLs.
    case unpublished(since: Instant)
    case ready
  }

  private var state = State.unasked
  /// No leader showed up in time.
  private(set) var servesAlone: Bool = false
  private var nextContext = CatchUp.firstContext
  let startedAt: Instant
  /// Whether it may serve without a leader.
  let mayServeAlone: Bool

  init(startedAt: Instant, mayServeAlone: Bool) {
    self.startedAt = startedAt
    self.mayServeAlone = mayServeAlone
  }

  /// Whether a client can do everything at this member.
  var isReady: Bool { if case .ready = state { true } else { false } }

  /// Whether clients are let in.
  var isDone: Bool { servesAlone || isReady }

  /// The entry that must be applied first, once the leader has told.
  var target: LogIndex? { if case .behind(let index) = state { index } else { nil } }

  /// The context of a question that is due now; nil if none is. One that got lost is asked again after `timeout`.
  mutating func nextQuestion(at now: Instant, timeout: Duration) -> UInt64? {
    switch state {
    case .unasked: break
    case .asked(_, let since) where since.advanced(by: timeout) <= now: break
    case .asked, .behind, .unpublished, .ready: return nil
    }
    let context = nextContext
    nextContext += 1
    state = .asked(context: context, at: now)
    return context
  }

  /// The answer to any of its questions counts: all were asked after the start.
  mutating func confirmed(context: UInt64, index: LogIndex) {
    guard (Self.firstContext..<nextContext).contains(context) else { return }
    switch state {
    case .unasked, .asked: state = .behind(index)
    case .behind, .unpublished, .ready: break
    }
  }

  mutating func failed(context: UInt64) {
    if case .asked(context, _) = state { state = .unasked }
  }

  /// Everything through `target` is applied.
  mutating func reachedTarget(at now: Instant) { state = .unpublished(since: now) }

  /// Becomes ready once the member's attributes are published, or after `timeout`: a cluster whose disks are full takes no
  /// entry, and its operator must get in.
  mutating func finish(isPublished: Bool, timeout: Duration, now: Instant) {
    guard case .unpublished(let since) = state, isPublished || now >= since.advanced(by: timeout) else { return }
    state = .ready
  }

  mutating func serveAlone() { servesAlone = true }
}

extension ReplicaCore {
  /// Whether, since its start, this member has had everything that its cluster had committed when it started.
  public var hasCaughtUp: Bool { catchUp.isReady }

  mutating func askWhereToCatchUp() {
    guard !catchUp.isReady, leader != nil else { return }
    // Clients wait for it, so it can't wait for the next tick.
    announceAttributes()
    guard let context = catchUp.nextQuestion(at: now, timeout: settings.heartbeatInterval * 5) else { return }
    raft.requestRead(context: context)
  }

  /// On disk, too: an operator who promotes a learner that has just become ready is not to be told that it lags.
  mutating func noteCatchUp() {
    let isDue = catchUp.target.map { raft.applied >= $0 && raft.persistedIndex >= $0 } ?? false
    let isPublished = announcer.isPublished(in: cluster)
    if isDue { catchUp.reachedTarget(at: now) }
    catchUp.finish(isPublished: isPublished, timeout: settings.requestTimeout, now: now)
    if catchUp.isReady { statusChanged = true }
  }

  mutating func serveWithoutLeaderIfDue() {
    guard !catchUp.isDone, catchUp.mayServeAlone, leader == nil,
      now >= catchUp.startedAt.advanced(by: settings.clusterReadyTimeout)
    else { return }
    effects.warnings.append(
      "no leader found: this member serves serializable reads from its locally committed data")
    catchUp.serveAlone()
    statusChanged = true
  }
}
