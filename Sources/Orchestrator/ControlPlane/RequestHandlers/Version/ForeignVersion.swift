import EtcdTransport
import KubeAPI
import Primitives

/// Finds the version of the kube-apiserver that has served a store.
///
/// kube-apiserver records no version, but at each start it adds its version's rules to the default roles. A role counts
/// only if kube-apiserver wrote it after Martlet first served the store and last raised its version. So an upgrade of
/// Martlet never raises the version of a cluster that moved in earlier.
struct ForeignVersion {
  /// A rule that a default ClusterRole has from one version on.
  struct Mark {
    let feature: Feature
    let role: String
    let group: String
    let resource: String
  }

  /// One for each version after the oldest, the newest first. None depends on a gate that an older version has.
  static let marks: [Mark] = [
    Mark(
      feature: .nodeControllerLeaseCircuitBreaker, role: "system:controller:node-controller",
      group: "coordination.k8s.io", resource: "leases"),
    Mark(
      feature: .draResourceClaimGranularStatusAuthorization, role: "system:kube-scheduler", group: "resource.k8s.io",
      resource: "resourceclaims/binding"),
    Mark(feature: .eventsGroupInStandardRoles, role: "system:node", group: "events.k8s.io", resource: "events"),
  ]

  private static let roles: String = "/registry/clusterroles/"
  private static let systemNamespace: String = "/registry/namespaces/kube-system"
  /// Martlet's API server creates this role at its first start.
  private static let ownRole: String = "martlet:aggregate-metrics-to-view"

  /// The store without decryption, which would hide who wrote a record.
  let store: any ObjectStore
  let encryption: EncryptionConfiguration
  /// `--emulated-version`.
  let emulated: KubernetesVersion?

  /// The version that the roles show; nil if they show none after the oldest.
  ///
  /// - Throws: at Martlet's first start on a store without readable roles, unless the flag states the version.
  func read() async throws -> KubernetesVersion? {
    let raised: Revision = try await store.get(VersionSetting().key).record?.modRevision ?? .zero
    let served: Revision = max(raised, try await store.get(Self.roles + Self.ownRole).record?.createRevision ?? .zero)
    var hasRoles: Bool = false
    for mark in Self.marks {
      guard let record: StoreRecord = try await store.get(Self.roles + mark.role).record, record.modRevision > served
      else { continue }
      hasRoles = true
      do {
        let found: [AccessRule] = try rules(of: record)
        if found.contains(where: { $0.groups.contains(mark.group) && $0.resources.contains(mark.resource) }) {
          return mark.feature.since
        }
      } catch {
        // A damaged role must not keep down a cluster whose version is known.
        guard served == .zero else { continue }
        return try stated(because: "the ClusterRole \(mark.role) can't be read (\(error))")
      }
    }
    // kube-apiserver creates no roles unless it authorizes by RBAC.
    guard served == .zero, !hasRoles, let namespace: StoreRecord = try await store.get(Self.systemNamespace).record,
      !isOwn(namespace)
    else { return nil }
    return try stated(because: "it has no default roles")
  }

  private func stated(because reason: String) throws -> KubernetesVersion {
    if let emulated { return emulated }
    throw StartFailure(
      "the cluster's version of Kubernetes is unknown, because \(reason). Give kube-apiserver's version with "
        + "--emulated-version, and its --encryption-provider-config if it had one")
  }

  /// The version to serve where the roles show a later one than the store has recorded.
  ///
  /// The flag overrules the roles, because they show the version of kube-apiserver's program, not one that it emulated.
  func served(after shown: KubernetesVersion) throws -> KubernetesVersion {
    if let emulated { return emulated }
    guard shown == .newest else { return shown }
    throw StartFailure(
      "kube-apiserver \(shown) or later has served this store. If it was \(shown), start with "
        + "--emulated-version=\(shown). For a later one, install a newer release of Martlet: this one would drop fields "
        + "from the objects")
  }

  private func isOwn(_ record: StoreRecord) -> Bool {
    guard case .value(let value, _) = encryption.read(record.value, at: record.key) else { return false }
    return !ForeignRecord.isOne(value)
  }

  /// Empty for a role that Martlet wrote.
  private func rules(of record: StoreRecord) throws -> [AccessRule] {
    switch encryption.read(record.value, at: record.key) {
    case .undecryptable(let why): throw ForeignRecord.Unreadable(description: why)
    case .value(let value, _):
      guard ForeignRecord.isOne(value) else { return [] }
      return try Value(json: ForeignRecord.json(of: value, at: record.key))["rules"].elements.map(AccessRule.init)
    }
  }
}
