import EtcdWire
import MVCC
import Persistence
import Primitives
import SimulatedStorage
import Testing

@testable import Replica

/// How a member finds its memory budget, and what it does when each share of the budget fills up.
@Suite struct MemoryBudgetTests {
  @Test(arguments: [
    (["/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/b/memory.max": "max\n"], 4 << 20),
    (["/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/memory.max": "3000\n"], 3000),
    (["/proc/self/cgroup": "0::/a\n", "/sys/fs/cgroup/a/memory.high": "2000\n"], 2000),
    // A container sees its own cgroup as the root.
    (["/proc/self/cgroup": "0::/elsewhere\n", "/sys/fs/cgroup/memory.max": "1000\n"], 1000),
    (["/proc/self/cgroup": "5:cpu:/x\n4:memory:/a\n", "/sys/fs/cgroup/memory/a/memory.limit_in_bytes": "500\n"], 500),
  ])
  func theLowestLimitCounts(files: [String: String], expected: Int) {
    let limit = MemoryLimit.find { $0 == "/proc/meminfo" ? "MemTotal:     4096 kB\nMemFree: 1 kB\n" : files[$0] }
    #expect(limit?.bytes == expected)
  }

  private func member(_ change: (inout MemoryBudget) -> Void) throws -> CoreCluster {
    var budget = MemoryBudget(bytes: MemoryBudget.leastBytes)
    (budget.inlineBytes, budget.cacheBytes, budget.blockBytes) = (0, 4_096, 2_048)
    (budget.writeBytes, budget.fileBytes) = (2_048, 16 << 10)
    change(&budget)
    let cluster = try CoreCluster(members: 1, budget: budget)
    cluster.tick(30)
    return cluster
  }

  @discardableResult
  private func submit(_ kind: CommandKind, to cluster: CoreCluster, _ make: (inout [UInt8]) -> Void) -> Reply? {
    let sink = RecordingSink()
    cluster.act(0) { $0.submit(.one(kind, sink: sink, make)) }
    return sink.replies.first
  }

  /// Puts 1,000 bytes that don't compress.
  private func put(_ number: Int, to cluster: CoreCluster) {
    var random = RandomSource(seed: UInt64(truncatingIfNeeded: number))
    submit(.put, to: cluster) { body in
      Array("key-\(number)".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
      (0..<125).map { _ in random.next() }.withUnsafeBytes { body.append(field: 2, bytes: $0) }
    }
  }

  private func deleteAndCompact(_ cluster: CoreCluster) {
    submit(.deleteRange, to: cluster) { $0 += [0x0a, 1, 0, 0x12, 1, 0] }
    put(-1, to: cluster)
    let revision = cluster.cores[0].store.revision.rawValue
    submit(.compact, to: cluster) { $0.append(field: 1, int64: revision) }
    put(-1, to: cluster)
    cluster.tick(100)
  }

  @Test("Values go to files and come back; an event loop is refused them; compaction removes the files")
  func valueFiles() throws {
    let cluster = try member { _ in }
    let plain = try CoreCluster(members: 1)
    plain.tick(30)
    for number in 0..<200 { for store in [cluster, plain] { put(number, to: store) } }
    #expect(try cluster.cores[0].view.keysHash(at: .zero) == plain.cores[0].view.keysHash(at: .zero))
    #expect(try #require(cluster.cores[0].memoryStatus).fileBytes > 190_000)
    #expect(throws: ApplyError.valueUnavailable) {
      try [0x0a, 5 as UInt8].appending("key-0").withUnsafeBytes { bytes in
        var output: [UInt8] = []
        try cluster.cores[0].view.range(RangeRequest(bytes), into: &output, readsFiles: false)
      }
    }
    deleteAndCompact(cluster)
    #expect(try #require(cluster.cores[0].memoryStatus).fileBytes < 16 << 10)
  }

  @Test("A backup that exceeds the budget is restored through value files, to the same state")
  func restore() throws {
    let cluster = try member { _ in }
    for number in 0..<200 { put(number % 150, to: cluster) }
    submit(.compact, to: cluster) { $0.append(field: 1, int64: 180) }
    let (view, disk) = (cluster.cores[0].view, SimulatedDisk(seed: 1))
    let identity = cluster.cores[0].identity
    try disk.perform([.createDirectory(path: "/backups")])
    let backup = try SnapshotExport(writing: view, term: Term(1), path: "/backups/1", fileSystem: disk) {}
    defer { withExtendedLifetime(backup) {} }
    try SnapshotRestore.restore(
      "/backups/1", into: "/new", identity: identity, founders: cluster.cores[0].cluster.members, bump: 0,
      fileSystem: disk, budget: cluster.cores[0].memory?.budget)
    #expect(try !disk.list("/new/values").isEmpty)
    let restored = try RecoveredReplica.open(directory: "/new", identity: identity, founders: [], fileSystem: disk)
    #expect(try restored.recovered.store.publish().keysHash(at: .zero) == view.keysHash(at: .zero))
  }

