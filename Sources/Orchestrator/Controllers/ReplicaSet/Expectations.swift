import KubeAPI
import KubeClient
import Synchronization

/// What a controller has done that its cache does not show yet.
///
/// A cache lags behind the API server. A controller that made three pods and looks again before it has
/// heard of them would make three more; so while something is still expected, it only watches.
final class Expectations: Sendable {
  private struct Expected {
    /// Objects made, by name, with the revision that each was made at.
    var made: [String: Int64] = [:]
    /// Names of objects deleted.
    var deleted: Set<String> = []
    var since: ContinuousClock.Instant
  }

  /// What a cache shows of an object.
  enum Presence { case alive, ending, absent }

  /// After this long what was expected is believed to have happened unseen.
  static let patience = Duration.seconds(30)

  private let expected = Mutex<[ObjectKey: Expected]>([:])

  /// - Parameters:
  ///   - made: as the API server answered with it.
  ///   - deleted: a name.
  func expect(_ key: ObjectKey, made: Value? = nil, deleted: String? = nil) {
    expected.withLock { all in
      // Taken out, so that it is changed in place.
      var entry = all.removeValue(forKey: key) ?? Expected(since: .now)
      if let made = made.map(AnyObjectView.init) { entry.made[made.name] = Int64(made.resourceVersion) ?? .max }
      if let deleted { entry.deleted.insert(deleted) }
      entry.since = .now
      all[key] = entry
    }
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
      let isMet =
        entry.made.isEmpty && entry.deleted.isEmpty || .now - entry.since >= Self.patience
      all[key] = isMet ? nil : entry
      return isMet
    }
  }

  /// Whether something is expected, as far as is known since the last look.
  func arePending(_ key: ObjectKey) -> Bool { expected.withLock { $0[key] != nil } }

  func forget(_ key: ObjectKey) { _ = expected.withLock { $0.removeValue(forKey: key) } }
}
