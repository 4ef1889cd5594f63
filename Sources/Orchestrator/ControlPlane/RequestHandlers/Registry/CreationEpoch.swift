import EtcdTransport
import Primitives
import Synchronization

/// Cancels creations that got no answer from the store, so that they can be sent again.
///
/// A creation compares only that its key is absent, and that is true again once the object is deleted. So a delayed
/// first attempt could bring back an object that its retry had created. Every creation also compares the revision of
/// one key that all servers share, and a server writes that key before it retries.
final class CreationEpoch: Sendable {
  static let key: [UInt8] = Array("/registry/creationepoch".utf8)

  private let store: any ObjectStore
  private let known: Atomic<Int64> = Atomic(0)

  init(store: any ObjectStore) { self.store = store }

  /// The key's revision, as far as this server knows.
  var current: Revision { Revision(known.load(ordering: .relaxed)) }

  /// Makes sure that the key is no longer at `epoch`, and learns its revision. Returns false if the store doesn't say.
  func end(_ epoch: Revision) async -> Bool {
    let swap = StoreSwap(key: Self.key, expected: epoch, change: .put(value: Array("{}".utf8), lease: .none))
    for _ in 0..<StoreWriter.Limits.attempts {
      do throws(StoreError) {
        switch try await store.swap(swap) {
        case .done(let revision): known.store(revision.rawValue, ordering: .relaxed)
        case .conflict(let record): known.store(record?.modRevision.rawValue ?? 0, ordering: .relaxed)
        case .taken: continue
        }
        return true
      } catch {
        if error.code != .unknownOutcome { break }
      }
    }
    return false
  }
}
