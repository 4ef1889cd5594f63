import KubeAPI
import KubeSchema

/// What holds for a pod's specification, alone or in a template.
///
/// Source of rules and texts: the Kubernetes API reference and the error messages that its users
/// know.
package struct PodValidation {
  package var errors: FieldErrors = FieldErrors()
  /// What the pod's containers get to stop, in seconds; nothing that is done then may take longer.
  var graceSeconds: Int64 = 30

  /// Whether the pod has a user namespace of its own.
  var hasOwnUsers = false
  /// Whether the specification is a pod's, not a template's.
  var isPod = false
  /// The names of the pod's resource claims.
  var claimNames: Set<String> = []
  var version: KubernetesVersion = .oldest
  /// Whether each of the pod's volumes is an `emptyDir`, by name. It is filled when a `fileKeyRef` first asks.
  var emptyDirs: [String: Bool] = [:]
  var podVolumes: Value = .null
  /// See `PodStrategy.isStatic`.
  var isStatic: Bool = false

  package init(
    hasOwnUsers: Bool = false, isPod: Bool = false, version: KubernetesVersion = .oldest, podVolumes: Value = .null
  ) {
    (self.hasOwnUsers, self.isPod, self.version, self.podVolumes) = (hasOwnUsers, isPod, version, podVolumes)
  }

  private static let restartPolicies = ["Always", "OnFailure", "Never"]
  private static let dnsPolicies = ["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"]

  mutating func validate(template: Value, _ path: FieldPath) {
    // Kubernetes leaves `metadata` out of these paths.
    validate(templateMetadata: template["metadata"], path)
    validate(spec: template["spec"], path.child("spec"), isPod: false)
    validateSystemAnnotations(template, path.child("annotations"))
    validateProfilesMatch(template, path.child("spec"))
    if !template["spec"]["ephemeralContainers"].isEmpty {
      errors.append(
        .forbidden(
          path.child("spec", "ephemeralContainers"),
          "ephemeral containers not allowed in pod template"))
    }
  }

  mutating func validate(spec: Value, _ path: FieldPath, isPod: Bool) {
    graceSeconds = spec["terminationGracePeriodSeconds"].integer ?? 30
    hasOwnUsers = spec["hostUsers"] == false
    self.isPod = isPod
    podVolumes = spec["volumes"]
    let volumes = validateVolumes(spec["volumes"], path.child("volumes"))
    validateClaims(spec["resourceClaims"], path.child("resourceClaims"))
    validateContainers(spec, volumes, path)
    validateDevices(spec, path)
    validatePodResources(spec, path.child("resources"))
    // Where there is none at all, its defaults aren't what is missing.
    if spec.isNull { return }
    supported(
      spec["restartPolicy"], PodValidation.restartPolicies, path.child("restartPolicy"),
      isRequired: true)
    supported(
      spec["dnsPolicy"], PodValidation.dnsPolicies, path.child("dnsPolicy"), isRequired: true)
    validateDNS(spec, path.child("dnsConfig"))
    errors += MetadataValidation.validateLabels(spec["nodeSelector"], path.child("nodeSelector"))
    validateSecurity(spec, path)
    named(spec["serviceAccountName"], path.child("serviceAccountName")) {
      Names.subdomainProblems($0)
    }
    named(spec["nodeName"], path.child("nodeName")) { Names.subdomainProblems($0) }
    named(spec["priorityClassName"], path.child("priorityClassName")) {
      Names.subdomainProblems($0)
    }
    named(spec["runtimeClassName"], path.child("runtimeClassName")) { Names.subdomainProblems($0) }
    named(spec["hostname"], path.child("hostname")) { Names.labelProblems($0) }
    named(spec["subdomain"], path.child("subdomain")) { Names.labelProblems($0) }
    if spec.has("hostnameOverride") { validateHostnameOverride(spec, path.child("hostnameOverride")) }
    if let seconds = spec["activeDeadlineSeconds"].integer,
      seconds < 1 || seconds > Int64(Int32.max)
    {
      errors.append(
        .invalid(
          path.child("activeDeadlineSeconds"), .integer(seconds),
          "must be between 1 and 2147483647, inclusive"))
    }
    validateAffinity(spec["affinity"], path.child("affinity"))
    validate(tolerations: spec["tolerations"], path.child("tolerations"))
    validateSpread(
      spec["topologySpreadConstraints"], path.child("topologySpreadConstraints"))
    for (alias, path) in items(spec["hostAliases"], path.child("hostAliases")) {
      check(alias["ip"], path.child("ip"), rule: TextRule.address)
      for (host, path) in items(alias["hostnames"], path.child("hostnames")) {
        check(host, path, rule: TextRule.subdomain)
      }
    }
    for (gate, path) in items(spec["readinessGates"], path.child("readinessGates")) {
      check(gate["conditionType"], path.child("conditionType"), rule: Names.qualifiedNameProblems)
    }
    validateSystem(spec, path)
    validateGates(spec, path)
  }

  /// Linux's `HOST_NAME_MAX`.
  private static let hostnameBytes: Int = 64

  private mutating func validateHostnameOverride(_ spec: Value, _ path: FieldPath) {
    for field in ["setHostnameAsFQDN", "hostNetwork"] where spec[field] == true {
      errors.append(.forbidden(path, "may not be specified when \(field) is true"))
    }
    limit(spec["hostnameOverride"], toBytes: Self.hostnameBytes, path)
    check(spec["hostnameOverride"], path, rule: TextRule.subdomain)
  }

  /// What a resolver's configuration has room for.
  private enum DNSLimits {
    static let servers = 3
    static let searches = 32
    static let searchCharacters = 2048
  }

  private mutating func validateDNS(_ spec: Value, _ path: FieldPath) {
    let config = spec["dnsConfig"]
    if spec["dnsPolicy"] == "None", config["nameservers"].isEmpty {
      return errors.append(
        config.isNull
          ? .required(path, "must provide `dnsConfig` when `dnsPolicy` is None")
          : .required(path.child("nameservers"), "must provide at least one DNS nameserver when `dnsPolicy` is None"))
    }
    if config.isNull { return }
    let (servers, searches) = (config["nameservers"], config["searches"])
    if servers.elements.count > DNSLimits.servers {
      errors.append(
        .invalid(path.child("nameservers"), servers, "must not have more than \(DNSLimits.servers) nameservers"))
    }
    for (server, path) in items(servers, path.child("nameservers")) { check(server, path, rule: TextRule.address) }
    let place = path.child("searches")
    if searches.elements.count > DNSLimits.searches {
      errors.append(.invalid(place, searches, "must not have more than \(DNSLimits.searches) search paths"))
    }
    if searches.strings.joined(separator: " ").utf8.count > DNSLimits.searchCharacters {
      let rule =
        "must not have more than \(DNSLimits.searchCharacters) characters (including spaces) in the search list"
      errors.append(.invalid(place, searches, rule))
    }
    for (domain, path) in items(searches, place) { check(domain, path, rule: Names.searchDomainProblems) }
    for (option, path) in items(config["options"], path.child("options")) where option["name"].isEmpty {
      errors.append(.required(path, "must not be empty"))
    }
  }

  private mutating func validateGates(_ spec: Value, _ path: FieldPath) {
    let gates = items(spec["schedulingGates"], path.child("schedulingGates"))
    var seen: Set<String> = []
    for (gate, path) in gates {
      check(gate["name"], path, rule: Names.qualifiedNameProblems)
      if !seen.insert(gate["name"].string ?? "").inserted { errors.append(.duplicate(path, gate["name"].asText)) }
    }
    if isPod, !gates.isEmpty, !spec["nodeName"].isEmpty {
      errors.append(
        .forbidden(
          path.child("nodeName"), "cannot be set until all schedulingGates have been cleared"))
    }
  }

  private mutating func validateSecurity(_ spec: Value, _ path: FieldPath) {
    for (field, shown) in [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")]
    where hasOwnUsers && spec[field] == true {
      errors.append(.forbidden(path.child(shown), "when `hostUsers` is false"))
    }
    let security = spec["securityContext"]
    let path = path.child("securityContext")
    for key in ["runAsUser", "runAsGroup", "fsGroup"] {
      identifier(security[key], path.child(key))
    }
    for (index, group) in security["supplementalGroups"].elements.enumerated() {
      identifier(group, path.child("supplementalGroups").index(index))
    }
    if !security.isEmpty {
      for (field, choices) in [
        ("fsGroupChangePolicy", ["Always", "OnRootMismatch"]), ("supplementalGroupsPolicy", ["Merge", "Strict"]),
        ("seLinuxChangePolicy", version.has(.seLinuxMount) ? ["MountOption", "Recursive"] : ["Recursive"]),
      ] where !security[field].isNull { supported(security[field], choices, path.child(field)) }
      validateProfiles(security, path)
    }
    validateSysctls(spec, path.child("sysctls"))
    if spec["shareProcessNamespace"] == true, spec["hostPID"] == true {
      errors.append(
        .invalid(
          path.child("shareProcessNamespace"), true,
          "ShareProcessNamespace and HostPID cannot both be enabled"))
    }
  }

  /// The containers of all three lists, with their paths.
  mutating func containers(of spec: Value, _ path: FieldPath) -> [(item: Value, path: FieldPath)] {
    ["initContainers", "containers", "ephemeralContainers"].flatMap { items(spec[$0], path.child($0)) }
  }

  // MARK: Scheduling

  static let effects = ["NoSchedule", "PreferNoSchedule", "NoExecute"]

  package mutating func validate(tolerations: Value, _ path: FieldPath) {
    for (index, toleration) in tolerations.elements.enumerated() {
      let path = path.index(index)
      let key = toleration["key"].string ?? ""
      if !key.isEmpty {
        named(toleration["key"], path.child("key"), rule: Names.qualifiedNameProblems)
      }
      let kind = toleration["operator"].string ?? ""
      if key.isEmpty, kind != "Exists" {
        errors.append(
          .invalid(
            path.child("operator"), .string(kind),
            "operator must be Exists when `key` is empty, which means \"match all values and all "
              + "keys\""))
      }
      if !toleration["tolerationSeconds"].isNull, toleration["effect"] != "NoExecute" {
        errors.append(
          .invalid(
            path.child("effect"), .string(toleration["effect"].string ?? ""),
            "effect must be 'NoExecute' when `tolerationSeconds` is set"))
      }
      switch kind {
      case "", "Equal":
        errors += Names.labelValueProblems(toleration["value"].string ?? "").prefix(1).map {
          .invalid(path.child("operator"), toleration["value"], $0)
        }
      case "Exists":
        if !toleration["value"].isEmpty {
          errors.append(
            .invalid(
              path.child("operator"), toleration["value"],
              "value must be empty when `operator` is 'Exists'"))
        }
      default:
        errors.append(.notSupported(path.child("operator"), .string(kind), ["Equal", "Exists"]))
      }
      if !toleration["effect"].isEmpty {
        supported(toleration["effect"], PodValidation.effects, path.child("effect"))
      }
    }
  }

  mutating func validateAffinity(_ affinity: Value, _ path: FieldPath) {
    let node = affinity["nodeAffinity"]
    let nodePath = path.child("nodeAffinity")
    let required = "requiredDuringSchedulingIgnoredDuringExecution"
    let preferred = "preferredDuringSchedulingIgnoredDuringExecution"
    if node.has(required) { validate(nodeSelector: node[required], nodePath.child(required)) }
    for (index, item) in node[preferred].elements.enumerated() {
      let path = nodePath.child(preferred).index(index)
      validateWeight(item["weight"], path.child("weight"))
      // A value that no label can have only earns a warning here.
      validateTerm(item["preference"], path.child("preference"), checksValues: false)
    }
    for name in ["podAffinity", "podAntiAffinity"] {
      let path = path.child(name)
      for (index, term) in affinity[name][required].elements.enumerated() {
        validatePodTerm(term, path.child(required).index(index))
      }
      for (index, item) in affinity[name][preferred].elements.enumerated() {
        let path = path.child(preferred).index(index)
        validateWeight(item["weight"], path.child("weight"))
        validatePodTerm(item["podAffinityTerm"], path.child("podAffinityTerm"))
      }
    }
  }

  private mutating func validateWeight(_ weight: Value, _ path: FieldPath) {
    let number = weight.integer ?? 0
    if number < 1 || number > 100 {
      errors.append(.invalid(path, .integer(number), "must be in the range 1-100"))
    }
  }

  private mutating func validatePodTerm(_ term: Value, _ path: FieldPath) {
    errors += SelectorValidation.validate(term["labelSelector"], path.child("labelSelector"))
    errors += SelectorValidation.validate(
      term["namespaceSelector"], path.child("namespaceSelector"))
    for name in term["namespaces"].elements { check(name, path.child("namespace"), rule: TextRule.label) }
    validateLabelKeys(term, path)
    if term["topologyKey"].isEmpty { errors.append(.required(path.child("topologyKey"), "can not be empty")) }
    check(term["topologyKey"], path.child("topologyKey"), rule: Names.qualifiedNameProblems)
  }

  /// Nodes that meet one of several terms.
  mutating func validate(nodeSelector: Value, _ path: FieldPath) {
    let (terms, path) = (nodeSelector["nodeSelectorTerms"].elements, path.child("nodeSelectorTerms"))
    if terms.isEmpty { errors.append(.required(path, "must have at least one node selector term")) }
    for (index, term) in terms.enumerated() { validateTerm(term, path.index(index)) }
  }

  private mutating func validateTerm(_ term: Value, _ path: FieldPath, checksValues: Bool = true) {
    for (index, requirement) in term["matchExpressions"].elements.enumerated() {
      let path = path.child("matchExpressions").index(index)
      validateExpression(requirement, path)
      for (value, path) in items(requirement["values"], path.child("values")) where checksValues {
        check(value, path, rule: Names.labelValueProblems)
      }
    }
    for (index, requirement) in term["matchFields"].elements.enumerated() {
      validateField(requirement, path.child("matchFields").index(index))
    }
  }

  private mutating func validateExpression(_ requirement: Value, _ path: FieldPath) {
    let values = requirement["values"].elements
    switch requirement["operator"].string {
    case "In", "NotIn":
      if values.isEmpty {
        errors.append(
          .required(path.child("values"), "must be specified when `operator` is 'In' or 'NotIn'"))
      }
    case "Exists", "DoesNotExist":
      if !values.isEmpty {
        errors.append(
          .forbidden(
            path.child("values"), "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"))
      }
    case "Gt", "Lt":
      if values.count != 1 {
        errors.append(
          .required(path.child("values"), "must be specified single value when `operator` is 'Lt' or 'Gt'"))
      }
    default:
      errors.append(
        .invalid(path.child("operator"), requirement["operator"].asText, "not a valid selector operator"))
    }
    check(requirement["key"], path.child("key"), rule: Names.qualifiedNameProblems)
  }

  /// The only field that nodes are chosen by is their name, and it is one.
  private mutating func validateField(_ requirement: Value, _ path: FieldPath) {
    let values = requirement["values"].elements
    if !["In", "NotIn"].contains(requirement["operator"].string) {
      errors.append(
        .invalid(path.child("operator"), requirement["operator"].asText, "not a valid selector operator"))
    } else if values.count != 1 {
      errors.append(
        .required(
          path.child("values"),
          "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"))
    }
    guard requirement["key"] == "metadata.name" else {
      errors.append(.invalid(path.child("key"), requirement["key"].asText, "not a valid field selector key"))
      return
    }
    for (index, value) in values.enumerated() {
      errors += Names.subdomainProblems(value.string ?? "").map {
        .invalid(path.child("values").index(index), value, $0)
      }
    }
  }
}
