import HTTP1Client
import HostEnvironment
import KubeAPI
import Synchronization

/// The ConfigMaps and Secrets that one pod's starts have read, so that a restart needn't wait for a silent API.
final class PodObjects: Sendable {
  private enum Limits {
    /// After a timeout the API isn't asked for this long, so that a start with many objects waits only once.
    static let pause: Duration = .seconds(2)
  }

  /// An entry is null for an object that didn't exist.
  private let known: Mutex<[ObjectReference: Value]> = Mutex([:])
  private let pausesUntil: Mutex<MonotonicTime?> = Mutex(nil)
  /// How long a read waits if the pod has read the object before.
  private let timeout: Duration

  init(timeout: Duration = .seconds(2)) { self.timeout = timeout }

  /// Returns nil if there is no such object.
  func read(_ reference: ObjectReference, from api: any PodAPI) async throws -> Value? {
    @Sendable func fetch() async throws {
      let found: Value? =
        reference.kind == .secret
        ? try await api.secret(namespace: reference.namespace, name: reference.name)
        : try await api.configMap(namespace: reference.namespace, name: reference.name)
      try Task.checkCancellation()
      known.withLock { $0[reference] = .some(found ?? .null) }
    }
    if !known.withLock({ $0.keys.contains(reference) }) {
      try await fetch()
    } else if pausesUntil.withLock({ $0.map { $0 <= .now } }) ?? true {
      do {
        if try await within(timeout, fetch) == nil { pausesUntil.withLock { $0 = .now + Limits.pause } }
      } catch {
        if let status = error as? StatusError, status.code < 500, status.code != 429 { throw error }
      }
    }
    guard let object: Value = known.withLock({ $0[reference] }), !object.isNull else { return .none }
    return object
  }
}
