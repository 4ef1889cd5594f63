import MVCC
import Primitives
import Raft

/// The proposals of this member's own clients that have not been answered yet.
///
/// One element stands for one log entry: the commands that were drained together. It is found again by
/// the sequence number of its first command, which the entry carries through the log.
struct PendingProposals {
  struct Entry {
    let firstSequence: UInt64
    let count: Int
    let bytes: Int
    /// What the entry was made of, in its order.
    let batches: [ProposalBatch]
    let deadline: Instant
    /// The leader at the time of proposing: if it changed, a time-out says so.
    let leader: NodeID?
    /// The term whose leader alone can have the entry in its log; nil if any may.
    var term: Term?
  }

  private var entries: [UInt64: Entry] = [:]
  /// First sequences in order of proposing. Answered ones are skipped. It is the order of deadlines, too, but for what
  /// was proposed a second time and may be given up a little late.
  private var order: [UInt64] = []
  private var orderStart = 0
  private(set) var commands = 0
  private(set) var bytes = 0

  var oldest: Entry? { orderStart < order.count ? entries[order[orderStart]] : nil }

  mutating func insert(_ entry: Entry) {
    entries[entry.firstSequence] = entry
    order.append(entry.firstSequence)
    commands += entry.count
    bytes += entry.bytes
  }

  /// Takes out the entry that starts at `firstSequence`, if it still waits.
  mutating func take(_ firstSequence: UInt64) -> Entry? {
    guard let entry = entries.removeValue(forKey: firstSequence) else { return nil }
    commands -= entry.count
    bytes -= entry.bytes
    trimOrder()
    return entry
  }

  /// Takes out every entry whose deadline has come.
  mutating func takeExpired(at now: Instant) -> [Entry] {
    var expired: [Entry] = []
    while orderStart < order.count {
      let sequence = order[orderStart]
      if let entry = entries[sequence] {
        guard entry.deadline <= now else { break }
        expired.append(entry)
        entries[sequence] = nil
        commands -= entry.count
        bytes -= entry.bytes
      }
      orderStart += 1
    }
    return expired
  }

  /// Takes out the entries that only leaders of terms before `term` can have, in order of proposing.
  ///
  /// - Complexity: O(*n*) in the entries that wait.
  mutating func takeAll(before term: Term) -> [Entry] {
    let sequences = order[orderStart...].filter { sequence in
      entries[sequence]?.term.map { $0 < term } ?? false
    }
    return sequences.compactMap { take($0) }
  }

  /// From now on it isn't known whether the log has them.
  mutating func forgetTerms() {
    for sequence in entries.keys { entries[sequence]!.term = nil }
  }

  /// Stops the program if a proposal is miscounted, or would never time out. O(n).
  func validate() {
    invariant(commands == entries.values.reduce(0) { $0 + $1.count }, "proposed commands are miscounted")
    invariant(bytes == entries.values.reduce(0) { $0 + $1.bytes }, "proposed bytes are miscounted")
    invariant(Set(order[orderStart...]).isSuperset(of: entries.keys), "a proposal has no deadline")
  }

  private mutating func trimOrder() {
    while orderStart < order.count, entries[order[orderStart]] == nil { orderStart += 1 }
    if orderStart > 1024, orderStart * 2 > order.count {
      order.removeFirst(orderStart)
      orderStart = 0
    }
  }
}
