import ClusterSettings
import KubeAPI
import KubeSchema
import NIOSSL
import PKI
import Primitives
import Synchronization
import TLSTrust

/// Follows ``RevokedWorkers`` in the watch cache, and adds to it. A check reads no store and parses nothing.
final class WorkerRevocations: Sendable {
  private struct Known {
    /// The last change of any ConfigMap that `workers` reflects.
    var revision: Revision = .zero
    var object: StoredObject?
    var workers: RevokedWorkers = RevokedWorkers()
    var isEmpty: Bool = true
  }

  private static let prefix: String = "/registry/configmaps/"
  private static let key: String = "\(prefix)\(RevokedWorkers.namespace)/\(RevokedWorkers.name)"
  /// How far a signer's clock may be ahead of this server's, in seconds. At five minutes, TLS fails.
  private static let mostClockLead: Int64 = 280

  private let cache: WatchCache
  private let change: WatchCache.LastChange
  /// Taken before the cache's lock, never under it.
  private let known: Mutex<Known> = Mutex(Known())

  init(_ cache: WatchCache) {
    self.cache = cache
    change = cache.followChanges(below: Self.prefix)
  }

  // MARK: Checking

  /// Adds the certificate's start to a worker's user, so that its web sessions and signing requests carry it too.
  ///
  /// A node's certificate with host names is not revocable. Only a holder of the CA's key makes one, for itself.
  static func noteStart(of certificate: ParsedCertificate, der: [UInt8], in user: inout UserInfo) {
    guard user.nodeName != nil else { return }
    if let hosts = try? NIOSSLCertificate(bytes: der, format: .der).hosts, !hosts.names.isEmpty { return }
    user.extra[RevokedWorkers.startKey] = [String(certificate.start)]
  }

  /// Whether a user is a worker with a revoked certificate, as far as the cache knows.
  func isRevoked(_ user: UserInfo) -> Bool {
    known.withLock { known in
      if case let revision = change.revision, revision != known.revision { refresh(&known, at: revision) }
      guard !known.isEmpty, let node: String = user.nodeName,
        let start: Int64 = user.extra[RevokedWorkers.startKey]?.first.flatMap({ Int64($0) })
      else { return false }
      return known.workers.contains(node, start: start)
    }
  }

  /// False while the server starts, and doesn't know the revocations.
  var isLoaded: Bool { change.revision > .zero }

  static func refusal(of node: String) -> StatusError {
    let message: String = "node \(node) was removed from the cluster, and its certificate is revoked"
    let cause: StatusError.Cause = StatusError.Cause(reason: RevokedWorkers.cause, message: message)
    return StatusError(code: 401, reason: .unauthorized, message: message, details: .init(causes: [cause]))
  }

  private func refresh(_ known: inout Known, at revision: Revision) {
    known.revision = revision
    let object: StoredObject? = cache.get(key: Self.key, prefix: Self.prefix)
    guard object !== known.object else { return }
    known.object = object
    known.workers = Self.workers(in: object)
    known.isEmpty = known.workers.data.isEmpty
  }

  private static func workers(in object: StoredObject?) -> RevokedWorkers {
    var data: [String: String] = [:]
    for member in object?.value["data"].members ?? [] { data[member.key] = member.value.string }
    return RevokedWorkers(data: data)
  }

  // MARK: Revoking

  /// Revokes all certificates of a node. When it returns, this server refuses them.
  static func revoke(
    _ node: String, _ reader: ObjectReader, _ pipeline: WritePipeline, now: Timestamp
  ) async throws(StatusError) {
    guard let resource = reader.scheme().resource(GroupResource(group: "", resource: "configmaps")) else {
      throw .internalError("ConfigMaps are not served")
    }
    let usual: Int64 = signerTime(reader, now: now.secondsSinceEpoch) - Int64(CertificateAuthority.clockSkew)
    // Each further round follows a write by somebody else, and the request's timeout ends the loop.
    while true {
      let old: StoredObject? = try await reader.stored(at: key, of: resource)
      var workers: RevokedWorkers = workers(in: old)
      workers.revoke(node, usual: usual)
      var record: Value = old?.value ?? ["apiVersion": "v1", "kind": "ConfigMap"]
      record["metadata"]["name"] = Value(RevokedWorkers.name)
      record["metadata"]["namespace"] = Value(RevokedWorkers.namespace)
      record["data"][node] = Value(workers.data[node])
      if let old {
        if try await pipeline.update(old, to: record, of: resource, subresource: "", WriteOptions()) != nil { break }
        continue
      }
      do throws(StatusError) {
        _ = try await pipeline.create(record, of: resource, namespace: RevokedWorkers.namespace, WriteOptions())
        break
      } catch {
        guard error.reason == .alreadyExists else { throw error }
      }
    }
    try await reader.syncCache()
  }

  /// The signer may run on a machine whose clock is ahead. Its recent approvals show by how much.
  private static func signerTime(_ reader: ObjectReader, now: Int64) -> Int64 {
    let requests: ResourceDefinition? = reader.scheme()
      .resource(GroupResource(group: "certificates.k8s.io", resource: "certificatesigningrequests"))
    let times: [Int64] = (requests.map { reader.cache.values(prefix: $0.storageKeyPrefix()) } ?? [])
      .flatMap { $0["status"]["conditions"].elements }
      .compactMap { $0["lastUpdateTime"].timestamp?.secondsSinceEpoch }
    return min(max(now, times.max() ?? now), now + mostClockLead)
  }
}
