import EtcdTransport
import HostEnvironment
import KubeAPI
import KubeSchema
import Logging
import Primitives
import Synchronization

/// Every object of the cluster in memory, kept current by one watch on the store.
///
/// # The problem
///
/// Thousands of clients list and watch. If each of them reached the store, the store would do the same
/// work thousands of times; and a list must still show every write that ended before it began.
///
/// # The design
///
/// One task lists `/registry/` at one revision and watches it from there. All kinds come through this
/// one watch, so every write advances every kind: a kind that nobody wrote to is provably current, and a
/// resourceVersion means the same everywhere.
///
/// Objects stand per resource in an array ordered by key; a list takes the array (a reference) under
/// the lock and reads it outside. Pods are also indexed by node. The last events of each resource are kept
/// for watches that begin in the past; an older start is answered 410.
///
/// A watcher waits in a bucket: all objects of the resource, a namespace, one name, or one node
/// (`spec.nodeName`). An event looks only into the buckets of its object's old and new state, so that
/// 5,000 agents which each watch their own pods cost one look-up. A selector's edge is decided here:
/// an object that begins to match is ADDED, one that ceases to match is DELETED.
///
/// What this server writes itself needn't be read again. The watch often tells of a write before its answer is here,
/// so the write leaves what it is about to store (`expect`), and then the object that it has become (`anticipate`);
/// the watch's event takes up either.
///
/// Watchers have bounded queues. One that overflows is ended; its client watches again from the last
/// revision that it saw. One that falls behind the events that are kept loses its queue, and its client lists again.
///
/// # Worked example
///
/// A client lists pods and gets revision 41, and watches from there. Revision 42 changes a Lease: the
/// pods' watcher sees nothing, but a bookmark now says 42. Revision 43 relabels a pod so that the
/// selector no longer matches: the watcher gets DELETED with resourceVersion 43.
///
/// # What is left out
///
/// Dropping what was not read for long: the cluster's objects are expected to fit in memory, as they
/// must in Kubernetes' own server.
package final class WatchCache: Sendable {
  enum Limits {
    /// Events kept per resource for watches that begin in the past: at least, and at most. A list of a large cluster
    /// takes seconds, and its watch must still find what came meanwhile.
    static let eventsPerResource = 2_048...32_768
    /// The memory that a resource's events may take once they are more than twice the least number.
    static let eventBytes = 8 << 20
    /// The memory of all resources' events, however few they are. Watchers' queues point to these and no others.
    static let totalEventBytes: Int = 64 << 20
    /// Events go after one or two such times, but for a resource's newest ones: as many as Kubernetes keeps at least.
    static let eventLifetime: Duration = .seconds(300)
    static let lastingEvents: Int = 100
    /// Events waiting for one watcher.
    static let eventsPerWatcher = 4_096
    /// What a watcher takes out of its queue at once, and keeps for as long as its client doesn't read.
    static let batchBytes: Int = 256 << 10
    /// How long a request for a revision waits for the cache to reach it.
    static let revisionWait: Duration = .seconds(3)
    /// How long a consistent list waits for the cache before it reads the store.
    static let consistencyWait: Duration = .milliseconds(250)
    /// Records per request while the cache is filled.
    static let pageSize = 500
    /// Pages that are parsed side by side.
    static let parsedPages = 4
    /// Objects that this server wrote and that the watch hasn't told yet.
    static let writtenObjects = 1_024
  }

  package enum EventKind: String, Sendable {
    case added = "ADDED"
    case modified = "MODIFIED"
    case deleted = "DELETED"
  }

  /// A change of one object.
  struct Event: Sendable {
    let revision: Revision
    /// After the change; for a deletion the last state, at the deletion's revision.
    let object: StoredObject
    let previous: StoredObject?
    let isDeletion: Bool

    /// The memory that the event keeps in use. Successive events share one of their two objects.
    var heldBytes: Int { max(object.packed.heldBytes, previous?.packed.heldBytes ?? 0) }
  }

  /// A write whose answer isn't here yet.
  struct ExpectedWrite {
    let value: Value
    let json: [UInt8]
    /// What the watch has made of it, if that was faster than the answer.
    var object: StoredObject?
  }

  /// What field selectors may ask for, per resource; the key is the storage prefix.
  package typealias FieldIndex = @Sendable (_ prefix: String, _ value: Value) -> FieldValues

  package enum Bucket: Hashable {
    case everything
    case namespace(String)
    case name(namespace: String, name: String)
    case node(String)
  }

  struct State {
    var isReady = false
    /// Every change up to here is in the cache.
    var revision = Revision.zero
    /// Nothing older is known of resources that are not in `resources`.
    var beginning = Revision.zero
    var resources: [String: CachedResource] = [:]
    /// At least the sum of the resources' `eventBytes`, which is computed only when this exceeds its bound.
    var eventBytes: Int = 0
    /// By storage prefix.
    var followed: [String: LastChange] = [:]
    /// Why objects can't be decrypted, by storage prefix and key. None of them is in `resources`; no prefix is empty.
    var undecryptable: [String: [String: String]] = [:]
    /// The same for records that hold no object.
    var malformed: [String: [String: String]] = [:]
    /// The store has not answered for a while: the cache may lie far behind without knowing it.
    var isCutOff = false
    var waiters: [(revision: Revision, id: UInt64, continuation: CheckedContinuation<Bool, Never>)] =
      []
    var nextWaiter: UInt64 = 0
  }

  let state = Mutex(State())
  /// Fills the cache and follows the store. Where it is cancelled alone, another one begins.
  let following = Mutex<Task<Void, Never>?>(nil)
  /// What this server has written and not yet heard of, by key.
  let written: Mutex<[ExactString: StoredObject]> = Mutex([:])
  /// What this server is writing, by key.
  let expected = Mutex<[String: ExpectedWrite]>([:])
  let recentValues = RecentValues(limit: RecentValues.Limits.writtenObjects)
  /// Of the objects that writes looked at.
  let readValues = RecentValues(limit: RecentValues.Limits.readObjects)
  /// For the pods that other servers write.
  let subtrees = SubtreeCache()
  let packer = ObjectPacker()
  let largeEvents: LargeEvents = LargeEvents()
  /// Where the store's events are taken in; nil for any thread.
  let executor: (any TaskExecutor)?
  package let store: any ObjectStore
  let root: String
  let layout: @Sendable () -> StorageLayout
  let fieldIndex: FieldIndex
  /// The served version of Kubernetes. It must not be read under the lock of `state`.
  let version: @Sendable () -> KubernetesVersion
  let now: @Sendable () -> Timestamp
  let logger: Logger

  package init(
    store: any ObjectStore, root: String = "/registry/",
    layout: @escaping @Sendable () -> StorageLayout,
    fieldIndex: @escaping FieldIndex, executor: (any TaskExecutor)? = nil,
    version: @escaping @Sendable () -> KubernetesVersion = { .oldest },
    now: @escaping @Sendable () -> Timestamp, logger: Logger
  ) {
    self.executor = executor
    self.version = version
    self.store = store
    self.root = root
    self.layout = layout
    self.fieldIndex = fieldIndex
    self.now = now
    self.logger = logger
  }

  // MARK: Reading

  /// True once the cache was filled.
  package var isReady: Bool { state.withLock { $0.isReady } }

  var revision: Revision { state.withLock { $0.revision } }

  /// How many objects there are, by the last part of their storage prefix.
  var counts: [(resource: String, count: Int)] {
    let served: Set<String> = Set(layout().prefixes)
    return state.withLock { state in
      state.resources.filter { served.contains($0.key) || !$0.value.objects.isEmpty }.map { prefix, resource in
        (prefix.split(separator: "/").dropFirst().joined(separator: "/"), resource.objects.count)
      }
    }
  }

  /// Waits until the cache has reached a revision.
  ///
  /// - Returns: false where it didn't in time.
  func wait(for revision: Revision, atMost duration: Duration) async -> Bool {
    if state.withLock({ $0.isReady && $0.revision >= revision }) { return true }
    let id = state.withLock { state in
      state.nextWaiter += 1
      return state.nextWaiter
    }
    let end = MonotonicTime.now + duration
    let timer = Task {
      try? await Task.pause(for: duration)
      giveUp(id)
    }
    defer { timer.cancel() }
    return await withCheckedContinuation { continuation in
      let answer: Bool? = state.withLock { state in
        if state.isReady && state.revision >= revision { return true }
        // The timer may have been here already, and doesn't come again.
        if MonotonicTime.now >= end { return false }
        state.waiters.append((revision, id, continuation))
        return nil
      }
      if let answer { continuation.resume(returning: answer) }
    }
  }

  private func giveUp(_ id: UInt64) {
    let continuation = state.withLock { state in
      guard let index = state.waiters.firstIndex(where: { $0.id == id }) else {
        return CheckedContinuation<Bool, Never>?.none
      }
      return state.waiters.remove(at: index).continuation
    }
    continuation?.resume(returning: false)
  }

  /// The objects of a resource, all or one namespace's, in the order of their keys, and the revision
  /// that they are at.
  ///
  /// - Parameter node: only those with this `spec.nodeName`.
  package func list(
    prefix: String, namespace: String?, node: String? = nil
  ) -> (objects: ArraySlice<StoredObject>, revision: Revision) {
    let (objects, revision) = state.withLock { state in
      (state.resources[prefix]?.objects(on: node) ?? [], state.revision)
    }
    guard let namespace, !objects.isEmpty else { return (objects[...], revision) }
    let scope = "\(prefix)\(namespace)/"
    let start = objects.position(of: scope).index
    // The first key behind the scope: its slash replaced by the next byte.
    let end = objects.position(of: "\(prefix)\(namespace)0").index
    return (objects[start..<end], revision)
  }

  /// The values of a resource's objects, for writes of others: they are kept, as the next write looks at them, too.
  package func values(prefix: String, namespace: String? = nil) -> [Value] {
    list(prefix: prefix, namespace: namespace).objects.map { readValues.value(of: $0) }
  }

  /// A resource's objects behind a key as they were at a revision; nil where they may have changed since.
  func list(
    prefix: String, namespace: String?, behind key: String, at revision: Revision
  ) -> ArraySlice<StoredObject>? {
    guard state.withLock({ $0.isReady && $0.revision >= revision }) else { return nil }
    let objects = list(prefix: prefix, namespace: namespace).objects
    // Asked last: a change that comes meanwhile counts.
    guard lastChange(below: prefix) <= revision else { return nil }
    var key: String = key
    return key.withUTF8 { key in objects.drop { $0.key.byteOrder(to: key) <= 0 } }
  }

  /// Reads anew what selectors may ask of a resource's objects.
  func reindex(_ prefix: String, fields: (Value) -> FieldValues) {
    state.withLock { state in
      state.resources[prefix]?.replaceObjects { StoredObject($0, fields: fields($0.value)) }
    }
  }

  package func get(key: String, prefix: String) -> StoredObject? {
    state.withLock { state in
      guard let resource = state.resources[prefix] else { return nil }
      let position = resource.objects.position(of: key)
      return position.isFound ? resource.objects[position.index] : nil
    }
  }
}
