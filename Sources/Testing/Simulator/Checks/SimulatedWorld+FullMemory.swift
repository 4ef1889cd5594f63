import EtcdWire
import MVCC
import Primitives
import Replica
import Verification

// Checks that a catch-up and the recovery from NOSPACE fit into the memory budget. This needs more keys than the model of
// the clients' history has, so it runs after that history is checked.

extension SimulatedWorld {
  static let smallBudgetBytes: Int = 256 << 10
  private static let keysPerEntry: Int = 50
  private static let bulkLease: Int64 = 1 << 40

  /// Checks that the state stays within `MemoryBudget.overflowBytes`. Buffers use the rest of the budget, so the kernel
  /// would kill a member with more.
  func checkMemoryLimit(_ status: ReplicaStatus, of position: Int) throws {
    guard let memory = status.memory, memory.residentBytes > memory.residentLimitBytes / 4 * 5 else { return }
    throw Violation("member \(members[position].id) is killed for holding \(memory.residentBytes) bytes", now)
  }

  /// Fills the members' memory with small keys, deletes all at once, compacts, and writes again.
  mutating func checkWayOutOfFullMemory() throws {
    guard report.seed % 8 == 1, swarm.bounds.quotaBytes == nil, !mixesReleases else { return }
    hasSmallBudgets = true
    try restartAll()
    try checkLongCatchUp()
    var extra: [UInt8] = []
    extra.append(littleEndian: Self.bulkLease)
    var grant: LeaseGrantRequest = LeaseGrantRequest()
    grant.timeToLive = 3_600
    try perform(.leaseGrant, [grant.encoded()], extra: extra)
    var count: Int = 0
    while !isShortOfSpace {
      guard count < Self.smallBudgetBytes else { throw Violation("\(count) keys raise no NOSPACE", now) }
      try perform(.put, bulkPuts(from: count, lease: Self.bulkLease))
      count += Self.keysPerEntry
    }
    let range: ModelRequest = bulkDeletion
    let ways: [ModelRequest] = [range, .txn([], success: [range], failure: []), .endLease(Self.bulkLease)]
    let deletion: ModelRequest = ways[Int(random.below(3))]
    try perform(deletion.commandKind, [deletion.protobuf])
    if random.oneIn(2) { try restartAll() }
    try compactAll()
    try wait(for: "NOSPACE to end after \(deletion)") { !$0.isShortOfSpace }
  }

  /// A member misses twice its budget of writes, which the others compact as they go. Its return raises no alarm.
  private mutating func checkLongCatchUp() throws {
    try wait(for: "a leader") { $0.leader != nil }
    guard let absent: Int = drawDispensableFollower() else { return }
    keepDown(absent)
    for _ in 0..<16 {
      for step in 0..<4 { try performWithoutWaiting(.put, bulkPuts(from: step % 2 * Self.keysPerEntry, lease: 0)) }
      if random.oneIn(2) { try performWithoutWaiting(.deleteRange, [bulkDeletion.protobuf]) }
      try compactAll()
    }
    try start(absent)
    let target: LogIndex = newestCommit
    try wait(for: "\(name(absent)) to catch up") { $0.hasApplied(absent, target) }
    if present.contains(where: { members[$0].running?.status.alarms.isEmpty == false }) {
      throw Violation("the catch-up of \(name(absent)) raises an alarm", now)
    }
  }

  private func bulkPuts(from first: Int, lease: Int64) -> [[UInt8]] {
    (first..<first + Self.keysPerEntry).map {
      ModelRequest.put(key: Array("bulk/\(Int.max - $0)/\(Int.max)".utf8), value: [1], lease: lease).protobuf
    }
  }

  private var bulkDeletion: ModelRequest { .delete(ModelRange(Array("bulk/".utf8), end: Array("bulk0".utf8))) }

  private mutating func restartAll() throws {
    let commit: LogIndex = newestCommit
    for position in present { crash(position, downFor: 1_000_000...2_000_000) }
    try waitForAllMembers(toApply: commit)
  }

  /// Has the leader propose commands, and waits until all members have applied them.
  private mutating func perform(_ kind: CommandKind, _ bodies: [[UInt8]], extra: [UInt8] = []) throws {
    try performWithoutWaiting(kind, bodies, extra: extra)
    try waitForAllMembers(toApply: newestCommit)
  }

  mutating func performWithoutWaiting(_ kind: CommandKind, _ bodies: [[UInt8]], extra: [UInt8] = []) throws {
    try wait(for: "a leader") { $0.leader != nil }
    try submitAsRoot(kind, bodies, extra: extra)
    try advance(until: now.advanced(by: .milliseconds(50)))
  }
}
