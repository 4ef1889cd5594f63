import KubeAPI
import Synchronization

/// Keeps the objects that this server wrote last in parsed form, and those that its writes looked at last.
///
/// Most writes are soon followed by another to the same object: a pod is created, bound to a node, reported running.
/// Each begins with the object as it is, and then needn't read it anew. And many look at the same others: their
/// namespace, their service account.
final class RecentValues: Sendable {
  enum Limits {
    static let writtenObjects = 512
    static let readObjects = 128
    /// Bytes of JSON; parsed it takes several times as many.
    static let objectBytes = 16 << 10
  }

  private struct Ring {
    var objects: [StoredObject] = []
    /// Where the oldest is, once there are as many as may be.
    var oldest = 0
  }

  private let ring = Mutex(Ring())
  private let limit: Int

  /// - Parameter limit: how many objects are kept.
  init(limit: Int) { self.limit = limit }

  /// - Parameter stored: what the object was made of, as in its record.
  func keep(_ stored: Value, of object: StoredObject) {
    guard object.packed.count <= Limits.objectBytes else { return }
    object.keepValue(stored)
    add(object)
  }

  /// An object's value, kept for who asks next.
  func value(of object: StoredObject) -> Value {
    if let value = object.keptValue { return value }
    let value = object.value
    if object.packed.count <= Limits.objectBytes {
      object.keep(parsed: value)
      add(object)
    }
    return value
  }

  private func add(_ object: StoredObject) {
    let replaced: StoredObject? = ring.withLock { ring in
      guard ring.objects.count == limit else {
        ring.objects.append(object)
        return nil
      }
      let replaced = ring.objects[ring.oldest]
      ring.objects[ring.oldest] = object
      ring.oldest = (ring.oldest + 1) % limit
      return replaced
    }
    replaced?.forgetValue()
  }
}
