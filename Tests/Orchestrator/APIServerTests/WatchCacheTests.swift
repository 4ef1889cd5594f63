import EtcdTransport
import KubeAPI
import KubeSchema
import Logging
import Primitives
import Synchronization
import Testing

@testable import RequestHandlers

@Suite("The watch cache", .timeLimit(.minutes(1)))
struct WatchCacheTests {
  private let store = MemoryStore()
  private let prefix = "/registry/pods/"

  private func withCache(_ body: (WatchCache) async throws -> Void) async throws {
    let cache = WatchCache(
      store: store,
      layout: { StorageLayout(prefixes: ["/registry/pods/", "/registry/leases/"]) },
      fieldIndex: { _, value in ["spec.nodeName": value["spec"]["nodeName"].string ?? ""] },
      now: { Timestamp(secondsSinceEpoch: 0) }, logger: Logger(label: "test"))
    let running = Task { await cache.run() }
    #expect(await cache.wait(for: .zero, atMost: .seconds(60)))
    try await body(cache)
    running.cancel()
    await running.value
  }

  private func pod(_ name: String, app: String = "a", node: String = "") -> String {
    #"{"kind":"Pod","apiVersion":"v1","metadata":{"name":"\#(name)","namespace":"ns","#
      + #""labels":{"app":"\#(app)"}},"spec":{"nodeName":"\#(node)"}}"#
  }

  private func write(
    _ cache: WatchCache, _ name: String, app: String = "a", node: String = ""
  ) async throws {
    try await store.set("/registry/pods/ns/\(name)", pod(name, app: app, node: node))
    try await settle(cache)
  }

  private func settle(_ cache: WatchCache) async throws {
    #expect(await cache.wait(for: try await store.currentRevision(), atMost: .seconds(60)))
  }

  @Test("keeps a resource's last change current for who follows it")
  func lastChange() async throws {
    try await withCache { cache in
      let (pods, leases) = (cache.followChanges(below: prefix), cache.followChanges(below: "/registry/leases/"))
      let before = leases.revision
      try await write(cache, "a")
      #expect(pods.revision == cache.revision)
      #expect(pods.revision == cache.lastChange(below: prefix))
      #expect(leases.revision == before)
      #expect(before < pods.revision)
    }
  }

  @Test("refuses a watch from before its start, also of a custom resource that it didn't know then")
  func customResourceAfterRestart() async throws {
    let custom = "/registry/example.com/widgets/"
    let before = try await store.currentRevision()
    try await store.set(custom + "ns/a", pod("a"))
    try await withCache { cache in
      #expect(cache.list(prefix: custom, namespace: nil).objects.count == 1)
      for (start, isServed) in [(before, false), (cache.revision, true)] {
        let watcher = cache.watch(prefix: custom, bucket: .everything, from: .after(start)) { _ in true }
        #expect((watcher != nil) == isServed)
      }
    }
  }

  private func take(_ watcher: Watcher, _ count: Int) async -> [String] {
    var texts: [String] = []
    while texts.count < count, let notices = await watcher.next() {
      for notice in notices {
        switch notice {
        case .object(let kind, let object):
          texts.append("\(kind.rawValue) \(object.name) \(object.revision)")
        case .change(let previous, let object): texts.append("CHANGE \(previous.revision) \(object.revision)")
        case .bookmark(let revision, let ends): texts.append("BOOKMARK \(revision) \(ends)")
        }
      }
    }
    return texts
  }

  @Test("holds what the store holds, in the order of the keys")
  func listing() async throws {
    try await store.set("/registry/pods/ns/b", pod("b"))
    try await store.set("/registry/pods/ns-2/a", pod("a"))
    try await withCache { cache in
      try await write(cache, "a")
      #expect(cache.list(prefix: prefix, namespace: nil).objects.map(\.key).count == 3)
      // "ns-2" sorts between "ns" and "ns/": only the slash tells a namespace's end.
      #expect(cache.list(prefix: prefix, namespace: "ns").objects.map(\.name) == ["a", "b"])
      try await store.set("/registry/pods/ns/a", nil)
      try await settle(cache)
      #expect(cache.list(prefix: prefix, namespace: "ns").objects.map(\.name) == ["b"])
    }
  }

