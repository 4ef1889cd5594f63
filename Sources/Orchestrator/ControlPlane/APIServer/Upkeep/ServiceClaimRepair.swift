import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives
import RequestHandlers

/// Makes the keys of `ServiceAllocation` agree with the Services, when a server starts.
///
/// kube-apiserver keeps node ports in a bitmap instead. So it writes no node port keys when it creates a Service, and
/// leaves the keys behind when it deletes one. If it dies in a write, or a backup's IPAddresses are restored without
/// their Services, addresses leak. Where only this server has written, there is nothing to do.
struct ServiceClaimRepair: Sendable {
  enum Limits {
    /// kube-apiserver writes an IPAddress before its Service, so a younger one may be about to get that Service.
    static let leakAge: Duration = .seconds(60)
  }

  let reader: ObjectReader
  let now: Timestamp

  func run() async throws(StatusError) {
    guard let resource = reader.scheme().resource(GroupResource(group: "", resource: "services")) else { return }
    try await reader.waitForCache(.zero)
    // If some Services can't be decrypted, their ports are unknown. Skip the repair: the server starts without them.
    guard (try? reader.cache.checkDecrypted(prefix: resource.storageKeyPrefix(), namespace: "")) != nil else { return }
    let services = try await ObjectLister(reader: reader).page(resource, namespace: "", ListOptions())
    // Read the keys at the revision of the Service list: other servers may meanwhile write a Service and its keys in
    // one transaction.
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
    for (key, revision) in unused.sorted(by: { $0.key < $1.key }) {
      if key.hasPrefix(ServiceAllocation.addressPrefix), !hasLeaked(key, at: revision) { continue }
      swaps.append(StoreSwap(key: Array(key.utf8), expected: revision, change: .delete))
    }
    // A conflict says that another server was faster.
    for swap in swaps { _ = try await storing { () throws(StoreError) in try await reader.store.swap(swap) } }
  }

  /// Whether an IPAddress without a Service was allocated by an API server. Any other is a user's reservation.
  private func hasLeaked(_ key: String, at revision: Revision) -> Bool {
    guard let address: StoredObject = reader.cache.get(key: key, prefix: ServiceAllocation.addressPrefix),
      address.revision == revision, address.labels["ipaddress.kubernetes.io/managed-by"] == "ipallocator.k8s.io",
      let created: Timestamp = AnyObjectView(address.value).creationTime
    else { return false }
    return now.since(created) > Limits.leakAge
  }
}
