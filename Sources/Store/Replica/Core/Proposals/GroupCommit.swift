import Primitives

/// Decides how many commands a leader waits for before it proposes, within the member's `batchWait`.
///
/// # The problem
/// An entry costs every member a sync and several wake-ups, however few commands it holds. On a fast disk, few commands
/// arrive during one sync, so a processor that is the bottleneck spends much of its time on small entries.
///
/// # The design
/// The leader waits for as many commands as were *concurrent* last time: those of the last proposal, and those that
/// arrived before any of these could be answered.
///
/// - A client that waits for each answer is never concurrent with itself, so it never waits here.
/// - Ten such clients are at most ten concurrent commands. The wait ends when the tenth is back.
/// - Commands that arrive without waiting for answers look like the commands of a few such clients. So when many
///   commands overlap, the leader occasionally *probes*: it waits a whole interval. Clients that wait for answers send
///   nothing more during a probe. Other clients keep sending, and from then on the group size follows their rate. Below
///   a few commands per interval, the leader stops waiting.
/// - A group that is large enough doesn't wait for the rest. It is half of what the last probe collected: clients that
///   wait for answers then form two groups, of which one is synced while the other's clients work.
///
/// The interval counts from the last proposal, and is a multiple of the time that a sync takes: a fast disk keeps its
/// low latency.
struct GroupCommit {
  enum Limits {
    /// With fewer concurrent commands than this, the leader doesn't wait. Otherwise one busy client would be delayed by
    /// another's occasional write.
    static let fewestCommands = 4
    /// The least and the most that count as a large enough group. A probe ends at the upper bounds.
    static let enoughCommands: ClosedRange<Int> = 16...256
    static let enoughBytes: ClosedRange<Int> = (128 << 10)...(1 << 20)
    /// The interval, in syncs.
    static let syncsPerInterval: UInt64 = 10
    /// The least time between two probes, which then delay a few in a thousand commands of busy clients.
    static let probeNanoseconds: UInt64 = 500_000_000
    /// A probe requires this many overlaps within `probeNanoseconds`, which takes at least a hundred commands. A single
    /// client causes no overlaps.
    static let overlapsForProbe = 200
  }

  private let longestNanoseconds: UInt64
  /// A moving average of the time that a write of the log takes.
  private var syncNanoseconds: UInt64 = 0
  private var proposedAt = Instant.origin
  /// The last entry of the last proposal.
  private var proposedIndex = LogIndex.zero
  /// The number of commands in the last proposal, plus those that arrived before that proposal could be answered.
  private var unanswered = 0
  /// How many commands the next proposal waits for.
  private var concurrentCommands = 0
  /// A group with this many commands, or bytes, is proposed at once.
  private var enoughCommands: Int = Limits.enoughCommands.lowerBound
  private var enoughBytes: Int = Limits.enoughBytes.lowerBound
  private var isProbing = false
  /// How often, since `countedSince`, a command arrived during a proposal or shared one.
  private var overlaps = 0
  private var countedSince = Instant.origin

  init(longestInterval: Duration) { longestNanoseconds = longestInterval.wholeNanoseconds }

  /// - Parameter answerable: the last entry whose clients may have an answer, from any member.
  mutating func arrived(commands: Int, answerable: LogIndex) {
    guard answerable < proposedIndex else { return }
    concurrentCommands = max(concurrentCommands, unanswered + commands)
    unanswered += commands
    overlaps += commands
  }

  mutating func proposed(commands: Int, bytes: Int, through index: LogIndex, at now: Instant) {
    proposedAt = now
    proposedIndex = index
    unanswered = commands
    overlaps += commands - 1
    // One small group among large ones may be chance, so lower the estimate by only a sixteenth.
    let isChance = commands >= Limits.fewestCommands && !isProbing
    concurrentCommands = isChance ? max(commands, min(concurrentCommands, enoughCommands) * 15 / 16) : commands
    if isProbing {
      enoughCommands = max(min(commands, enoughCommands) / 2, Limits.enoughCommands.lowerBound)
      enoughBytes = max(min(bytes, enoughBytes) / 2, Limits.enoughBytes.lowerBound)
    }
    isProbing = false
    let counted = now.nanoseconds(since: countedSince)
    guard counted >= Limits.probeNanoseconds else { return }
    isProbing = overlaps >= Limits.overlapsForProbe && counted < 2 * Limits.probeNanoseconds
    (overlaps, countedSince) = (0, now)
    guard isProbing else { return }
    (enoughCommands, enoughBytes) = (Limits.enoughCommands.upperBound, Limits.enoughBytes.upperBound)
    concurrentCommands = enoughCommands
  }

  mutating func synced(nanoseconds: UInt64) {
    // Cap the sample, so that one stall doesn't inflate the average for long.
    syncNanoseconds = (syncNanoseconds * 7 + min(nanoseconds, longestNanoseconds)) / 8
  }

  /// The time until which the queued commands wait for more; nil if they should be proposed now.
  func deadline(forCommands commands: Int, bytes: Int, within wait: BatchWait, at now: Instant) -> Instant? {
    guard concurrentCommands >= Limits.fewestCommands, commands < min(concurrentCommands, enoughCommands),
      bytes < enoughBytes
    else { return nil }
    let end = proposedAt.advanced(byNanoseconds: min(syncNanoseconds * Limits.syncsPerInterval, wait.nanoseconds))
    return now < end ? end : nil
  }
}