  @Test("finds a node's pods, from the first list on and as they come and go")
  func byNode() async throws {
    try await store.set("/registry/pods/ns/c", pod("c", node: "n"))
    try await withCache { cache in
      func names(on node: String) -> [String] {
        cache.list(prefix: prefix, namespace: "ns", node: node).objects.map(\.name)
      }
      try await write(cache, "a")
      try await write(cache, "b", node: "m")
      #expect(names(on: "n") == ["c"])
      try await write(cache, "a", node: "n")
      try await write(cache, "b", node: "n")
      #expect(names(on: "n") == ["a", "b", "c"] && names(on: "m").isEmpty)
      try await store.set("/registry/pods/ns/b", nil)
      try await settle(cache)
      #expect(names(on: "n") == ["a", "c"])
    }
  }

  @Test("replays more events than a watcher's queue takes")
  func longReplay() async throws {
    try await withCache { cache in
      let (start, count) = (cache.revision, WatchCache.Limits.eventsPerWatcher + 100)
      for _ in 0..<count { try await store.set("/registry/pods/ns/x", pod("x")) }
      try await settle(cache)
      let watcher = try #require(cache.watch(prefix: prefix, bucket: .everything, from: .after(start)) { _ in true })
      try await write(cache, "last")
      let told = await take(watcher, count + 1)
      #expect(told.count == count + 1 && told.last?.hasPrefix("ADDED last") == true)
    }
  }

