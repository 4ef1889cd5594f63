import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

/// Runs `ServiceAllocation` with the cluster's ServiceCIDRs, and reads the keys in use after a collision.
struct ServiceAllocator: Sendable {
  /// What one write remembers between its attempts.
  struct Progress {
    /// The Service before the first attempt. Every attempt starts from it.
    fileprivate var unallocated: Value?
    fileprivate var requested: ServiceAllocation.RequestedKeys = [:]
    fileprivate var taken: Set<String> = []
  }

  let allocation: ServiceAllocation
  let store: any ObjectStore
  let cache: WatchCache
  let random: @Sendable () -> RandomSource

  /// Fills in the cluster IP and the node ports that a Service lacks.
  ///
  /// - Parameter old: null for a new Service.
  func allocate(_ service: inout Value, from old: Value, _ progress: inout Progress) throws(StatusError) {
    if let unallocated = progress.unallocated { service = unallocated } else { progress.unallocated = service }
    var random = random()
    let blocks: [Value] = cache.list(prefix: ServiceAllocation.rangePrefix, namespace: nil).objects.map(\.value)
    progress.requested = try allocation.assign(
      &service, from: old, blocks: blocks, taken: progress.taken, random: &random)
  }

  /// Prepares the next attempt after the store found keys in use.
  ///
  /// - Throws: 422 where the client asked for one of these keys.
  func noteCollision(
    _ keys: [[UInt8]], name: String, of resource: ResourceDefinition, _ progress: inout Progress
  ) async throws(StatusError) {
    let errors = keys.compactMap { progress.requested[String(decoding: $0, as: UTF8.self)] }
    guard errors.isEmpty else { throw .invalid(resource.kind, name: name, errors) }
    progress.taken = try await takenKeys()
  }

  /// All keys of addresses and ports in use.
  private func takenKeys() async throws(StatusError) -> Set<String> {
    var keys: Set<String> = []
    for prefix in [ServiceAllocation.addressPrefix, ServiceAllocation.portPrefix] {
      var query = StoreQuery(.prefix(Array(prefix.utf8)))
      query.keysOnly = true
      let page = try await storing { () throws(StoreError) in try await store.read(query) }
      for record in page.records { keys.insert(String(decoding: record.key, as: UTF8.self)) }
    }
    return keys
  }

  /// Refuses to delete an IPAddress that a Service still uses, because a second Service could then get the same
  /// address.
  func admitRelease(
    of address: StoredObject, from resource: ResourceDefinition
  ) async throws(StatusError) {
    guard resource.storageKeyPrefix() == ServiceAllocation.addressPrefix else { return }
    let parent = address.value["spec"]["parentRef"]
    guard parent["resource"] == "services", parent["group"].isEmpty else { return }
    let name = "\(parent["namespace"].string ?? "")/\(parent["name"].string ?? "")"
    let record = try await storing { () throws(StoreError) in
      try await store.get("/registry/services/specs/\(name)").record
    }
    guard let record, ServiceAllocation.keys(of: try record.parsed()).contains(address.key) else { return }
    throw .forbidden(resource.groupResource, name: address.name, why: "the service \(name) has this address")
  }
}
