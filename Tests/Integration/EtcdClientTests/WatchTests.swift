import EtcdClient
import Synchronization
import TestKit
import Testing

/// Watches, leases, locks and elections, on each store.
@Suite("The client library's long calls", .serialized, .timeLimit(.minutes(2)), .needs("etcdctl", "martlet", "etcd"))
struct WatchTests {
  @Test("delivers what changes from the moment that a watch is there", arguments: Stores.all)
  func watches(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let watch = try await etcd.watch(.prefix("watch/"), returnsPrevious: true)
    let first = try await etcd.put("watch/a", "1").revision
    try await etcd.transaction(then: [.put("watch/a", "2"), .put("watch/b", "3")])
    try await etcd.delete("watch/a")
    // Iterating over the watch again yields the same events.
    for _ in 1...2 {
      var seen: [String] = []
      for try await event in watch {
        let previous = event.previous.map { " after \($0.valueString)" } ?? ""
        seen.append("\(event.kind) \(event.keyValue.keyString) \(event.keyValue.valueString)\(previous)")
        if event.isCreation != (event.previous == nil) { Issue.record("\(event)") }
        if seen.count == 4 { break }
      }
      #expect(
        seen == ["put watch/a 1", "put watch/a 2 after 1", "put watch/b 3", "delete watch/a  after 2"])
    }
    // The store may combine past events into as few batches as it likes, but never splits a transaction.
    var values: [String] = []
    for try await batch in try await etcd.watch(.prefix("watch/"), from: first, kinds: [.put]).batches {
      values += batch.events.map(\.keyValue.valueString)
      #expect(batch.revision == first + (values.count == 1 ? 0 : 1))
      if values.count > 1 { break }
    }
    #expect(values == ["1", "2", "3"])
  }

  @Test("says that a watch or a read comes too late for the compaction", arguments: Stores.all)
  func compaction(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let old = try await etcd.put("compacted", "1").revision
    let new = try await etcd.put("compacted", "2").revision
    try await etcd.compact(at: new)
    let error = await #expect(throws: EtcdClientError.self) {
      for try await _ in try await etcd.watch("compacted", from: old) {}
    }
    #expect(error?.code == .compacted && error?.compactRevision == new)
    let read = await #expect(throws: EtcdClientError.self) {
      try await etcd.get("compacted", options: .init(revision: old))
    }
    #expect(read?.code == .compacted)
    #expect(await #expect(throws: EtcdClientError.self) { try await etcd.compact(at: new) }?.code == .compacted)
  }

  @Test("ends watches and calls when their task is cancelled", arguments: Stores.all)
  func cancellation(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let task = Task {
      for try await _ in try await etcd.watch("cancelled") {}
    }
    try await Task.sleep(for: .milliseconds(100))
    let start = ContinuousClock.now
    task.cancel()
    let error = await #expect(throws: EtcdClientError.self) { try await task.value }
    #expect(error?.code == .cancelled && ContinuousClock.now - start < .seconds(1))
  }

  @Test("renews a lease while it is used, and gives it back", arguments: Stores.all)
  func leases(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let lease = try await etcd.withLease(ttl: .seconds(2)) { lease in
      try await etcd.put("leases/a", "here", lease: lease)
      #expect(try await etcd.get("leases/a")?.leaseID == lease.id)
      #expect(try await etcd.leaseIDs().contains(lease.id))
      // Longer than the lease would live by itself.
      try await Task.sleep(for: lease.ttl + .seconds(1.5))
      let status = try await etcd.timeToLive(of: lease, returnsKeys: true)
      #expect(status?.keys == [Array("leases/a".utf8)] && status?.grantedTTL == lease.ttl)
      return lease
    }
    #expect(try await etcd.get("leases/a") == nil)
    #expect(try await etcd.timeToLive(of: lease) == nil)
    #expect(try await etcd.keepAliveOnce(lease) == .zero)
    // Losing the lease ends the work that depends on it.
    let error = await #expect(throws: EtcdClientError.self) {
      try await etcd.withLease(ttl: .seconds(2)) { lease in
        try await etcd.revokeLease(lease)
        try await Task.sleep(for: .seconds(60))
      }
    }
    #expect(error?.code == .leaseExpired)
  }

  @Test("lets one at a time have a lock, etcdctl too", arguments: Stores.all)
  func locks(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let holders = Holders()
    try await withThrowingDiscardingTaskGroup { group in
      for _ in 0..<5 { group.addTask { try await Self.hold("locks/a", etcd, holders) } }
    }
    let revisions = holders.revisions.withLock { $0 }
    #expect(revisions == revisions.sorted() && Set(revisions).count == 5)
    #expect(try await etcd.withLockIfAvailable("locks/a") { _ in true } == true)
    let etcdctl = try #require(Peers.etcdctl)
    let endpoint = try Stores.loneEndpoint(store)
    try await etcd.withLock("locks/b") { _ in
      let other = try etcdctl.start(
        ["--endpoints", endpoint, "lock", "locks/b", "true"], environment: ["ETCDCTL_API": "3"])
      #expect(try await eventually { try await etcd.count(.prefix("locks/b/")) == 2 })
      #expect(other.isRunning)
      other.signal(2)
      #expect(other.waitUntilExit(seconds: 10))
    }
  }

  private final class Holders: Sendable {
    let count = Mutex(0)
    /// The holders' revisions, noted while each has the lock: their tasks may end in another order.
    let revisions = Mutex<[Int64]>([])
  }

  /// Holds a lock for a moment, and looks whether anybody else does.
  private static func hold(_ name: String, _ etcd: Etcd, _ holders: Holders) async throws {
    try await etcd.withLock(name) { lock in
      let count = holders.count.withLock {
        $0 += 1
        return $0
      }
      let other = try await etcd.withLockIfAvailable(name) { _ in true }
      let isOwner = try await etcd.transaction(if: [lock.ownership], then: []).succeeded
      #expect(count == 1 && other == nil && isOwner)
      holders.revisions.withLock { $0.append(lock.revision) }
      holders.count.withLock { $0 -= 1 }
    }
  }

  @Test("elects one leader after the other, and shows them", arguments: Stores.all)
  func elections(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let election = etcd.election("elections/a")
    #expect(try await election.leader() == nil)
    let seen = Task {
      var seen: [String] = []
      for try await leader in election.leaders() {
        seen.append(leader.valueString)
        if seen.count == 3 { break }
      }
      return seen
    }
    let second = Mutex<Task<Void, any Error>?>(nil)
    try await election.campaign(as: "one") { leadership in
      #expect(try await election.leader()?.valueString == "one")
      let task = Task {
        try await election.campaign(as: "two") { _ in _ = try await seen.value }
      }
      second.withLock { $0 = task }
      #expect(try await eventually { try await etcd.count(.prefix("elections/a/")) == 2 })
      try await Task.sleep(for: .milliseconds(100))
      try await leadership.proclaim("one, again")
      try await Task.sleep(for: .milliseconds(100))
    }
    try await second.withLock { $0 }?.value
    #expect(try await seen.value == ["one", "one, again", "two"])
  }
}
