import EtcdWire
import MVCC
import Primitives
import Replica
import Verification

// Checks that recovery from NOSPACE fits into the memory budget. This needs more keys than the model of the clients'
// history has, so it runs after that history is checked.

extension SimulatedWorld {
  static let smallBudgetBytes: Int = 256 << 10
  private static let keysPerEntry: Int = 50
  private static let bulkLease: Int64 = 1 << 40

  /// Checks that the state stays within `MemoryBudget.overflowBytes`. Buffers use the rest of the budget, so the kernel
  /// would kill a member with more. A starting member has no buffers yet, and applies up to `startLogBytes` before it
  /// frees compacted data. That lasts until it has caught up with its leader and has been within the bound once.
  func checkMemoryLimit(_ status: ReplicaStatus, of position: Int) throws {
    let before: ReplicaStatus? = members[position].running?.status
    let wasWithinBound: Bool = before?.memory.map { $0.residentBytes <= $0.residentLimitBytes / 4 * 5 } ?? true
    let eighths: Int = status.isReady && before?.isReady == true && wasWithinBound ? 5 : 8
    guard let memory = status.memory, memory.residentBytes > memory.residentLimitBytes / 4 * eighths else { return }
    throw Violation("member \(members[position].id) is killed for holding \(memory.residentBytes) bytes", now)
  }

  /// Fills the members' memory with small keys, deletes all at once, compacts, and writes again.
  mutating func checkWayOutOfFullMemory() throws {
    guard report.seed % 8 == 1, swarm.bounds.quotaBytes == nil, !mixesReleases else { return }
    hasSmallBudgets = true
    try restartAll()
    var extra: [UInt8] = []
    extra.append(littleEndian: Self.bulkLease)
    var grant: LeaseGrantRequest = LeaseGrantRequest()
    grant.timeToLive = 3_600
    try perform(.leaseGrant, [grant.encoded()], extra: extra)
    var count: Int = 0
    while !isShortOfSpace {
      guard count < Self.smallBudgetBytes else { throw Violation("\(count) keys raise no NOSPACE", now) }
      let keys: [[UInt8]] = (count..<count + Self.keysPerEntry).map { Array("bulk/\(Int.max - $0)/\(Int.max)".utf8) }
      try perform(.put, keys.map { ModelRequest.put(key: $0, value: [1], lease: Self.bulkLease).protobuf })
      count += keys.count
    }
    let range: ModelRequest = .delete(ModelRange(Array("bulk/".utf8), end: Array("bulk0".utf8)))
    let ways: [ModelRequest] = [range, .txn([], success: [range], failure: []), .endLease(Self.bulkLease)]
    let deletion: ModelRequest = ways[Int(random.below(3))]
    try perform(deletion.commandKind, [deletion.protobuf])
    if random.oneIn(2) { try restartAll() }
    try compactAll()
    try wait(for: "NOSPACE to end after \(deletion)") { !$0.isShortOfSpace }
  }

  private mutating func restartAll() throws {
    let commit: LogIndex = newestCommit
    for position in present { crash(position, downFor: 1_000_000...2_000_000) }
    try waitForAllMembers(toApply: commit)
  }

  /// Has the leader propose commands, and waits until all members have applied them.
  private mutating func perform(_ kind: CommandKind, _ bodies: [[UInt8]], extra: [UInt8] = []) throws {
    try wait(for: "a leader") { $0.leader != nil }
    try submitAsRoot(kind, bodies, extra: extra)
    try advance(until: now.advanced(by: .milliseconds(50)))
    try waitForAllMembers(toApply: newestCommit)
  }
}
