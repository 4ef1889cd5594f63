import KubeAPI
import KubeSchema
import Synchronization

/// Bounds the memory of objects' protobuf messages, which the objects hold themselves.
///
/// A version of an object is encoded for the first client that asks for protobuf; all other watchers and lists share
/// the result. The message is freed with the object, or evicted when newer messages reach a limit.
final class RecentMessages: Sendable {
  enum Limits {
    static let bytes = 64 << 20
    static let messages = 65_536
  }

  struct Message: Sendable {
    let form: ObjectIdentifier
    /// Whether the message is in a different API version than the stored object.
    let isConverted: Bool
    let bytes: [UInt8]
  }

  private struct Entry {
    weak var object: StoredObject?
    let bytes: Int
  }

  /// One instance per process, since it bounds the process's memory.
  static let shared = RecentMessages()

  /// Oldest first.
  private let state = Mutex((entries: [Entry](), bytes: 0))
  private let mostBytes: Int

  init(mostBytes: Int = Limits.bytes) { self.mostBytes = mostBytes }

  fileprivate func add(_ object: StoredObject, bytes: Int) {
    let dropped = state.withLock { state -> [StoredObject] in
      state.entries.append(Entry(object: object, bytes: bytes))
      state.bytes += bytes
      guard state.bytes > mostBytes || state.entries.count > Limits.messages else { return [] }
      // An eighth at once, so that dropping is cheap on average.
      var count = 0
      while state.bytes > mostBytes / 8 * 7 || state.entries.count - count > Limits.messages / 8 * 7 {
        state.bytes -= state.entries[count].bytes
        count += 1
      }
      defer { state.entries.removeFirst(count) }
      return state.entries[..<count].compactMap(\.object)
    }
    for object in dropped { object.messages.withLock { $0 = [] } }
  }
}

extension StoredObject {
  /// The object's protobuf message, in the version that `storage` serves.
  func message(in form: ProtobufForm, servedBy storage: StorageForm, keptBy keeper: RecentMessages = .shared) -> [UInt8]
  {
    let isConverted = !storage.isIdentity
    // Encoded under the lock: the watchers of an event all come at once.
    let (bytes, isNew) = messages.withLock { messages in
      if let known = messages.first(where: { $0.form == form.id && $0.isConverted == isConverted }) {
        return (known.bytes, false)
      }
      let bytes = form.message(json: isConverted ? storage.served(value).json : json)
      messages.append(RecentMessages.Message(form: form.id, isConverted: isConverted, bytes: bytes))
      return (bytes, true)
    }
    if isNew { keeper.add(self, bytes: bytes.count) }
    return bytes
  }
}