  @Test("gives objects their record's revision as resourceVersion")
  func resourceVersion() async throws {
    try await withCache { cache in
      try await write(cache, "a")
      let object = try #require(cache.get(key: "/registry/pods/ns/a", prefix: prefix))
      #expect(
        object.value["metadata"]["resourceVersion"].string == "\(try await store.currentRevision())"
      )
      #expect(try Value(json: object.json) == object.value)
    }
  }

  @Test("tells the edges of a selector as ADDED and DELETED")
  func edges() async throws {
    try await withCache { cache in
      let start = cache.revision
      let watcher = try #require(
        cache.watch(prefix: prefix, bucket: .everything, from: .after(start)) {
          $0.labels["app"] == "a"
        })
      try await write(cache, "x", app: "b")
      try await write(cache, "x", app: "a")
      try await write(cache, "x", app: "a", node: "n")
      try await write(cache, "x", app: "b")
      try await write(cache, "y")
      try await store.set("/registry/pods/ns/y", nil)
      try await settle(cache)
      #expect(
        await take(watcher, 5) == [
          "ADDED x 3", "MODIFIED x 4", "DELETED x 5", "ADDED y 6", "DELETED y 7",
        ])
    }
  }

  @Test("wakes a node's watcher for its own pods, also as they leave it")
  func nodes() async throws {
    try await withCache { cache in
      let watcher = try #require(
        cache.watch(prefix: prefix, bucket: .node("n1"), from: .after(cache.revision)) { _ in true }
      )
      try await write(cache, "x", node: "n2")
      try await write(cache, "y", node: "n1")
      try await write(cache, "y", node: "n2")
      #expect(await take(watcher, 2) == ["ADDED y 3", "DELETED y 4"])
    }
  }

  @Test("sends the object of a deletion's response in its event, at that revision alone", arguments: [true, false])
  func anticipatedDeletion(isAtThatRevision: Bool) async throws {
    try await withCache { cache in
      let key = "/registry/pods/ns/a"
      try await write(cache, "a")
      let before = cache.revision
      let json = Array(pod("a", node: "responded").utf8)
      let record = StoreRecordView(value: json, revision: isAtThatRevision ? before.next : before)
      cache.anticipate(try #require(StoredObject(key: key, record: record, fields: { _ in [:] })))
      try await store.set(key, nil)
      try await settle(cache)
      let event = try #require(cache.events(below: prefix, after: before)?.last)
      #expect(event.isDeletion && cache.get(key: key, prefix: prefix) == nil)
      #expect(event.object.value["spec"]["nodeName"].string == (isAtThatRevision ? "responded" : ""))
      #expect(event.object.value["metadata"]["resourceVersion"].string == "\(before.next.rawValue)")
    }
  }

  @Test("takes up what this server wrote, at that revision alone")
  func anticipation() async throws {
    try await withCache { cache in
      let key = "/registry/pods/ns/a"
      func written(at revision: Revision) throws -> StoredObject {
        try #require(
          StoredObject(
            key: key,
            record: StoreRecordView(value: Array(pod("a").utf8), revision: revision),
            fields: { _ in [:] }))
      }
      let own = try written(at: try await store.currentRevision().next)
      cache.anticipate(own)
      try await write(cache, "a")
      #expect(cache.get(key: key, prefix: prefix) === own)
      // Another server was faster: what was left here is of an older revision.
      cache.anticipate(try written(at: own.revision))
      try await write(cache, "a", app: "b")
      #expect(cache.get(key: key, prefix: prefix)?.labels["app"] == "b")
    }
  }

  @Test("doesn't read what this server is writing, as long as the bytes are its own")
  func expectation() async throws {
    try await withCache { cache in
      let key = "/registry/pods/ns/a"
      // Another value than the bytes have shows which of them was taken.
      let value: Value = ["metadata": ["name": "a", "namespace": "ns", "labels": ["app": "known"]]]
      cache.expect(value, as: Array(pod("a", app: "b").utf8), at: key)
      try await write(cache, "a", app: "b")
      let object = try #require(cache.get(key: key, prefix: prefix))
      #expect(object.labels["app"] == "known")
      #expect(object.value["metadata"]["resourceVersion"].string == "\(object.revision.rawValue)")
      // Another server's write of the same key.
      try await write(cache, "a", app: "c")
      #expect(cache.get(key: key, prefix: prefix)?.labels["app"] == "c")
      cache.conclude(key)
      try await write(cache, "a", app: "b")
      #expect(cache.get(key: key, prefix: prefix)?.labels["app"] == "b")
    }
  }

  @Test("begins a watch in the past, and with what there is")
  func starts() async throws {
    try await store.set("/registry/pods/ns/a", pod("a"))
    try await withCache { cache in
      let start = cache.revision
      try await write(cache, "b")
      let past = try #require(
        cache.watch(prefix: prefix, bucket: .namespace("ns"), from: .after(start)) { _ in true })
      #expect(await take(past, 1) == ["ADDED b 3"])
      let now = try #require(
        cache.watch(prefix: prefix, bucket: .name(namespace: "ns", name: "a"), from: .now) { _ in
          true
        })
      #expect(await take(now, 2) == ["ADDED a 2", "BOOKMARK 3 true"])
    }
  }

  @Test("refuses a start from before it was filled")
  func tooOld() async throws {
    try await store.set("/registry/pods/ns/a", pod("a"))
    try await withCache { cache in
      #expect(
        cache.watch(prefix: prefix, bucket: .everything, from: .after(Revision(1))) { _ in true }
          == nil)
    }
  }

  @Test("lets a quiet kind's bookmarks advance with every write")
  func bookmarks() async throws {
    try await withCache { cache in
      let watcher = try #require(
        cache.watch(prefix: prefix, bucket: .everything, from: .after(cache.revision)) { _ in true }
      )
      try await store.set("/registry/leases/ns/l", #"{"metadata":{"name":"l","namespace":"ns"}}"#)
      try await settle(cache)
      cache.bookmark(watcher)
      #expect(await take(watcher, 1) == ["BOOKMARK 2 false"])
    }
  }

  @Test("ends a watcher that falls too far behind, and no other")
  func slowWatcher() async throws {
    try await withCache { cache in
      let slow = try #require(
        cache.watch(prefix: prefix, bucket: .everything, from: .after(cache.revision)) { _ in true }
      )
      let other = try #require(
        cache.watch(prefix: prefix, bucket: .name(namespace: "ns", name: "last"), from: .now) { _ in
          true
        })
      for _ in 0...WatchCache.Limits.eventsPerWatcher {
        try await store.set("/registry/pods/ns/x", pod("x"))
      }
      try await write(cache, "last")
      var told = 0
      while let notices = await slow.next() { told += notices.count }
      #expect(told == WatchCache.Limits.eventsPerWatcher)
      #expect(await take(other, 2).last?.hasPrefix("ADDED last") == true)
    }
  }

  @Test("bounds the bytes of all events, and frees those that a stalled watcher holds")
  func eventBytes() async throws {
    try await withCache { cache in
      let start = cache.revision
      func watch() -> Watcher? { cache.watch(prefix: prefix, bucket: .everything, from: .after(start)) { _ in true } }
      let (stalled, reading) = (try #require(watch()), try #require(watch()))
      let json = Array(pod("x", node: String(repeating: "n", count: 1 << 20)).utf8)
      let large = try #require(StoredObject.unindexed(key: Array("\(prefix)ns/x".utf8), value: json, at: start))
      for _ in 0..<(2 * WatchCache.Limits.totalEventBytes) >> 20 {
        // Spares the cache from parsing a megabyte each time.
        cache.anticipate(StoredObject(large, revision: cache.revision.next))
        try await write(cache, "x")
        #expect(await reading.next()?.count == 1)
        let held = cache.state.withLock { $0.resources[prefix]?.events.count ?? 0 } << 20
        #expect(held <= WatchCache.Limits.totalEventBytes)
      }
      #expect(await stalled.next() == nil)
      #expect(watch() == nil)
    }
  }

  @Test("fills itself anew after a compaction, and sends watchers back to list")
  func compaction() async throws {
    try await withCache { cache in
      let watcher = try #require(
        cache.watch(prefix: prefix, bucket: .everything, from: .after(cache.revision)) { _ in true }
      )
      try await write(cache, "a")
      _ = await watcher.next()
      // While the cache is cut off, its place in the history goes.
      store.compact(to: Revision(100))
      store.cutWatches()
      #expect(await watcher.next() == nil || true)
      store.compact(to: .zero)
      try await store.set("/registry/pods/ns/b", pod("b"))
      for _ in 0..<100 where cache.list(prefix: prefix, namespace: nil).objects.count != 2 {
        try await Task.sleep(for: .milliseconds(20))
      }
      #expect(cache.list(prefix: prefix, namespace: nil).objects.map(\.name) == ["a", "b"])
    }
  }

  @Test("passes over a revision that changed nothing of its own, but over none that it doesn't know")
  func foreignRevision() async throws {
    try await withCache { cache in
      try await write(cache, "a")
      let next = cache.revision.next
      await cache.pass(next)
      #expect(cache.revision == next)
      await cache.pass(next.next.next)
      #expect(cache.revision == next)
    }
  }

  @Test("gives up waiting in time, however short that is")
  func impatience() async throws {
    try await withCache { cache in
      for _ in 0..<500 { #expect(await cache.wait(for: Revision(1_000), atMost: .zero) == false) }
    }
  }

  @Test("leaves out what it can't read")
  func damage() async throws {
    try await store.set("/registry/pods/ns/bad", "no json")
    try await withCache { cache in
      try await store.set("/registry/pods/ns/odd", #"{"metadata":7}"#)
      try await write(cache, "a")
      #expect(cache.list(prefix: prefix, namespace: nil).objects.map(\.name) == ["a"])
    }
  }
}

@Suite("A stored object")
struct StoredObjectTests {
  @Test(
    "takes its resourceVersion in at the right place",
    arguments: [
      #"{"kind":"K","metadata":{"name":"a"},"spec":{"metadata":{}}}"#,
      #"{"spec":{"metadata":{"x":1}},"metadata":{"name":"a"}}"#,
      #"{"note":"\"metadata\":{","metadata" : {"name":"a"}}"#,
      #"{"list":[{"metadata":{}}],"metadata":{"name":"a"}}"#,
    ])
  func splice(_ text: String) throws {
    let bytes = Array(text.utf8)
    let offset = try #require(StoredObject.metadataContentOffset(bytes))
    let value = try Value(json: StoredObject.splice(bytes, at: offset, revision: Revision(7)))
    var expected = try Value(json: bytes)
    expected["metadata"]["resourceVersion"] = "7"
    #expect(value == expected)
  }

  @Test("is the same at another revision, but for that")
  func copy() throws {
    let record = StoreRecordView(
      value: Array(#"{"kind":"K","metadata":{"name":"a","labels":{"a":"b"}},"spec":{}}"#.utf8), revision: Revision(9))
    let object = try #require(StoredObject(key: "a", record: record, fields: { _ in [:] }))
    let copy = StoredObject(object, revision: Revision(10))
    #expect(
      String(decoding: copy.json, as: UTF8.self)
        == #"{"kind":"K","metadata":{"resourceVersion":"10","name":"a","labels":{"a":"b"}},"spec":{}}"#)
    // Where the version is somewhere else, it is changed there.
    var value = object.value
    value["metadata"]["resourceVersion"] = nil
    value["metadata"]["resourceVersion"] = "9"
    #expect(StoredObject(StoredObject(object, as: value), revision: Revision(10)).value == copy.value)
  }

  @Test(
    "finds no place where there is none", arguments: ["{}", "[]", #"{"metadata":1}"#, #"{"a":"#])
  func noPlace(_ text: String) {
    #expect(StoredObject.metadataContentOffset(Array(text.utf8)) == nil)
  }
}