  @Test("As the index grows, earlier values leave memory; an old view and all history stay the same")
  func eviction() throws {
    let cluster = try member { ($0.inlineBytes, $0.residentBytes, $0.blockBytes) = (200_000, 300_000, 8_320) }
    let plain = try CoreCluster(members: 1)
    plain.tick(30)
    var early: [StoreView] = []
    for number in 0..<1_400 {
      for store in [cluster, plain] {
        // Keys with many versions, a deleted one, and then new ones.
        put(number < 150 ? number % 5 : number, to: store)
        if number == 50 { submit(.deleteRange, to: store) { $0 += [0x0a, 5 as UInt8].appending("key-1") } }
        if number == 100 { submit(.compact, to: store) { $0.append(field: 1, int64: 20) } }
        if number == 140 { early.append(store.cores[0].view) }
        if number % 10 == 0 { store.tick(1) }
      }
      guard number == 500 else { continue }
      #expect(try early[0].keysHash(at: .zero) == early[1].keysHash(at: .zero))
      early = []
    }
    cluster.cores[0].store.validate()
    #expect(cluster.cores[0].restrictions.isEmpty)
    #expect(cluster.cores[0].store.externalBytes > 1_300_000)
    #expect(try cluster.cores[0].view.keysHash(at: .zero) == plain.cores[0].view.keysHash(at: .zero))
  }

  @Test("An index that outgrows its share raises NOSPACE, and compaction clears the alarm")
  func noSpace() throws {
    let cluster = try member { $0.residentBytes = 200_000 }
    for number in 0..<2_000 { put(number, to: cluster) }
    cluster.tick(20)
    #expect(cluster.cores[0].cluster.has(.noSpace))
    #expect(cluster.cores[0].view.keyCount < 2_000)
    #expect(cluster.warnings.contains { $0.contains("memory budget") })
    deleteAndCompact(cluster)
    #expect(cluster.cores[0].restrictions.isEmpty)
  }

  private func fillValueDisk(_ disk: SimulatedDisk) {
    disk.setFault { operation in
      guard case .write(let path, _, _) = operation, path.contains("/values/") else { return nil }
      return PersistenceError(.diskFull, "No space left on device", path: path)
    }
  }

  @Test("A start without room for value files stops and says why, unless memory holds them", arguments: [false, true])
  func startWithoutRoom(fromSnapshot: Bool) throws {
    let cluster = try member { ($0.startLogBytes, $0.logEntries) = (16 << 10, fromSnapshot ? 3_000 : .max) }
    for number in 0..<3_000 { put(number, to: cluster) }
    cluster.tick(100)
    let (disk, identity) = (cluster.devices[0], cluster.cores[0].identity)
    var budget = try #require(cluster.cores[0].memory?.budget)
    func start() throws {
      disk.killProcess()
      fillValueDisk(disk)
      let (recovered, _) = try RecoveredReplica.open(
        directory: "/data", identity: identity, founders: [], fileSystem: disk,
        logSettings: LogSettings(segmentBytes: 16 << 10, preparedSegments: 1), budget: budget)
      #expect((recovered.snapshotIndex > .zero) == fromSnapshot)
      var core = ReplicaCore(
        identity: identity, settings: ReplicaSettings(), recovered: recovered, now: .origin, sequenceBase: 1 << 32,
        random: RandomSource(seed: 1))
      core.pump()
      #expect(try #require(core.memoryStatus).residentBytes < 2 * budget.overflowBytes)
      if let failure = core.failure { throw failure }
    }
    try start()
    budget.overflowBytes = 200_000
    let error = #expect(throws: (any Error).self) { try start() }
    #expect(error?.firstCause(PersistenceError.self)?.code == .diskFull)
    #expect(error.map { "\($0)" }?.contains("value files can't be written") == true)
  }

  @Test("A transaction whose response is too large is applied, and answered from the store")
  func largeResponse() throws {
    let cluster = try member { $0.responseBytes = 100_000 }
    put(0, to: cluster)
    let get = [0x12, 9, 0x0a, 7, 0x0a, 5 as UInt8].appending("key-0")
    let write = [0x12, 7, 0x12, 5, 0x0a, 3 as UInt8].appending("new")
    let reply = submit(.txn, to: cluster) { $0 += repeatElement(get, count: 120).joined() + write }
    guard case .applied(let result, _) = reply?.outcome, case .deferred(let response) = result.body else {
      Issue.record("\(String(describing: reply))")
      return
    }
    #expect(cluster.cores[0].view.keyCount == 2)
    deleteAndCompact(cluster)
    #expect(try response.encoded().count == response.size && response.size > 120_000)
  }
}

extension [UInt8] {
  fileprivate func appending(_ text: String) -> [UInt8] { self + text.utf8 }
}
