import HTTP1Client
import HostEnvironment
import KubeAPI
import Logging
import Primitives
import Synchronization

/// A local copy of one kind of objects, kept current by one list and one watch.
///
/// ## The problem
/// A controller asks "which pods does this ReplicaSet own?" thousands of times; the API server must not be
/// asked each time, and nothing that happened may be missed, however often connections break.
///
/// ## The design
/// `run` lists all objects, replaces the cache by the answer, and watches from the list's resource
/// version. A watch that ends is opened again from the last version seen; one that is too old (410) leads
/// to a new list, and what the cache held and the list doesn't is told as deleted. Handlers hear *that*
/// something changed and usually only queue a key: decisions read the cache when they are made, so a lost
/// or doubled notification costs nothing (level-triggered). Indexes answer by owner, node or namespace
/// without a scan.
public final class Informer: Sendable {
  /// A change of the cache. Handlers see the changes of one object in their order.
  public enum Change: Sendable {
    case added(Value)
    case updated(old: Value, new: Value)
    case deleted(Value)

    /// The object, and for an update also its previous version.
    public var versions: [Value] { if case .updated(let old, let new) = self { [old, new] } else { [object] } }

    public var isDeletion: Bool { if case .deleted = self { true } else { false } }

    /// The object as it is now, or as it last was.
    public var object: Value {
      switch self {
      case .added(let object), .updated(_, let object), .deleted(let object): object
      }
    }
  }

  public typealias Handler = @Sendable (Change) -> Void
  public typealias Transform = @Sendable (Value) -> Value
  public typealias IndexFunction = @Sendable (Value) -> [String]
  /// Parses an object's `spec.selector`.
  public typealias SelectorFunction = @Sendable (Value) -> LabelSelector

  fileprivate struct State {
    var cache = Indexer()
    var handlers: [Handler] = []
    var isSynced = false
    /// Whether the handlers, too, have had the first list.
    var isDelivered: Bool = false
    var isWatching: Bool = false
    /// The resource version of the newest change that is in the cache.
    var version = "0"
    var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    var nextWaiter: UInt64 = 0
  }

  public let type: ResourceType
  private let client: APIClient
  private let namespace: String?
  private let labelSelector: String
  private let fieldSelector: String
  private let transform: Transform
  private let log: Logger
  private let state = Mutex(State())

  /// - Parameter transform: cuts each object down to what its readers need, before it is cached.
  public init(
    _ type: ResourceType, client: APIClient, namespace: String? = nil, labelSelector: String = "",
    fieldSelector: String = "", log: Logger, transform: @escaping Transform = { $0 }
  ) {
    self.type = type
    self.client = client
    self.namespace = namespace
    self.labelSelector = labelSelector
    self.fieldSelector = fieldSelector
    self.transform = transform
    self.log = log
  }

  // MARK: Before running

  /// Adds a handler. It is told of every object already known as added.
  public func addHandler(_ handler: @escaping Handler) {
    let known = state.withLock { state in
      state.handlers.append(handler)
      return state.cache.all
    }
    for object in known { handler(.added(object)) }
  }

  /// Adds an index; `function` gives the values under which an object is found.
  public func addIndex(_ name: String, _ function: @escaping IndexFunction) {
    state.withLock { $0.cache.addIndex(name, function) }
  }

  /// Prepares ``unordered(selecting:)``.
  public func indexSelectors(_ function: @escaping SelectorFunction = { LabelSelector(specOf: $0) }) {
    state.withLock { $0.cache.indexSelectors(function) }
  }

  // MARK: Reading the cache

  /// Whether the first list is in the cache.
  public var isSynced: Bool { state.withLock { $0.isSynced } }

  /// Whether a watch is open. Without one the cache falls behind.
  public var isWatching: Bool { state.withLock { $0.isWatching } }

