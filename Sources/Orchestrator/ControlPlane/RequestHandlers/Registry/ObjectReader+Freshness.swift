import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

extension ObjectReader {
  /// Waits until the cache shows a resource's objects as they were at a revision of the store, or later. A streaming
  /// list needs this: an informer that got older objects would go back in time.
  ///
  /// - Throws: 504 where the cache lags.
  func waitForObjects(
    of resource: ResourceDefinition, namespace: String, at revision: Revision
  ) async throws(StatusError) {
    if cache.revision >= revision { return }
    // Writes to keys that the cache doesn't watch raise the store's revision too, so compare the objects themselves.
    var query: StoreQuery = StoreQuery(.prefix(Array(resource.storageKeyPrefix(namespace: namespace).utf8)))
    query.keysOnly = true
    let page: StorePage = try await storing { () throws(StoreError) in try await store.read(query) }
    let cached: ArraySlice<StoredObject> =
      cache.list(prefix: resource.storageKeyPrefix(), namespace: namespace.isEmpty ? nil : namespace).objects
    let isCurrent: Bool = cached.elementsEqual(page.records) {
      $0.revision == $1.modRevision && $0.key.utf8.elementsEqual($1.key)
    }
    if !isCurrent { try await waitForCache(revision) }
  }
}
