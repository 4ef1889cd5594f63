import KubeAPI
import KubeSchema
import Primitives

// Endpoints of services, and disruption budgets.

struct EndpointsStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true

  func validate(_ endpoints: Value) -> [FieldError] {
    var validation = PodValidation()
    for (index, subset) in endpoints["subsets"].elements.enumerated() {
      let path = FieldPath("subsets").index(index)
      if subset["addresses"].isEmpty, subset["notReadyAddresses"].isEmpty {
        validation.errors.append(.required(path, "must specify `addresses` or `notReadyAddresses`"))
      }
      for list in ["addresses", "notReadyAddresses"] {
        for (index, address) in subset[list].elements.enumerated() {
          let path = path.child(list).index(index)
          validation.check(address["ip"], path.child("ip"), rule: TextRule.targetAddress)
          validation.named(address["hostname"], path.child("hostname"), rule: TextRule.label)
          validation.optional(address["nodeName"], path.child("nodeName"), rule: TextRule.subdomain)
        }
      }
      let ports = subset["ports"].elements
      for (index, port) in ports.enumerated() {
        let path = path.child("ports").index(index)
        if ports.count > 1, port["name"].isEmpty { validation.errors.append(.required(path.child("name"))) }
        validation.port(port["port"], path.child("port"))
        validation.validate(endpointPort: port, path)
      }
    }
    return validation.errors.all
  }
}

extension PodValidation {
  /// The zones, and the nodes, that one endpoint is meant for.
  private static let hintLimit = 8

  /// Where an endpoint of a slice is, and whom it should serve.
  fileprivate mutating func validate(placeOfEndpoint endpoint: Value, _ path: FieldPath) {
    optional(endpoint["hostname"], path.child("hostname"), rule: TextRule.label)
    optional(endpoint["nodeName"], path.child("nodeName"), rule: TextRule.subdomain)
    for list in endpoint["hints"].members {
      for (hint, path) in items(list.value, path.child("hints", list.key), limit: Self.hintLimit, key: "name") {
        check(hint["name"], path.child("name")) {
          list.key == "forNodes" ? TextRule.subdomain($0) : Names.labelValueProblems($0)
        }
      }
    }
  }

  /// What the ports of Endpoints and of EndpointSlices have in common.
  fileprivate mutating func validate(endpointPort port: Value, _ path: FieldPath) {
    named(port["name"], path.child("name")) { Names.labelProblems($0) }
    supported(port["protocol"], ["SCTP", "TCP", "UDP"], path.child("protocol"), isRequired: true)
    optional(port["appProtocol"], path.child("appProtocol")) { Names.qualifiedNameProblems($0) }
  }
}

struct EndpointSliceStrategy: ResourceStrategy {
  let hasGeneration = true

  /// Endpoints and ports in one slice, and addresses of one endpoint.
  private static let endpointLimit = 1000
  private static let portLimit = 100
  private static let addressLimit = 100

  func changesGeneration(_ object: Value, from old: Value) -> Bool {
    object["endpoints"] != old["endpoints"] || object["ports"] != old["ports"]
      || object["metadata"]["labels"] != old["metadata"]["labels"]
  }

  func validate(_ slice: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.supported(
      slice["addressType"], ["FQDN", "IPv4", "IPv6"], FieldPath("addressType"), isRequired: true)
    let endpoints = slice["endpoints"].elements
    if endpoints.count > EndpointSliceStrategy.endpointLimit {
      validation.errors.append(
        .tooMany(
          FieldPath("endpoints"), count: endpoints.count,
          limit: EndpointSliceStrategy.endpointLimit))
    }
    for (index, endpoint) in endpoints.enumerated() {
      validation.validate(placeOfEndpoint: endpoint, FieldPath("endpoints").index(index))
      let path = FieldPath("endpoints").index(index).child("addresses")
      let addresses = endpoint["addresses"].elements
      if addresses.isEmpty {
        validation.errors.append(.required(path, "must contain at least 1 address"))
      } else if addresses.count > EndpointSliceStrategy.addressLimit {
        validation.errors.append(
          .tooMany(path, count: addresses.count, limit: EndpointSliceStrategy.addressLimit))
      }
      for (index, address) in addresses.enumerated() {
        let text = address.string ?? ""
        if slice["addressType"] != "FQDN", !IPAddress.isValid(text) {
          validation.check(address, path.index(index), rule: TextRule.address)
          continue
        }
        let isGood =
          switch slice["addressType"].string {
          case "IPv4": IPAddress.isV4(text)
          case "IPv6": IPAddress.plainNumber(text)?.isV6 == true
          default: TextRule.isDomainName(text)
          }
        if !isGood {
          validation.errors.append(
            .invalid(
              path.index(index), address,
              "must be a valid \(slice["addressType"].string ?? "") address"))
        }
        if slice["addressType"] != "FQDN" {
          validation.errors += IPAddress.targetProblems(text).map { .invalid(path.index(index), address, $0) }
        }
      }
    }
    validatePorts(slice["ports"].elements, &validation)
    return validation.errors.all
  }

  private func validatePorts(_ ports: [Value], _ validation: inout PodValidation) {
    let path = FieldPath("ports")
    guard ports.count <= EndpointSliceStrategy.portLimit else {
      return validation.errors.append(
        .tooMany(path, count: ports.count, limit: EndpointSliceStrategy.portLimit))
    }
    var names: Set<String> = []
    for (index, port) in ports.enumerated() {
      validation.validate(endpointPort: port, path.index(index))
      if !names.insert(port["name"].string ?? "").inserted {
        validation.errors.append(.duplicate(path.index(index).child("name"), port["name"]))
      }
    }
  }

  func validateUpdate(_ slice: Value, from old: Value) -> [FieldError] {
    var errors = validate(slice)
    if slice["addressType"] != old["addressType"] {
      errors.append(
        .invalid(FieldPath("addressType"), slice["addressType"], "field is immutable"))
    }
    return errors
  }
}

struct PodDisruptionBudgetStrategy: ResourceStrategy {
  let allowsUnconditionalUpdate: Bool = false
  let hasGeneration = true
  let hasStatus = true

  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.pathSegmentProblems(name) }

  func validateStatusUpdate(_ budget: Value, from old: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    validation.validate(conditions: budget["status"]["conditions"], FieldPath("status.conditions"))
    let counts: [String] = ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"]
    return validation.errors.all + StatusCounts.validate(budget["status"], counts)
  }

  func validate(_ budget: Value) -> [FieldError] {
    let spec = budget["spec"]
    var errors: [FieldError] = []
    if !spec["minAvailable"].isNull, !spec["maxUnavailable"].isNull {
      errors.append(
        .invalid(
          FieldPath("spec"), spec, "minAvailable and maxUnavailable cannot be both set"))
    }
    for key in ["minAvailable", "maxUnavailable"] {
      let path = FieldPath("spec").child(key)
      errors += Workload.amountProblems(spec[key], path)
      if Workload.isAboveAll(spec[key]) {
        errors.append(.invalid(path, spec[key], "must not be greater than 100%"))
      }
    }
    let policies = ["AlwaysAllow", "IfHealthyBudget"]
    if let policy = spec["unhealthyPodEvictionPolicy"].string, !policies.contains(policy) {
      errors.append(
        .notSupported(
          FieldPath("spec").child("unhealthyPodEvictionPolicy"), .string(policy), policies))
    }
    return errors
      + SelectorValidation.validate(spec["selector"], FieldPath("spec").child("selector"))
  }
}