  /// Returns when the first list is in the cache and the handlers have had it, or the task is cancelled.
  public func waitUntilSynced() async {
    let number = state.withLock { state in
      state.nextWaiter += 1
      return state.nextWaiter
    }
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        let mustWait = state.withLock { state in
          // Cancellation that comes later finds the waiter; one that came before is seen here.
          guard !state.isDelivered, !Task.isCancelled else { return false }
          state.waiters[number] = continuation
          return true
        }
        if !mustWait { continuation.resume() }
      }
    } onCancel: {
      state.withLock { $0.waiters.removeValue(forKey: number) }?.resume()
    }
  }

  /// Up to where the cache has followed: what was written at a revision up to this and isn't here is gone again.
  public var revision: Int64 { state.withLock { Int64($0.version) ?? 0 } }

  public func get(_ key: ObjectKey) -> Value? { state.withLock { $0.cache[key] } }

  public func get(namespace: String = "", name: String) -> Value? {
    get(ObjectKey(namespace: namespace, name: name))
  }

  /// All objects, in order of namespace and name. O(n log n).
  public func list() -> [Value] { Self.sorted(unordered()) }

  /// As `list`, in no order: O(n).
  public func unordered() -> [Value] { state.withLock { $0.cache.all } }

  /// The objects that an index has under `value`, in order of namespace and name.
  public func list(index: String, _ value: String) -> [Value] { Self.sorted(unordered(index: index, value)) }

  /// As `list`, in no order: O(n).
  public func unordered(index: String, _ value: String) -> [Value] {
    state.withLock { $0.cache.objects(index: index, value) }
  }

  /// Whether an index has any object under `value`.
  public func contains(index: String, _ value: String) -> Bool {
    state.withLock { $0.cache.contains(index: index, value) }
  }

  /// A selector's matches, in order of their names. Only objects with the selector's rarest label are read.
  public func list(in namespace: String, matching selector: LabelSelector) -> [Value] {
    Self.sorted(state.withLock { $0.cache.objects(in: namespace, matching: selector) })
  }

  /// The objects whose selectors match another object of their namespace, such as a pod's Services.
  public func unordered(selecting object: Value) -> [Value] {
    let view: AnyObjectView = AnyObjectView(object)
    return state.withLock { $0.cache.objects(selecting: view.labels, in: view.namespace) }
  }

  private static func sorted(_ objects: [Value]) -> [Value] {
    if objects.count < 2 { return objects }
    let keys = objects.map(ObjectKey.init)
    return objects.indices.sorted { keys[$0] < keys[$1] }.map { objects[$0] }
  }

  // MARK: Running

  /// Keeps the cache current until the task is cancelled. To be called once.
  ///
  /// - Parameters:
  ///   - listed: called after each list is in the cache.
  ///   - failed: called with each error after which the informer pauses and lists again.
  public func run(listed: () -> Void = {}, failed: (any Error) -> Void = { _ in }) async {
    // They may hold what holds this.
    defer { state.withLock { $0.handlers = [] } }
    var backoff = Backoff(first: .milliseconds(100), last: .seconds(10))
    while !Task.isCancelled {
      do {
        let version = try await relist()
        listed()
        let started = MonotonicTime.now
        defer { if .now - started > Self.steady { backoff.reset() } }
        try await follow(from: version)
      } catch is CancellationError {
        return
      } catch {
        if Task.isCancelled { return }
        failed(error)
        log.log(
          level: error is HTTPClientError || (error as? StatusError)?.code == 410 ? .debug : .warning,
          "restarting list and watch", metadata: ["kind": "\(type.plural)", "error": "\(error)"])
        try? await Task.pause(for: backoff.next())
      }
    }
  }

  /// Replaces the cache by a list.
  ///
  /// - Returns: its resource version.
  private func relist() async throws -> String {
    var objects: [Value] = []
    let list = try await client.list(
      type, namespace: namespace, labelSelector: labelSelector, fieldSelector: fieldSelector
    ) { objects.append(transform($0)) }
    let version = list["metadata"]["resourceVersion"].string ?? "0"
    replaceAll(by: objects, at: version)
    return version
  }

  /// How often in a row a server may say that it hasn't come to the version yet. It waits 15 s each time.
  private static let mostRefusals = 2

  /// A watch that lasted this long was no failure, whatever ended it.
  private static let steady = Duration.seconds(30)

  /// Watches from `version` on, through any number of connections; throws when a new list is needed.
  private func follow(from version: String) async throws {
    var version = version
    var backoff = Backoff(first: .milliseconds(50), last: .seconds(5))
    var refusals = 0
    while true {
      try Task.checkCancellation()
      do {
        let stream = try await client.watch(
          type, namespace: namespace, labelSelector: labelSelector, fieldSelector: fieldSelector,
          resourceVersion: version, timeoutSeconds: Int.random(in: 300...600, using: &HostRandom.source))
        state.withLock { $0.isWatching = true }
        defer { state.withLock { $0.isWatching = false } }
        var isQuiet = true
        for try await event in stream {
          isQuiet = false
          switch event {
          case .added(let object), .modified(let object): store(transform(object))
          case .deleted(let object): remove(object)
          case .bookmark(let version): state.withLock { $0.version = version }
          }
          if let seen = event.resourceVersion { version = seen }
          backoff.reset()
          refusals = 0
        }
        // A server that ends watches at once isn't asked again at once.
        if isQuiet { try await Task.pause(for: backoff.next()) }
      } catch let error as StatusError where error.code == 410 {
        throw error
      } catch let error as StatusError where error.code == 429 || error.code >= 500 {
        // The server may be behind. If it stays so, its store was replaced by an older copy: what is cached is of a past
        // that never happened.
        if error.details?.causes.contains(where: { $0.reason == "ResourceVersionTooLarge" }) == true { refusals += 1 }
        if refusals >= Self.mostRefusals { throw error }
        try await Task.pause(for: backoff.next())
      } catch is HTTPClientError {
        try await Task.pause(for: backoff.next())
      }
    }
  }

  func replaceAll(by objects: [Value], at version: String = "0") {
    var changes: [Change] = []
    let handlers = state.withLock { state in
      state.version = version
      var gone = Set(state.cache.keys)
      for var object in objects {
        // A list's items leave out what the list says once.
        object.setDefault("kind", to: Value(type.kind.kind))
        object.setDefault("apiVersion", to: Value(type.kind.apiVersion))
        let key = ObjectKey(object)
        gone.remove(key)
        changes += state.put(object, key)
      }
      changes += gone.compactMap { state.cache.remove($0).map(Change.deleted) }
      state.isSynced = true
      return state.handlers
    }
    for change in changes { for handler in handlers { handler(change) } }
    // Last: waiters decide from what their handlers have built, and half of it would look like a smaller cluster.
    let waiters = state.withLock { state in
      state.isDelivered = true
      return exchange(&state.waiters, with: [:])
    }
    for waiter in waiters.values { waiter.resume() }
  }

  func store(_ object: Value) {
    let (changes, handlers) = state.withLock { state in
      state.note(object)
      return (state.put(object, ObjectKey(object)), state.handlers)
    }
    for change in changes { for handler in handlers { handler(change) } }
  }

  func remove(_ object: Value) {
    let handlers = state.withLock { state in
      state.note(object)
      state.cache.remove(ObjectKey(object))
      return state.handlers
    }
    for handler in handlers { handler(.deleted(object)) }
  }
}

extension Informer.State {
  /// A watch tells of changes in their order.
  fileprivate mutating func note(_ object: Value) {
    if let seen = object["metadata"]["resourceVersion"].string { version = seen }
  }

  /// Puts an object in, and tells what that changes: nothing if the cache had this very version.
  ///
  /// An object with another uid is another object that took the name of the one that is gone.
  fileprivate mutating func put(_ object: Value, _ key: ObjectKey) -> [Informer.Change] {
    guard let old = cache.update(object, at: key) else { return [.added(object)] }
    if old["metadata"]["resourceVersion"] == object["metadata"]["resourceVersion"] { return [] }
    return old["metadata"]["uid"] == object["metadata"]["uid"]
      ? [.updated(old: old, new: object)] : [.deleted(old), .added(object)]
  }
}

extension WatchEvent {
  /// Where a watch goes on after this event.
  var resourceVersion: String? {
    switch self {
    case .added(let object), .modified(let object), .deleted(let object):
      object["metadata"]["resourceVersion"].string
    case .bookmark(let version): version
    }
  }
}
