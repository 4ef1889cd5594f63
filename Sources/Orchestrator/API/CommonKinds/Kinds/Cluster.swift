import KubeAPI
import KubeSchema
import Primitives

// Kinds that describe the cluster itself: namespaces, nodes, identities, leases.

struct NamespaceStrategy: ResourceStrategy {
  let hasStatus = true

  /// Every namespace can be selected by its name.
  func applyDefaults(_ namespace: inout Value) {
    let name = namespace["metadata"]["name"]
    if !name.isEmpty { namespace["metadata"]["labels"]["kubernetes.io/metadata.name"] = name }
  }

  /// The finalizer keeps the namespace until its contents are gone.
  func prepareForCreate(_ namespace: inout Value) {
    namespace["status"] = ["phase": "Active"]
    if !namespace["spec"]["finalizers"].strings.contains("kubernetes") {
      namespace["spec"]["finalizers"].append("kubernetes")
    }
    // A generated name is known only now.
    applyDefaults(&namespace)
  }

  /// The subresource `finalize` alone changes the finalizers.
  func prepareForUpdate(_ namespace: inout Value, from old: Value) {
    namespace["spec"] = old["spec"]
    namespace["status"] = old["status"]
  }

  func prepareForStatusUpdate(_ namespace: inout Value, from old: Value) {
    namespace["spec"] = old["spec"]
    if namespace["status"]["phase"].isEmpty { namespace["status"]["phase"] = "Active" }
  }

  func nameProblems(_ name: String, isPrefix: Bool) -> [String] {
    Names.labelProblems(name, isPrefix: isPrefix)
  }

  func validate(_ namespace: Value) -> [FieldError] {
    var validation = PodValidation()
    for finalizer in namespace["spec"]["finalizers"].elements {
      validation.check(finalizer, FieldPath("spec.finalizers")) {
        Names.qualifiedNameProblems($0)
          + (Names.isQualifiedFinalizer($0)
            ? [] : ["name is neither a standard finalizer name nor is it fully qualified"])
      }
    }
    return validation.errors.all
  }

  func validateStatusUpdate(_ namespace: Value, from old: Value) -> [FieldError] {
    // Of the subresources, only `finalize` changes the spec.
    if namespace["spec"] != old["spec"] { return validate(namespace) }
    let phase = namespace["status"]["phase"]
    let isDeleting = !namespace["metadata"]["deletionTimestamp"].isNull
    if !isDeleting, phase != "Active" {
      return [
        .invalid(
          FieldPath("status").child("phase"), phase,
          "may only be 'Active' if `deletionTimestamp` is empty")
      ]
    }
    if isDeleting, phase != "Terminating" {
      return [
        .invalid(
          FieldPath("status").child("phase"), phase,
          "may only be 'Terminating' if `deletionTimestamp` is not empty")
      ]
    }
    return []
  }
}

struct NodeStrategy: ResourceStrategy {
  /// A node comes with its status: its agent creates it.
  func prepareForCreate(_ node: inout Value) {
    dropDynamicConfiguration(&node, from: .null)
    completeStatus(&node)
  }

  func prepareForUpdate(_ node: inout Value, from old: Value) {
    node["status"] = old["status"]
    dropDynamicConfiguration(&node, from: old)
  }

  /// Kubernetes no longer has dynamic kubelet configuration, and keeps its fields only where they are in use.
  private func dropDynamicConfiguration(_ node: inout Value, from old: Value) {
    if node["spec"].has("configSource"), !old["spec"].has("configSource") { node["spec"].remove("configSource") }
    if node["status"].has("config"), !old["status"].has("config") { node["status"].remove("config") }
  }

  func prepareForStatusUpdate(_ node: inout Value, from old: Value) {
    node["spec"] = old["spec"]
    dropDynamicConfiguration(&node, from: old)
    completeStatus(&node)
  }

  private static let systemInfo: [String] =
    SchemaCatalog.kubernetes.schema(named: "core.v1.NodeSystemInfo")?.type.fields.filter(\.isRequired).map(\.name) ?? []

