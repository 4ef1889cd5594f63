import Primitives
import Raft

/// Whether a member that has started may serve its clients.
///
/// A restarted member has its last snapshot and the log after it, but only a leader knows which of those entries are
/// committed. A new member has nothing. A client that read from such a member at once would miss existing keys, and
/// find authentication turned off. So the member first requests a read index, as for a linearizable read. It serves
/// once it has applied and persisted all entries through that index, and the cluster knows its name and client URLs.
///
/// If no leader appears for a while, the member serves the entries that it knows to be committed, so that an operator
/// can inspect what is left of the cluster. A joining member that has never run doesn't do this, since it has none of
/// the cluster's data. A member that serves alone is not ready, and keeps requesting a read index.
struct CatchUp {
  /// The first ReadIndex context for catching up. The range is disjoint from those of client reads, which count from 1,
  /// and of lease queries, which count from 1 << 63.
  private static let firstContext: UInt64 = 1 << 62

  private enum State {
    /// The leader is to be asked for a read index.
    case unasked
    case asked(context: UInt64, at: Instant)
    /// The member must first apply the log through this index.
    case behind(LogIndex)
    /// The member has caught up, and waits for its name and client URLs to be published.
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

  /// The index through which the member must apply the log; nil until the leader has returned it.
  var target: LogIndex? { if case .behind(let index) = state { index } else { nil } }

  /// The context for a ReadIndex request, if one is due now. An unanswered request is repeated after `timeout`.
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

  /// Accepts the answer to any of the ReadIndex requests so far, since all were sent after the member started.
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

  /// Becomes ready once the member's attributes are published, or after `timeout`. A cluster with full disks can't
  /// commit the attributes, and its operator still needs access.
  mutating func finish(isPublished: Bool, timeout: Duration, now: Instant) {
    guard case .unpublished(let since) = state, isPublished || now >= since.advanced(by: timeout) else { return }
    state = .ready
  }

  mutating func serveAlone() { servesAlone = true }
}

extension ReplicaCore {
  /// Whether this member has caught up with everything that the cluster had committed when the member started.
  public var hasCaughtUp: Bool { catchUp.isReady }

  mutating func askWhereToCatchUp() {
    guard !catchUp.isReady, leader != nil else { return }
    // Announce now rather than at the next tick, because clients are waiting for the member to become ready.
    announceAttributes()
    guard let context = catchUp.nextQuestion(at: now, timeout: settings.heartbeatInterval * 5) else { return }
    askForLeaderState()
    raft.requestRead(context: context)
  }

  /// Checks whether the member has caught up. The entries must be persisted as well as applied, so that promoting a
  /// learner that has just become ready isn't refused for lagging.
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
