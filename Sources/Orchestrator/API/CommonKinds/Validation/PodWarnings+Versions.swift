import KubeAPI
import KubeSchema
import Primitives

extension ResourceDefinition {
  /// The warnings that depend on the version of Kubernetes: about deprecations, about what Kubernetes refuses and
  /// released builds accepted, and about fields that are stored and not acted on.
  public func warnings(about object: Value) -> [String] {
    guard structure == nil, let rules: [FieldWarning] = FieldWarning.byKind[kind.kind] else { return [] }
    var warnings: PodWarnings = PodWarnings()
    for rule in rules where version.has(rule.feature) { rule.visit(object, rule.steps[...], .root, &warnings) }
    return warnings.texts
  }
}

/// A check of the values at one place in a kind's objects.
private struct FieldWarning: Sendable {
  typealias Check = @Sendable (Value, FieldPath, inout PodWarnings) -> Void

  let feature: Feature
  /// The members to follow, in turn. Every element of a list on the way is visited.
  let steps: [String]
  let check: Check

  func visit(_ value: Value, _ rest: ArraySlice<String>, _ path: FieldPath, _ warnings: inout PodWarnings) {
    guard let step: String = rest.first else { return check(value, path, &warnings) }
    for (index, element) in value.elements.enumerated() { visit(element, rest, path.index(index), &warnings) }
    if let member: Value = value.find(step) { visit(member, rest.dropFirst(), path.child(step), &warnings) }
  }

  static let byKind: [String: [FieldWarning]] = {
    var rules: [String: [FieldWarning]] = [:]
    func add(_ feature: Feature, _ kinds: String, _ paths: String, _ check: @escaping Check) {
      for kind in kinds.split(separator: " ") {
        rules[String(kind), default: []] += paths.split(separator: " ").map {
          FieldWarning(feature: feature, steps: $0.split(separator: ".").map(String.init), check: check)
        }
      }
    }
    func idle(_ effect: String) -> Check {
      { value, path, warnings in
        if value != false { warnings.add(path, "Martlet stores this field and does not act on it: \(effect)") }
      }
    }
    add(.externalIPsDeprecation, "Service", "spec.externalIPs") { _, path, warnings in
      warnings.add("\(path) is deprecated and may no longer be implemented in some clusters")
    }
    add(.preferCloseDeprecation, "Service", "spec.trafficDistribution") { value, path, warnings in
      if value == "PreferClose" { warnings.add(path, #""PreferClose" is deprecated; use "PreferSameZone""#) }
    }
    add(.csiServiceAccountTokenSecrets, "CSIDriver", "spec") { spec, _, warnings in
      if spec["tokenRequests"].isEmpty || spec.has("serviceAccountTokenInSecrets") { return }
      warnings.add(
        "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible "
          + "logging of tokens in volume attributes")
    }
    for (kind, spec) in [("ResourceClaim", "spec"), ("ResourceClaimTemplate", "spec.spec")] {
      let paths: String = "\(spec).devices.requests.exactly.capacity \(spec).devices.requests.firstAvailable.capacity"
      add(.draConsumableCapacity, kind, paths, idle("the request is not allocated"))
    }
    add(
      .draConsumableCapacity, "ResourceSlice", "spec.devices.allowMultipleAllocations",
      idle("one claim gets the whole device"))
    add(
      .draDeviceBindingConditions, "ResourceSlice", "spec.devices.bindingConditions",
      idle("the device is not allocated"))

    let templates: KeyValuePairs<String, String> = [
      "PodTemplate": "template", "CronJob": "spec.jobTemplate.spec.template",
      "Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job": "spec.template",
    ]
    for (kinds, template) in templates {
      add(.templateImageReferenceValidation, kinds, "\(template).spec.volumes.image") { image, path, warnings in
        guard image["reference"].isEmpty else { return }
        warnings.add(path.child("reference"), "an empty value is accepted, but Kubernetes refuses it: pods need one")
      }
    }

    func pod(_ spec: String) -> String { "\(spec).dnsConfig.nameservers \(spec).hostAliases.ip" }
    let addresses: KeyValuePairs<String, String> = [
      "Pod": pod("spec"), "PodTemplate": pod("template.spec"), "CronJob": pod("spec.jobTemplate.spec.template.spec"),
      "Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job": pod("spec.template.spec"),
      "Service": "spec.clusterIPs spec.externalIPs spec.loadBalancerSourceRanges", "Node": "spec.podCIDRs",
      "Endpoints": "subsets.addresses.ip subsets.notReadyAddresses.ip", "EndpointSlice": "endpoints.addresses",
      "NetworkPolicy": "spec.ingress.from.ipBlock.cidr spec.ingress.from.ipBlock.except",
      "NetworkPolicy": "spec.egress.to.ipBlock.cidr spec.egress.to.ipBlock.except",
    ]
    for (kinds, paths) in addresses { add(.strictIPCIDRValidation, kinds, paths, checkAddresses) }
    return rules
  }()

  /// An address or a CIDR, or a list of them. Leading zeros in an address are refused in every version.
  @Sendable private static func checkAddresses(_ value: Value, _ path: FieldPath, _ warnings: inout PodWarnings) {
    for (index, element) in value.elements.enumerated() { checkAddresses(element, path.index(index), &warnings) }
    // Controllers write plain IPv4 addresses by the thousand.
    guard let text: String = value.string, text.utf8.contains(where: ":/".utf8.contains) else { return }
    warnings.checkBlock(value, path)
    let block: CIDR? = CIDR(text)
    func refused(_ why: String) { warnings.add(path, "\(quoted(text)) is accepted, but Kubernetes refuses it: \(why)") }
    if let address: IPAddress = block?.address ?? IPAddress(text), address.number >> 32 == 0xffff {
      refused("must not be an IPv4-mapped IPv6 address")
    }
    if let block, !text.hasSuffix("/\(block.prefixLength)") { refused("must not have leading 0s in prefix length") }
  }
}