  private func completeStatus(_ node: inout Value) {
    // Generated clients refuse a whole list in which one node lacks a required field.
    for name in Self.systemInfo where !node["status"]["nodeInfo"].has(name) { node["status"]["nodeInfo"][name] = "" }
    node["status"]["daemonEndpoints"]["kubeletEndpoint"].setDefault("Port", to: 0)
    let capacity = node["status"]["capacity"]
    if !capacity.isEmpty { node["status"].setDefault("allocatable", to: capacity) }
  }

  func validate(_ node: Value) -> [FieldError] {
    // Kubernetes reports taints under `metadata`.
    var errors = FieldErrors()
    errors +=
      validateTaints(node["spec"]["taints"], FieldPath("metadata.taints")) + validateBlocks(node["spec"]["podCIDRs"])
    if let swap: Int64 = node["status"]["nodeInfo"]["swap"]["capacity"].integer, swap <= 0 {
      errors.append(.invalid(FieldPath("metadata.nodeSwapStatus.capacity"), Value(swap), "must be greater than zero"))
    }
    return errors.all + validateStatusUpdate(node, from: .null)
  }

  func validateStatusUpdate(_ node: Value, from old: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    let (status, before, path): (Value, Value, FieldPath) = (node["status"], old["status"], FieldPath("status"))
    for list in ["capacity", "allocatable"] where status[list] != before[list] {
      validation.notNegative(amounts: status[list]) { path.child(list, $0) }
      for member in status[list].members
      where QuotaResources.isWhole(member.key) && member.value.quantity?.isWhole == false {
        validation.errors.append(.invalid(path.child(list, member.key), member.value, "must be an integer"))
      }
    }
    if status["addresses"] != before["addresses"] {
      var seen: Set<[String?]> = []
      for (address, path) in validation.items(status["addresses"], path.child("addresses"))
      where !seen.insert([address["type"].string, address["address"].string]).inserted {
        validation.errors.append(.duplicate(path, address))
      }
    }
    return validation.errors.all + validateFeatures(node, from: old)
  }

  /// Schedulers rely on a sorted list of features.
  private func validateFeatures(_ node: Value, from old: Value) -> [FieldError] {
    let (features, path): (Value, FieldPath) = (
      node["status"]["declaredFeatures"], FieldPath("status.declaredFeatures")
    )
    if features == old["status"]["declaredFeatures"] { return [] }
    var validation: PodValidation = PodValidation()
    validation.distinct(features, path)
    var previous: String = ""
    for (feature, path) in validation.items(features, path) {
      validation.limit(feature, toBytes: Names.subdomainLength, path)
      validation.check(feature, path) { name in
        defer { previous = name }
        if name.first?.isUppercase != true { return ["must start with an upper-case letter"] }
        return name < previous ? ["list must be sorted alphabetically"] : []
      }
    }
    return validation.errors.all
  }

  func validateUpdate(_ node: Value, from old: Value) -> [FieldError] {
    var errors = validate(node)
    let path = FieldPath("spec")
    for key in ["podCIDR", "podCIDRs"] where !old["spec"][key].isEmpty {
      if node["spec"][key] != old["spec"][key] {
        errors.append(
          .forbidden(
            path.child(key), "node updates may not change podCIDR except from \"\" to valid"))
      }
    }
    if node["spec"]["externalID"] != old["spec"]["externalID"] {
      errors.append(.forbidden(path.child("externalID"), "may not be updated"))
    }
    if !old["spec"]["providerID"].isEmpty, node["spec"]["providerID"] != old["spec"]["providerID"] {
      errors.append(
        .forbidden(
          path.child("providerID"),
          "node updates may not change providerID except from \"\" to valid"))
    }
    return errors
  }

  private func validateBlocks(_ blocks: Value) -> [FieldError] {
    var validation = PodValidation()
    let path = FieldPath("spec.podCIDRs")
    for (block, path) in validation.items(blocks, path) { validation.check(block, path, rule: TextRule.addressBlock) }
    let families = blocks.strings.compactMap { CIDR($0)?.isV6 }
    if Set(families).count < families.count {
      validation.errors.append(.invalid(path, blocks, "may specify no more than one CIDR for each IP family"))
    }
    return validation.errors.all
  }

