import KubeAPI
import KubeSchema

/// A group version with the priorities of its APIService, which decide its place in discovery.
///
/// Clients resolve a bare resource name to the first group that has it, and use a group's first version.
public struct RegisteredVersion: Sendable, Equatable {
  /// Source: what Kubernetes' servers register.
  private static let builtInPriorities: [String: Int64] = [
    "": 18_000, "apiregistration.k8s.io": 18_000, "apps": 17_800, "events.k8s.io": 17_750,
    "authentication.k8s.io": 17_700, "authorization.k8s.io": 17_600, "autoscaling": 17_500, "batch": 17_400,
    "certificates.k8s.io": 17_300, "networking.k8s.io": 17_200, "policy": 17_100,
    "rbac.authorization.k8s.io": 17_000, "storage.k8s.io": 16_800, "apiextensions.k8s.io": 16_700,
    "admissionregistration.k8s.io": 16_700, "scheduling.k8s.io": 16_600, "coordination.k8s.io": 16_500,
    "node.k8s.io": 16_300, "discovery.k8s.io": 16_200, "resource.k8s.io": 16_200,
    "flowcontrol.apiserver.k8s.io": 16_100, "storagemigration.k8s.io": 15_800, "metrics.k8s.io": 100,
  ]

  public let groupVersion: GroupVersion
  public let groupPriority: Int64
  public let versionPriority: Int64
  /// The `resources` of an aggregated server's APIResourceList; nil while they are unknown, and for a local version.
  public var resources: [Value]?

  /// - Parameter spec: an APIService's.
  public init(spec: Value) {
    groupVersion = GroupVersion(group: spec["group"].string ?? "", version: spec["version"].string ?? "")
    groupPriority = spec["groupPriorityMinimum"].integer ?? 0
    versionPriority = spec["versionPriority"].integer ?? 0
  }

  /// A version that this server serves itself.
  ///
  /// - Parameter isCustom: it has a CRD's priorities even in a built-in group.
  public init(local version: GroupVersion, isCustom: Bool = false) {
    let builtIn: Int64? = isCustom ? nil : Self.builtInPriorities[version.group]
    let number: Int64 = Int64(version.version.drop { !$0.isNumber }.prefix { $0.isNumber }) ?? 1
    groupVersion = version
    groupPriority = builtIn ?? 1_000
    versionPriority = builtIn == nil ? 100 : 15 * min(max(number, 1), 60)
  }

  /// Sorts versions into groups. A group has the highest priority among its versions, and names break ties.
  static func groups(of versions: [RegisteredVersion]) -> [(name: String, versions: [GroupVersion])] {
    func isPreferred(_ left: RegisteredVersion, _ right: RegisteredVersion) -> Bool {
      left.versionPriority == right.versionPriority
        ? CustomResource.isPreferred(left.groupVersion.version, to: right.groupVersion.version)
        : left.versionPriority > right.versionPriority
    }
    let groups: [String: [RegisteredVersion]] = Dictionary(grouping: versions, by: \.groupVersion.group)
    let priorities: [String: Int64] = groups.mapValues { $0.map(\.groupPriority).max() ?? 0 }
    return groups.sorted { (priorities[$1.key] ?? 0, $0.key) < (priorities[$0.key] ?? 0, $1.key) }
      .map { (name: $0.key, versions: $0.value.sorted(by: isPreferred).map(\.groupVersion)) }
  }
}
