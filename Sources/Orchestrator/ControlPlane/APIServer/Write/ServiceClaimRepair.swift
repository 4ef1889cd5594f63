import EtcdTransport
import KubeAPI
import KubeKinds
import Primitives

/// Makes the keys of `ServiceAllocation` agree with the Services, when a server starts.
///
/// kube-apiserver keeps node ports in a bitmap instead. Its Services have no keys for theirs, and it leaves the keys of
/// those that it deletes. Where only this server has written, there is nothing to do.
struct ServiceClaimRepair: Sendable {
  let reader: ObjectReader

  func run() async throws(StatusError) {
    guard let resource = reader.scheme().resource(GroupResource(group: "", resource: "services")) else { return }
    try await reader.waitForCache(.zero)
    // The server starts without them, and which ports they have is not known.
    guard (try? reader.cache.checkDecrypted(prefix: resource.storageKeyPrefix(), namespace: "")) != nil else { return }
    let services = try await ObjectLister(reader: reader).page(resource, namespace: "", ListOptions())
    // At the Services' revision: other servers write both in one transaction meanwhile.
    var unused: [String: Revision] = [:]
    for prefix in [ServiceAllocation.addressPrefix, ServiceAllocation.portPrefix] {
      var query = StoreQuery(.prefix(Array(prefix.utf8)), revision: services.revision)
      query.keysOnly = true
      let page = try await storing { () throws(StoreError) in try await reader.store.read(query) }
      for record in page.records { unused[String(decoding: record.key, as: UTF8.self)] = record.modRevision }
    }
    var swaps: [StoreSwap] = []
    for object in services.objects {
      let service = object.value
      for key in ServiceAllocation.keys(of: service) where unused.removeValue(forKey: key) == nil {
        let claim = ServiceAllocation.claim(key, of: ServiceView(service))
        swaps.append(StoreSwap(key: Array(key.utf8), expected: .zero, change: .put(value: claim.json, lease: .none)))
      }
    }
    // An IPAddress without a Service may be a user's.
    for (key, revision) in unused where key.hasPrefix(ServiceAllocation.portPrefix) {
      swaps.append(StoreSwap(key: Array(key.utf8), expected: revision, change: .delete))
    }
    // A conflict says that another server was faster.
    for swap in swaps { _ = try await storing { () throws(StoreError) in try await reader.store.swap(swap) } }
  }
}