  private func validateTaints(_ taints: Value, _ path: FieldPath) -> [FieldError] {
    var validation = PodValidation()
    var seen: Set<String> = []
    for (index, taint) in taints.elements.enumerated() {
      let path = path.index(index)
      validation.errors += Names.qualifiedNameProblems(taint["key"].string ?? "").map {
        .invalid(path.child("key"), .string(taint["key"].string ?? ""), $0)
      }
      validation.errors += Names.labelValueProblems(taint["value"].string ?? "").map {
        .invalid(path.child("value"), taint["value"], $0)
      }
      validation.supported(
        taint["effect"], PodValidation.effects, path.child("effect"),
        isRequired: true)
      let identity = "\(taint["key"].string ?? "")\n\(taint["effect"].string ?? "")"
      if !seen.insert(identity).inserted {
        validation.errors.append(
          FieldError(
            type: .duplicate, field: path.description, shown: taint.jsonString,
            detail: "taints must be unique by key and effect pair"))
      }
    }
    return validation.errors.all
  }
}

struct ServiceAccountStrategy: ResourceStrategy {
  let answersDeletedObject = true

  /// An account can only list Secrets of its own namespace, so a reference keeps nothing but the name.
  func prepareForCreate(_ account: inout Value) {
    for (index, secret) in account["secrets"].elements.enumerated() {
      account["secrets"][index] = secret.has("name") ? ["name": secret["name"]] : [:]
    }
  }

  func prepareForUpdate(_ account: inout Value, from old: Value) { prepareForCreate(&account) }
}

struct LeaseStrategy: ResourceStrategy {
  let allowsCreateOnUpdate = true
  let allowsUnconditionalUpdate = false

  func validate(_ lease: Value) -> [FieldError] {
    var errors: [FieldError] = []
    let path = FieldPath("spec")
    if let seconds = lease["spec"]["leaseDurationSeconds"].integer, seconds <= 0 {
      errors.append(
        .invalid(path.child("leaseDurationSeconds"), .integer(seconds), "must be greater than 0"))
    }
    if let transitions = lease["spec"]["leaseTransitions"].integer, transitions < 0 {
      errors.append(
        .invalid(
          path.child("leaseTransitions"), .integer(transitions),
          "must be greater than or equal to 0"))
    }
    return errors
  }
}

struct PriorityClassStrategy: ResourceStrategy {
  let hasGeneration = true

  /// The highest value that isn't the system's.
  private static let highest: Int64 = 1_000_000_000
  private static let system: [String: Int64] = [
    "system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000,
  ]

  func validate(_ object: Value) -> [FieldError] {
    let name = object["metadata"]["name"].string ?? ""
    let value = object["value"].integer ?? 0
    if name.hasPrefix("system-"), Self.system[name] != value || object["globalDefault"] == true {
      return [
        .forbidden(
          FieldPath("metadata").child("name"),
          "priority class names with 'system-' prefix are reserved for system use only. error: "
            + "\(name) is not a known system priority class")
      ]
    }
    if !name.hasPrefix("system-"), value > PriorityClassStrategy.highest {
      return [
        .forbidden(
          FieldPath("value"),
          "maximum allowed value of a user defined priority is \(PriorityClassStrategy.highest)")
      ]
    }
    var validation = PodValidation()
    validation.supported(
      object["preemptionPolicy"], ["PreemptLowerPriority", "Never"], FieldPath("preemptionPolicy"))
    return validation.errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    var errors: [FieldError] = []
    if object["value"].integer ?? 0 != old["value"].integer ?? 0 {
      errors.append(.forbidden(FieldPath("value"), "may not be changed in an update."))
    }
    if object["preemptionPolicy"] != old["preemptionPolicy"] {
      errors.append(
        .invalid(FieldPath("preemptionPolicy"), object["preemptionPolicy"], "field is immutable"))
    }
    return errors
  }
}
