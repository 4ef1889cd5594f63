import KubeAPI
import KubeClient

/// The kind and version in which a migration addresses its resource.
enum MigrationTarget {
  case found(ResourceType)
  case missing
  /// The resource can't be listed or written. The text is the migration's message.
  case unfit(String)

  private static let verbs: [String] = ["update", "patch", "list"]

  /// A custom resource is addressed in its storage version, so that no other version's schema prunes the objects.
  static func find(_ resource: GroupResource, _ definition: Value?, _ client: APIClient) async throws -> MigrationTarget
  {
    if let view: CustomResourceDefinitionView = definition.map(CustomResourceDefinitionView.init), view.isEstablished,
      view.isServed
    {
      return .found(ResourceType(view))
    }
    var versions: [String] = ["v1"]
    if !resource.group.isEmpty {
      do {
        let group: Value = try await client.get(URLPath("apis", resource.group).target())
        versions = group["versions"].elements.compactMap { $0["version"].string }
      } catch let error as StatusError where error.code == 404 {
        return .missing
      }
    }
    for version in versions.map({ GroupVersion(group: resource.group, version: $0) }) {
      let listed: [Value] = try await client.get(URLPath(version).target())["resources"].elements
      guard let entry: Value = listed.first(where: { $0["name"].string == resource.resource }) else { continue }
      guard verbs.allSatisfy(entry["verbs"].strings.contains) else {
        let name: String = quoted("\(version.group)/\(version.version), Resource=\(resource.resource)")
        return .unfit("resource \(name) does not support discovery operations: [\(verbs.joined(separator: " "))]")
      }
      let kind: GroupVersionKind = GroupVersionKind(version, entry["kind"].string ?? "")
      return .found(ResourceType(kind, plural: resource.resource, isNamespaced: entry["namespaced"] == true))
    }
    return .missing
  }
}
