import KubeAPI
import KubeKinds
import KubeSchema

/// The rules for webhook configurations, policies and bindings that hold in the API but not for static manifests.
enum AdmissionKindRules {
  private static let reservation: String =
    "names ending with \(quoted(StaticManifests.suffix)) are reserved for static manifest-based configurations and "
    + "cannot be managed via the API"

  private static func hasReservedName(_ object: Value, _ resource: ResourceDefinition) -> Bool {
    resource.kind.group == ResourceDefinition.webhookGroup && resource.version.has(.manifestBasedAdmissionControlConfig)
      && AnyObjectView(object).name.hasSuffix(StaticManifests.suffix)
  }

  /// Only a create is refused. An object from before the version was raised can still be changed and deleted.
  static func checkName(ofNew object: Value, _ resource: ResourceDefinition) throws(StatusError) {
    guard hasReservedName(object, resource) else { return }
    let name: String = AnyObjectView(object).name
    throw .invalid(resource.kind, name: name, [.invalid(FieldPath("metadata.name"), Value(name), reservation)])
  }

  static func warnings(about object: Value, _ resource: ResourceDefinition, in scheme: Scheme) -> [String] {
    var warnings: [String] = hasReservedName(object, resource) ? ["metadata.name: \(reservation)"] : []
    guard resource.version.has(.excludeAdmissionWebhookVirtualResources) else { return warnings }
    let reviews: [GroupResource] = scheme.resources.filter(\.isReview).map(\.groupResource)
    for (place, webhook) in object["webhooks"].elements.enumerated() {
      for (index, rule) in webhook["rules"].elements.enumerated() {
        // A rule with a wildcard wasn't necessarily meant for reviews.
        let (groups, plurals): ([String], [String]) = (rule["apiGroups"].strings, rule["resources"].strings)
        if groups.contains("*") || plurals.contains("*") { continue }
        warnings += reviews.filter { groups.contains($0.group) && plurals.contains($0.resource) }.map {
          "webhooks[\(place)].rules[\(index)]: \($0) is excluded from admission webhooks; this rule will have no effect"
        }.sorted()
      }
    }
    return warnings
  }
}
