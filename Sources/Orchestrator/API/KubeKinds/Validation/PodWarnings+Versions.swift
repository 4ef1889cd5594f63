import KubeAPI

extension ResourceDefinition {
  /// The warnings that depend on the version of Kubernetes: deprecations, and fields that are stored and not acted on.
  ///
  /// - Parameter old: null for a new object.
  public func warnings(about object: Value, old: Value) -> [String] {
    guard structure == nil, !isPod else { return [] }
    var warnings: PodWarnings = PodWarnings()
    let spec: Value = object["spec"]
    switch kind.kind {
    case "Service":
      if !spec["externalIPs"].isEmpty, version.has(.externalIPsDeprecation) {
        warnings.add("spec.externalIPs is deprecated and may no longer be implemented in some clusters")
      }
      if spec["trafficDistribution"] == "PreferClose", version.has(.preferCloseDeprecation) {
        warnings.add(#"spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone""#)
      }
    default: break
    }
    return warnings.texts
  }
}
