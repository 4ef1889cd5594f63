import HostEnvironment
import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// What a controller has done that its cache does not show yet.
///
/// A cache lags behind the API server. A controller that made three pods and looks again before it has
/// heard of them would make three more; so while something is still expected, it only watches. Time alone
/// never ends that wait: after a lost answer, or when the cache takes long, the API server says what to expect.
final class Expectations: Sendable {
  private struct Expected {
    /// Objects made, by name, with the revision that each was made at.
    var made: [String: Int64] = [:]
    /// Names of objects deleted.
    var deleted: Set<String> = []
    /// Whether a write got no answer.
    var isUncertain: Bool = false
    var since: MonotonicTime
  }

  /// What a cache shows of an object.
  enum Presence { case alive, ending, absent }

  /// After this long what was expected is checked against the API server: a restored store may never have it.
  static let patience = Duration.seconds(30)

  private let expected = Mutex<[ObjectKey: Expected]>([:])

  /// - Parameters:
  ///   - made: as the API server answered with it.
  ///   - deleted: a name.
  func expect(_ key: ObjectKey, made: Value? = nil, deleted: String? = nil, isUncertain: Bool = false) {
    expected.withLock { all in
      // Taken out, so that it is changed in place.
      var entry = all.removeValue(forKey: key) ?? Expected(since: .now)
      if let made = made.map(AnyObjectView.init) { entry.made[made.name] = Int64(made.resourceVersion) ?? .max }
      if let deleted { entry.deleted.insert(deleted) }
      if isUncertain { entry.isUncertain = true }
      entry.since = .now
      all[key] = entry
    }
  }

  /// Creates an object and expects it, also where the answer is lost.
  ///
  /// - Returns: its metadata.
  @discardableResult
  func create(_ object: Value, _ type: ResourceType, for key: ObjectKey, _ client: APIClient) async throws -> Value {
    do {
      let made: Value = try await client.create(type, namespace: key.namespace, object, answer: .metadata)
      expect(key, made: made)
      return made
    } catch {
      if error.leavesOutcomeUnknown { expect(key, isUncertain: true) }
      throw error
    }
  }

  /// Whether a cache shows what was made and deleted last.
  ///
  /// Ask before the objects are read: what came in between would be missing among them, and be made once more.
  ///
  /// - Parameter selector: matches at least the objects of `key`.
  func areMet(
    _ key: ObjectKey, in cache: Informer, selector: @autoclosure () -> String, _ client: APIClient,
    now: MonotonicTime = .now
  ) async throws -> Bool {
    func areShown() -> Bool {
      areMet(key, upTo: cache.revision) { name in
        guard let object = cache.get(namespace: key.namespace, name: name) else { return .absent }
        return AnyObjectView(object).isBeingDeleted ? .ending : .alive
      }
    }
    if areShown() { return true }
    guard let entry = expected.withLock({ $0[key] }), entry.isUncertain || now - entry.since >= Self.patience else {
      return false
    }
    var renewed = Expected(deleted: entry.deleted, since: now)
    for object in try await client.listMetadata(cache.type, namespace: key.namespace, labelSelector: selector()) {
      renewed.made[object.name] = Int64(object.resourceVersion) ?? .max
      if !object.isBeingDeleted { renewed.deleted.remove(object.name) }
    }
    expected.withLock { $0[key] = renewed }
    return areShown()
  }

  /// Whether everything expected of `key` shows.
  ///
  /// - Parameters:
  ///   - revision: up to where the cache has followed, read before it is asked: what was made by then and is absent has
  ///     been deleted again.
  ///   - presence: tells what the cache holds.
  func areMet(_ key: ObjectKey, upTo revision: Int64, presence: (String) -> Presence) -> Bool {
    expected.withLock { all in
      guard var entry = all[key] else { return true }
      entry.made = entry.made.filter { presence($0.key) == .absent && $0.value > revision }
      entry.deleted = entry.deleted.filter { presence($0) == .alive }
      let isMet = entry.made.isEmpty && entry.deleted.isEmpty && !entry.isUncertain
      all[key] = isMet ? nil : entry
      return isMet
    }
  }

  /// Whether something is expected, as far as is known since the last look.
  func arePending(_ key: ObjectKey) -> Bool { expected.withLock { $0[key] != nil } }

  func forget(_ key: ObjectKey) { _ = expected.withLock { $0.removeValue(forKey: key) } }
}
