import KubeAPI

extension PodValidation {
  private static let standardResources: Set<String> = [
    "cpu", "memory", "ephemeral-storage", "storage", "pods", "services",
  ]
  private static let containerResources: Set<String> = ["cpu", "memory", "ephemeral-storage"]

  package mutating func validateResources(_ resources: Value, _ path: FieldPath) {
    let limits = resources["limits"]
    let limitsPath = path.child("limits")
    for item in limits.members { validateAmount(item, limitsPath) }
    let requestsPath = path.child("requests")
    for item in resources["requests"].members {
      validateAmount(item, requestsPath)
      guard let request = item.value.quantity, let limit = limits[item.key].quantity else {
        if !PodValidation.isOvercommittable(item.key), limits[item.key].isNull {
          errors.append(
            .required(limitsPath, "Limit must be set for non overcommitable resources"))
        }
        continue
      }
      let isFixed = !PodValidation.isOvercommittable(item.key)
      if isFixed, request != limit {
        errors.append(
          .invalid(
            requestsPath, .string(request.description),
            "must be equal to \(item.key) limit of \(limit)"))
      } else if request > limit {
        errors.append(
          .invalid(
            requestsPath, .string(request.description),
            "must be less than or equal to \(item.key) limit of \(limit)"))
      }
    }
    let names = (limits.members + resources["requests"].members).map(\.key)
    if names.contains(where: { $0.hasPrefix("hugepages-") }), !names.contains("cpu"), !names.contains("memory") {
      errors.append(.forbidden(path, "HugePages require cpu or memory"))
    }
    validateClaimUses(resources["claims"], path.child("claims"))
  }

  /// What a pod asks for as a whole. Source: Kubernetes, "Assign Pod-level CPU and memory resources".
  mutating func validatePodResources(_ spec: Value, _ path: FieldPath) {
    var whole = spec["resources"]
    if whole.isEmpty { return }
    if whole.remove("claims") != nil {
      errors.append(.forbidden(path.child("claims"), "claims may not be set for Resources at pod-level"))
    }
    for part in ["limits", "requests"] {
      for member in whole[part].members where !PodView.isPodLevel(member.key) {
        supported(.string(member.key), ["cpu", "hugepages-", "memory"], path.child(part).key(member.key))
      }
    }
    validateResources(whole, path)
    for (name, sum) in PodView(["spec": spec]).containerRequests.amounts {
      guard let request = whole["requests"][name].quantity, request < sum else { continue }
      errors.append(
        .invalid(
          path.child("requests").key(name), Value(request),
          "must be greater than or equal to aggregate container requests of \(sum)"))
    }
    for (container, path) in items(spec["containers"], path.child("containers")) {
      for (name, own) in ResourceAmounts(container["resources"]["limits"]).amounts {
        guard let limit = whole["limits"][name].quantity, own > limit else { continue }
        errors.append(
          .invalid(path.key(name).child("limits"), Value(own), "must be less than or equal to pod limits of \(limit)"))
      }
    }
  }

  // MARK: Devices

  /// A pod's `resourceClaims`.
  mutating func validateClaims(_ claims: Value, _ path: FieldPath) {
    claimNames = []
    for (claim, path) in items(claims, path, key: "name") {
      required(claim["name"], path.child("name"), rule: TextRule.label)
      if let name = claim["name"].string, !name.isEmpty { claimNames.insert(name) }
      let sources = ["resourceClaimName", "resourceClaimTemplateName"].filter(claim.has)
      for source in sources { check(claim[source], path.child(source), rule: TextRule.subdomain) }
      if sources.isEmpty {
        errors.append(.invalid(path, claim, "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"))
      } else if sources.count > 1 {
        errors.append(
          .invalid(path, claim, "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"))
      }
    }
  }

  /// The claims of the pod that a container uses, whole or by request.
  private mutating func validateClaimUses(_ uses: Value, _ path: FieldPath) {
    var seen: Set<String> = []
    for (use, path) in items(uses, path) {
      guard let name = use["name"].string, !name.isEmpty else {
        errors.append(.required(path))
        continue
      }
      named(use["request"], path.child("request"), rule: TextRule.label)
      let key = use["request"].isEmpty ? name : "\(name)/\(use["request"].string ?? "")"
      if !seen.insert(key).inserted { errors.append(.duplicate(path, .string(key))) }
      if claimNames.contains(name) { continue }
      let known =
        claimNames.isEmpty
        ? " which is empty" : ": " + claimNames.sorted().prefix(DeviceLimits.entries).joined(separator: ", ")
      errors.append(
        FieldError(
          type: .notFound, field: path.description, shown: quoted(name),
          detail: "must be one of the names in pod.spec.resourceClaims" + known))
    }
  }

  // MARK: Amounts

  private mutating func validateAmount(_ item: Value.Object.Member, _ path: FieldPath) {
    let path = path.key(item.key)
    errors += PodValidation.resourceNameProblems(item.key).map {
      .invalid(path, .string(item.key), $0)
    }
    if let amount = item.value.quantity, amount.isNegative {
      errors.append(
        .invalid(path, .string(amount.description), "must be greater than or equal to 0"))
    }
    guard !PodValidation.isOvercommittable(item.key), let amount = item.value.quantity else { return }
    if item.key.hasPrefix("hugepages-") {
      let page = Value.string(String(item.key.dropFirst("hugepages-".count))).quantity?.value ?? 0
      if page <= 0 || amount.value % page != 0 {
        errors.append(.invalid(path, Value(amount), "\(amount) is not positive integer multiple of \(item.key)"))
      }
    } else if !amount.isWhole {
      errors.append(.invalid(path, Value(amount), "must be an integer"))
    }
  }

  /// Devices and huge pages can't be promised twice.
  private static func isOvercommittable(_ name: String) -> Bool {
    if name.hasPrefix("hugepages-") { return false }
    guard let slash = name.firstIndex(of: "/") else { return true }
    return name[..<slash].hasSuffix("kubernetes.io")
  }

  /// What a container's resource may not be called.
  package static func resourceNameProblems(_ name: String) -> [String] {
    var problems = Names.qualifiedNameProblems(name)
    if !problems.isEmpty { return problems }
    if !name.contains("/"), !name.hasPrefix("hugepages-") {
      if !standardResources.contains(name) {
        problems.append("must be a standard resource type or fully qualified")
      }
      if !containerResources.contains(name) {
        problems.append("must be a standard resource for containers")
      }
    } else if name.hasPrefix("requests."), !name.contains("kubernetes.io/") {
      // A quota would take the name for the requests of another resource.
      problems.append("doesn't follow extended resource name standard")
    }
    return problems
  }
}
