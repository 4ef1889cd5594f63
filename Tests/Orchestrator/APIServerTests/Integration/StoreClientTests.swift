import EtcdTransport
import Primitives
import Synchronization
import TestKit
import Testing

/// The client of the store against a real etcd, with members that die, freeze and come back.
@Suite("A store client", .serialized, .timeLimit(.minutes(2)), .needs("curl", "etcd"))
struct StoreClientTests {
  /// - Parameter attempt: how long one member has to answer. Writes aren't repeated, and a disk may take its time.
  private func client(_ etcd: EtcdFixture, first: Int = 0, attempt: Duration = .seconds(60)) -> StoreClient {
    var limits = StoreClient.Limits()
    limits.requestTimeout = .seconds(60)
    limits.attemptTimeout = attempt
    limits.watchSilence = .seconds(2)
    return StoreClient(
      endpoints: etcd.endpoints, first: first, limits: limits, connect: HTTP2Transport.connector())
  }

  private func put(_ client: StoreClient, _ key: String, _ value: String) async throws {
    try await client.put(Array(key.utf8), Array(value.utf8))
  }

  /// Asks again until the answer is true; false after a minute.
  private func eventually(_ condition: () -> Bool) async throws -> Bool {
    for _ in 0..<1_200 {
      if condition() { return true }
      try await Task.sleep(for: .milliseconds(50))
    }
    return false
  }

  @Test("reads what it wrote, in pages and at older revisions")
  func reading() async throws {
    let etcd = try EtcdFixture()
    let store = client(etcd)
    for index in 0..<5 { try await put(store, "/a/\(index)", "old") }
    let before = try await store.currentRevision()
    try await put(store, "/a/0", "new")
    var query = StoreQuery(.prefix(Array("/a/".utf8)), limit: 2)
    let first = try await store.read(query)
    #expect(first.records.count == 2 && first.hasMore && first.count == 5)
    #expect(first.records[0].value == Array("new".utf8))
    query.revision = before
    #expect(try await store.read(query).records[0].value == Array("old".utf8))
    query.revision = Revision(first.revision.rawValue + 1_000)
    let error = await #expect(throws: StoreError.self) { try await store.read(query) }
    #expect(error?.code == .futureRevision)
  }

  @Test("swaps only what is at the expected revision, and shows what is there instead")
  func swapping() async throws {
    let etcd = try EtcdFixture()
    let store = client(etcd)
    let key = Array("/k".utf8)
    func swap(_ expected: Revision, _ change: StoreSwap.Change) async throws -> StoreSwapOutcome {
      try await store.swap(StoreSwap(key: key, expected: expected, change: change))
    }
    guard case .done(let made) = try await swap(.zero, .put(value: [1], lease: .none)) else {
      Issue.record("the key was there")
      return
    }
    guard case .conflict(let current?) = try await swap(.zero, .put(value: [2], lease: .none))
    else {
      Issue.record("made twice")
      return
    }
    #expect(current.value == [1] && current.modRevision == made)
    guard case .done = try await swap(made, .delete) else {
      Issue.record("not deleted")
      return
    }
    guard case .conflict(nil) = try await swap(made, .delete) else {
      Issue.record("deleted twice")
      return
    }
  }

  @Test("changes other keys with it if they are as expected, or nothing at all")
  func companions() async throws {
    let etcd = try EtcdFixture()
    let store = client(etcd)
    let (key, other, third) = (Array("/k".utf8), Array("/o".utf8), Array("/t".utf8))
    func swap(_ companions: StoreSwap.Companion...) async throws -> StoreSwapOutcome {
      try await store.swap(
        StoreSwap(key: key, expected: .zero, change: .put(value: [1], lease: .none), companions: companions))
    }
    try await store.put(other, [1])
    let revision = try await store.currentRevision()
    let old = Revision(revision.rawValue - 1)
    guard
      case .taken(let keys) = try await swap(
        .claim(key: third, value: [3]), .replace(key: other, expected: old, value: [2]))
    else {
      Issue.record("an old revision was taken for the newest")
      return
    }
    #expect(keys == [other])
    #expect(try await store.read(StoreQuery(.prefix(Array("/".utf8)))).records.map(\.value) == [[1]])
    guard case .taken([other]) = try await swap(.unchanged(key: other, expected: revision.next)) else {
      Issue.record("a key passed that is at another revision")
      return
    }
    guard
      case .done(let made) = try await swap(
        .claim(key: third, value: [3]), .replace(key: other, expected: revision, value: [2]))
    else {
      Issue.record("a key was taken that is as expected")
      return
    }
    let records = try await store.read(StoreQuery(.prefix(Array("/".utf8)))).records
    #expect(records.map(\.value) == [[1], [2], [3]])
    #expect(records.allSatisfy { $0.modRevision == made })
    func write(_ prefix: String, since revision: Revision) async throws -> StoreSwapOutcome {
      try await store.swap(
        StoreSwap(
          key: Array("/n".utf8), expected: .zero, change: .put(value: [1], lease: .none),
          companions: [.unwritten(prefix: Array(prefix.utf8), since: revision)]))
    }
    guard case .taken(let none) = try await write("/t", since: revision), none.isEmpty else {
      Issue.record("a key was written after that revision")
      return
    }
    // Nothing is there, and nothing is newer.
    guard case .done = try await write("/x", since: .zero) else {
      Issue.record("no such key was written")
      return
    }
    try await store.delete(.key(Array("/n".utf8)))
    guard case .done = try await write("/t", since: made) else {
      Issue.record("no such key was written since")
      return
    }
  }

