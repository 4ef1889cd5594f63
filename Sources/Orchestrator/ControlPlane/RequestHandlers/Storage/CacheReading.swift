import KubeAPI
import Primitives
import Synchronization

/// What some objects in the cache say together, read anew when one of them has changed: who admits requests is looked
/// up for each write.
final class CacheReading<Content: Sendable>: Sendable {
  private struct Known {
    let versions: [Revision]
    /// Nil where the first kind has no objects.
    let content: Content?
  }

  private let cache: WatchCache
  private let prefixes: [String]
  private let changes: [WatchCache.LastChange]
  private let read: @Sendable ([[Value]]) -> Content
  private let known = Mutex<Known?>(nil)

  /// - Parameters:
  ///   - prefixes: where the objects of each kind lie. Where the first kind has none, nothing is read.
  ///   - read: takes the objects of each kind, in the order of their names.
  init(
    _ cache: WatchCache, _ prefixes: String..., read: @escaping @Sendable ([[Value]]) -> Content
  ) {
    self.cache = cache
    self.prefixes = prefixes
    self.read = read
    changes = prefixes.map(cache.followChanges)
  }

  private func objects(_ prefix: String) -> [Value] {
    cache.list(prefix: prefix, namespace: nil).objects.map(\.value)
  }

  /// What they say, as far as the cache knows; nil where there are none.
  var current: Content? {
    known.withLock { known in
      if let known, zip(known.versions, changes).allSatisfy({ $0 == $1.revision }) { return known.content }
      let versions = changes.map(\.revision)
      let content = cache.list(prefix: prefixes[0], namespace: nil).objects.isEmpty ? nil : read(prefixes.map(objects))
      known = Known(versions: versions, content: content)
      return content
    }
  }

  /// What they say, once the cache knows of any.
  ///
  /// - Throws: 503 while the server starts and doesn't know: nothing slips through.
  func settled() async throws(StatusError) -> Content? {
    if changes[0].revision > .zero, current == nil { return nil }
    guard await cache.wait(for: .zero, atMost: WatchCache.Limits.revisionWait) else {
      throw .serviceUnavailable("the server is starting")
    }
    return current
  }
}
