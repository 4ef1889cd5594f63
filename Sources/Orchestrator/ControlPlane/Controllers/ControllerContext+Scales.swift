import KubeAPI
import KubeClient

/// Finds the workloads whose `scale` subresource autoscalers and disruption budgets read.
extension ControllerContext {
  /// The kind that a reference names, also by a version that is no longer served, or in an aggregated API server.
  func workloadType(apiVersion: String, kind: String) async throws -> ResourceType? {
    guard let named = GroupVersion(apiVersion: apiVersion) else { return nil }
    let stable: String = named.group.isEmpty ? "v1" : "\(named.group)/v1"
    if let known = type(apiVersion: apiVersion, kind: kind) ?? type(apiVersion: stable, kind: kind) { return known }
    let wanted: GroupVersionKind = GroupVersionKind(group: named.group, version: named.version, kind: kind)
    for resource in try await discoverResources(beside: wanted) where resource["kind"].string == kind {
      guard let plural = resource["name"].string, URLPath.canAddress(plural) else { continue }
      return ResourceType(wanted, plural: plural, isNamespaced: true)
    }
    return nil
  }

  /// Asks discovery, since the controllers' roles may read a workload's scale but not the workload.
  func hasScale(_ type: ResourceType) async throws -> Bool {
    try await discoverResources(beside: type.kind).contains { $0["name"].string == "\(type.plural)/scale" }
  }

  private func discoverResources(beside kind: GroupVersionKind) async throws -> [Value] {
    let path: URLPath = kind.group.isEmpty ? URLPath("api", "v1") : URLPath("apis", kind.group, kind.version)
    let (status, text) = try await client.text(path.target([]))
    return status == 200 ? try Value(json: text)["resources"].elements : []
  }
}
