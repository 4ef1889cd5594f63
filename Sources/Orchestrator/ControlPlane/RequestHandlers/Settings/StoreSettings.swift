import ClusterSettings
import EtcdTransport
import Primitives

/// The cluster's settings, straight from the store.
public struct StoreSettings: SettingsStore {
  private let store: any ObjectStore

  public init(_ store: any ObjectStore) { self.store = store }

  public func setting(at key: String) async throws -> (value: [UInt8], revision: Revision)? {
    try await store.get(key).record.map { ($0.value, $0.modRevision) }
  }

  public func replaceSetting(at key: String, revision: Revision, with value: [UInt8]) async throws -> Bool {
    let swap = StoreSwap(key: Array(key.utf8), expected: revision, change: .put(value: value, lease: .none))
    if case .done = try await store.swap(swap) { return true }
    return false
  }
}