  @Test("gives keys a lease, and says so where it has ended")
  func leases() async throws {
    let etcd = try EtcdFixture()
    let store = client(etcd)
    let lease = try await store.grantLease(seconds: 100)
    try await store.put([1], [1], lease: lease)
    #expect(try await store.read(StoreQuery(.key([1]))).records.first?.lease == lease)
    try await store.revokeLease(lease)
    #expect(try await store.read(StoreQuery(.key([1]))).records.isEmpty)
    let error = await #expect(throws: StoreError.self) {
      try await store.put([1], [1], lease: lease)
    }
    #expect(error?.code == .leaseNotFound)
  }

  @Test("says that a watch's start was compacted away")
  func compaction() async throws {
    let etcd = try EtcdFixture()
    let store = client(etcd)
    for value in 0..<4 { try await put(store, "/k", "\(value)") }
    let revision = try await store.currentRevision()
    try await store.compact(to: revision)
    let again = await #expect(throws: StoreError.self) { try await store.compact(to: revision) }
    #expect(again?.code == .compacted)
    let error = await #expect(throws: StoreError.self) {
      try await store.watch(.prefix(Array("/".utf8)), from: Revision(2)) { _ in }
    }
    #expect(error?.code == .compacted)
    #expect(error?.compactRevision == revision)
  }

  @Test("goes on through the members that are left, and its watch misses nothing")
  func failover() async throws {
    let etcd = try EtcdFixture(members: 3)
    let store = client(etcd, attempt: .milliseconds(700))
    let writer = client(etcd, first: 2, attempt: .milliseconds(700))
    let seen = Mutex<[String]>([])
    try await put(client(etcd), "/w/start", "")
    let start = try await store.currentRevision()
    let watching = Task {
      try await store.watch(.prefix(Array("/w/".utf8)), from: start.next) { update in
        guard case .changes(let changes) = update else { return }
        seen.withLock { seen in
          seen += changes.map { String(decoding: $0.record.key, as: UTF8.self) }
        }
      }
    }
    defer { watching.cancel() }
    var expected: [String] = []
    func write(_ range: Range<Int>) async throws {
      for index in range {
        // The outcome of a write may be unknown while a new leader is found; it is the same write.
        while true {
          do {
            try await put(writer, "/w/\(index)", "x")
            break
          } catch let error as StoreError where error.code == .unknownOutcome {}
        }
        expected.append("/w/\(index)")
      }
    }
    try await write(0..<10)
    // The member that the watch is on freezes: no reset, no answer, nothing.
    etcd.freeze(0)
    try await write(10..<20)
    #expect(try await store.read(StoreQuery(.prefix(Array("/w/".utf8)))).count == 21)
    etcd.thaw(0)
    etcd.killMember(1)
    try await write(20..<30)
    #expect(try await store.read(StoreQuery(.prefix(Array("/w/".utf8)))).count == 31)
    _ = try await eventually { seen.withLock { Set($0).count } == 30 }
    // A write that was tried again may be there twice, and the first attempt may take effect as late as the
    // frozen member thaws and passes it on; but nothing is missing, and first occurrences are in order.
    var known: Set<String> = []
    let firsts = seen.withLock { $0 }.filter { known.insert($0).inserted }
    #expect(firsts == expected)
  }

  @Test("takes a watch away from a member that froze, though no other request notices")
  func silence() async throws {
    let etcd = try EtcdFixture(members: 3)
    let watcher = client(etcd)
    let writer = client(etcd, first: 1)
    let start = try await watcher.currentRevision()
    let seen = Mutex<[String]>([])
    let watching = Task {
      try await watcher.watch(.prefix(Array("/w/".utf8)), from: start.next) { update in
        guard case .changes(let changes) = update else { return }
        seen.withLock { $0 += changes.map { String(decoding: $0.record.key, as: UTF8.self) } }
      }
    }
    defer { watching.cancel() }
    try await put(writer, "/w/before", "x")
    #expect(try await eventually { seen.withLock { $0 } == ["/w/before"] })
    etcd.freeze(0)
    defer { etcd.thaw(0) }
    // The frozen member may have led: a lease granted is a write that may be tried again.
    _ = try await client(etcd, first: 1, attempt: .milliseconds(700)).grantLease(seconds: 60)
    try await put(writer, "/w/after", "x")
    #expect(try await eventually { seen.withLock { $0 } == ["/w/before", "/w/after"] })
  }

  @Test("fails within its time where no member is there")
  func nobody() async throws {
    var limits = StoreClient.Limits()
    limits.requestTimeout = .milliseconds(500)
    let store = StoreClient(
      endpoints: [.init(host: "127.0.0.1", port: 43_009)], limits: limits,
      connect: HTTP2Transport.connector())
    let start = ContinuousClock.now
    let error = await #expect(throws: StoreError.self) { try await store.currentRevision() }
    #expect(error?.code == .unavailable)
    #expect(ContinuousClock.now - start < .seconds(5))
  }

  @Test(
    "reads endpoints as people write them",
    arguments: [
      ("http://127.0.0.1:2379", "127.0.0.1:2379"), ("localhost", "localhost:2379"),
      ("https://store:1234/", "store:1234"), ("[::1]:2380", "[::1]:2380"),
    ])
  func endpoints(_ text: String, _ expected: String) {
    #expect(StoreClient.Endpoint(text)?.description == expected)
  }

  @Test("refuses endpoints that are none", arguments: ["", "ftp://x", "host:0", "host:x", "a/b"])
  func badEndpoints(_ text: String) { #expect(StoreClient.Endpoint(text) == nil) }
}
