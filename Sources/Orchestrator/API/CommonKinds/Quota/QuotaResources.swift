import KubeAPI

/// The names of what quotas bound.
///
/// | name | bounds |
/// |---|---|
/// | `pods`, `secrets` and the like | how many objects there are; of pods those that haven't ended |
/// | `count/PLURAL.GROUP` | how many objects of any kind there are |
/// | `cpu`, `requests.cpu`, `limits.cpu` and the like | what pods that haven't ended ask for, and are limited to |
/// | `requests.storage` | the size of claims, `CLASS.storageclass.storage.k8s.io/requests.storage` of one class |
/// | `CLASS.deviceclass.resource.k8s.io/devices` | how many devices of a class ResourceClaims may get |
///
/// Source: Kubernetes, "Resource Quotas".
public enum QuotaResources {
  public static let pods = GroupResource(group: "", resource: "pods")
  static let claims = GroupResource(group: "", resource: "persistentvolumeclaims")
  static let services = GroupResource(group: "", resource: "services")
  public static let deviceClaims = GroupResource(group: "resource.k8s.io", resource: "resourceclaims")

  static let classSuffix = ".storageclass.storage.k8s.io/"
  static let deviceSuffix = ".deviceclass.resource.k8s.io/devices"

  /// Kinds that are counted by their plural alone.
  static let plurals: Set<String> = [
    "configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers", "resourcequotas", "secrets", "services",
  ]
  private static let counts = plurals.union(["services.loadbalancers", "services.nodeports"])

  /// What every container must name where it is bounded; sorted. Kubernetes' rule, for these alone.
  static let mandatory = ["cpu", "limits.cpu", "limits.memory", "memory", "requests.cpu", "requests.memory"]
  private static let others: Set<String> = [
    "ephemeral-storage", "limits.ephemeral-storage", "requests.ephemeral-storage", "requests.storage",
  ]

  private static func isStandard(_ name: String) -> Bool {
    counts.contains(name) || mandatory.contains(name) || others.contains(name) || name.hasPrefix("hugepages-")
      || name.hasPrefix("requests.hugepages-")
  }

  /// What is wrong with a name.
  static func problems(of name: String) -> [String] {
    let problems = Names.qualifiedNameProblems(name)
    if !problems.isEmpty || name.contains("/") || isStandard(name) { return problems }
    let problem = "must be a standard resource for quota"
    return name == "storage" ? [problem] : ["must be a standard resource type or fully qualified", problem]
  }

  /// Whether there are no halves of it.
  static func isWhole(_ name: String) -> Bool {
    counts.contains(name) || name.contains("/") && !name.hasPrefix("requests.") && !name.contains("kubernetes.io/")
  }

  /// Whether a quota with a scope may bound it. Scopes choose among pods, or among claims.
  static func mayHave(scope: String, _ name: String) -> Bool {
    if !isStandard(name) { return true }
    if scope == "VolumeAttributesClass" { return name == "persistentvolumeclaims" || name == "requests.storage" }
    return name == "pods" || scope != "BestEffort" && mandatory.contains(name)
  }

  /// The kind whose objects use it.
  public static func resource(using name: String) -> GroupResource {
    if name.hasPrefix("count/") {
      let parts = name.dropFirst("count/".count).split(separator: ".", maxSplits: 1).map(String.init)
      return GroupResource(group: parts.count > 1 ? parts[1] : "", resource: parts.first ?? "")
    }
    if name == "requests.storage" || name.contains(classSuffix) { return claims }
    if name.hasSuffix(deviceSuffix) { return deviceClaims }
    let plural = name.split(separator: ".").first.map(String.init) ?? ""
    return plurals.contains(plural) ? GroupResource(group: "", resource: plural) : pods
  }
}
