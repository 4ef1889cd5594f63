import KubeAPI
import KubeClient
import Primitives

/// The kinds that aggregated API servers store, as their discovery documents list them.
struct AggregatedKinds: Sendable {
  static let apiServices: ResourceType = ResourceType(
    GroupVersionKind(group: "apiregistration.k8s.io", version: "v1", kind: "APIService"), plural: "apiservices",
    isNamespaced: false)
  /// These APIs store no objects, so nothing has to wait while their servers are down.
  private static let metricsGroups: [Value] = ["metrics.k8s.io", "custom.metrics.k8s.io", "external.metrics.k8s.io"]

  /// Each kind appears once, in its preferred version.
  private(set) var types: [ResourceType] = []
  /// The error for each group version whose kinds are unknown.
  private(set) var failures: [GroupVersion: StatusError] = [:]

  /// Discovers the kinds that support all `verbs`.
  ///
  /// - Parameters:
  ///   - group: the only group to look at; nil for all.
  ///   - services: the APIServices; nil to read them from the API server.
  init(verbs: Set<String>, group: String? = nil, services: [Value]? = nil, _ client: APIClient) async throws {
    let all: [Value] = if let services { services } else { try await client.list(Self.apiServices)["items"].elements }
    let specs: [Value] = all.map { $0["spec"] }
      .filter { !$0["service"].isNull && !Self.metricsGroups.contains($0["group"]) }
      .sorted { $0["versionPriority"].integer ?? 0 > $1["versionPriority"].integer ?? 0 }
    for spec in specs where group == nil || spec["group"].string == group {
      let version: GroupVersion = GroupVersion(group: spec["group"].string ?? "", version: spec["version"].string ?? "")
      do {
        add(try await client.get(URLPath(version).target())["resources"].elements, of: version, verbs: verbs)
      } catch {
        // One server that hangs must not keep the callers from all other kinds.
        failures[version] = error as? StatusError ?? .internalError("\(error)")
      }
    }
  }

  private mutating func add(_ resources: [Value], of version: GroupVersion, verbs: Set<String>) {
    for resource in resources where verbs.isSubset(of: resource["verbs"].strings) {
      guard let plural: String = resource["name"].string, !plural.contains("/"),
        !types.contains(where: { $0.plural == plural && $0.kind.group == version.group })
      else { continue }
      let kind: GroupVersionKind = GroupVersionKind(version, resource["kind"].string ?? "")
      types.append(ResourceType(kind, plural: plural, isNamespaced: resource["namespaced"] == true))
    }
  }
}
