import KubeAPI
import KubeCEL

/// Why a pod gets no devices.
struct AllocationFailure: Error, Equatable {
  /// Why one alternative of a request can't be met even alone.
  struct Shortage: Hashable {
    /// The claim's index among the claims that are allocated together.
    let claim: Int
    var claimName: String
    let request, cause: String
  }

  let reason: String
  /// The fault is in the claim or its class, so the pod must not go to another node either.
  var isFatal: Bool = false
  /// The shortages that `reason` was built from, if it names a claim and isn't fatal.
  var shortages: [Shortage] = []

  static func fatal(_ reason: String) -> AllocationFailure { AllocationFailure(reason: reason, isFatal: true) }
  /// A failure with Kubernetes' message, followed by the cause.
  static func unmet(_ cause: String) -> AllocationFailure {
    AllocationFailure(reason: "cannot allocate all claims (\(cause))")
  }

  static func unmet(_ shortages: [Shortage]) -> AllocationFailure {
    var failure: AllocationFailure = unmet(
      shortages.map { "request \($0.request) of \($0.claimName): \($0.cause)" }.joined(separator: "; "))
    failure.shortages = shortages
    return failure
  }

  /// The same shortages for another pod, whose claims differ only in their names.
  func naming(_ claims: [ResourceClaimView]) -> AllocationFailure {
    var named: [Shortage] = shortages
    for index in named.indices { named[index].claimName = claims[named[index].claim].name }
    return .unmet(named)
  }
}

/// One way to meet a request of a claim: its `exactly`, or one of its `firstAvailable`.
final class DeviceRequest: Sendable {
  let claim: ResourceClaimView
  /// `gpu`, or `gpu/large` for a subrequest.
  let name: String
  let object: Value
  let deviceClass: DeviceClassView
  /// The number of devices to allocate; nil for all matching devices.
  let count: Int?
  let hasAdminAccess: Bool
  /// The selectors, with the DeviceClass's first. `origin` identifies a selector in error messages.
  let selectors: [(selector: DeviceSelector, origin: String)]
  /// The claim's constraints that apply, with their places in its list.
  let constraints: [(index: Int, attribute: String, isDistinct: Bool)]

  /// - Parameter compiled: a cache of compiled selectors, by CEL expression.
  init(
    _ object: Value, named name: String, of claim: ResourceClaimView, classes: [String: DeviceClassView],
    compiled: inout [String: DeviceSelector]
  ) throws(AllocationFailure) {
    let className: String = object["deviceClassName"].string ?? ""
    guard let deviceClass: DeviceClassView = classes[className] else {
      throw .fatal("request \(name): device class \(className) does not exist")
    }
    guard object["capacity"]["requests"].isEmpty else {
      throw .fatal("claim \(claim.key), request \(name): consumable capacity is not supported")
    }
    var selectors: [(selector: DeviceSelector, origin: String)] = []
    for (owner, holder) in [("class \(className)", deviceClass.object["spec"]), ("claim \(claim.key)", object)] {
      for (index, entry) in holder["selectors"].elements.enumerated() {
        let (source, origin): (String, String) = (
          entry["cel"]["expression"].string ?? "", "\(owner): selector #\(index)"
        )
        do {
          let selector: DeviceSelector = try compiled[source] ?? DeviceSelector(source)
          compiled[source] = selector
          selectors.append((selector, origin))
        } catch { throw .fatal("\(origin): CEL compile error: \(error)") }
      }
    }
    (self.claim, self.name, self.object, self.deviceClass, self.selectors) = (
      claim, name, object, deviceClass, selectors
    )
    count = object["allocationMode"] == "All" ? nil : max(object["count"].int ?? 1, 1)
    hasAdminAccess = object["adminAccess"] == true
    constraints = claim.object["spec"]["devices"]["constraints"].elements.enumerated().compactMap { index, entry in
      let distinct: String? = entry["distinctAttribute"].string
      return Self.applies(entry, to: name)
        ? (index, distinct ?? entry["matchAttribute"].string ?? "", distinct != nil) : nil
    }
  }

  /// Whether a constraint or a configuration is for all requests, for this one, or for its parent.
  static func applies(_ entry: Value, to name: String) -> Bool {
    entry["requests"].isEmpty || entry["requests"].strings.contains { name == $0 || name.hasPrefix($0 + "/") }
  }
}

extension ResourceClaimView {
  /// The claim with the `status.allocation` for the devices that were chosen for a node.
  func allocating(_ picks: [DeviceSearch.Pick], on node: String) -> ResourceClaimView {
    var allocation: Value = ["devices": [:]]
    var requests: [DeviceRequest] = []
    for pick in picks {
      let (id, request): (DeviceID, DeviceRequest) = (pick.device.id, pick.request)
      var result: Value = [
        "request": Value(request.name), "driver": Value(id.driver), "pool": Value(id.pool), "device": Value(id.device),
      ]
      for field in ["adminAccess", "tolerations"] { result[field] = request.object[field] }
      allocation["devices"]["results"].append(result)
      if requests.last !== request { requests.append(request) }
    }
    // The class's configuration comes before the claim's, because drivers let later entries override earlier ones.
    for request in requests {
      let users: [String] = requests.filter { $0.deviceClass.name == request.deviceClass.name }.map(\.name)
      for var entry in request.deviceClass.object["spec"]["config"].elements where users.first == request.name {
        entry["source"] = "FromClass"
        if users.count < requests.count { entry["requests"] = Value(users) }
        allocation["devices"]["config"].append(entry)
      }
    }
    for var entry in object["spec"]["devices"]["config"].elements
    where requests.isEmpty || requests.contains(where: { DeviceRequest.applies(entry, to: $0.name) }) {
      entry["source"] = "FromClaim"
      allocation["devices"]["config"].append(entry)
    }
    let term: Value = Self.nodeTerm(for: picks.map(\.device), on: node)
    if !term.isNull { allocation["nodeSelector"] = ["nodeSelectorTerms": [term]] }
    var allocated: Value = object
    allocated["status"]["allocation"] = allocation
    return ResourceClaimView(allocated)
  }

  /// Selects the nodes that reach all of the devices; null for all nodes. A slice's selector has exactly one term.
  private static func nodeTerm(for devices: [Device], on node: String) -> Value {
    if devices.contains(where: { $0.location["nodeName"].string == node || $0.object["bindsToNode"] == true }) {
      return ["matchFields": [["key": "metadata.name", "operator": "In", "values": [Value(node)]]]]
    }
    var term: Value = .null
    for list in devices.flatMap({ $0.location["nodeSelector"]["nodeSelectorTerms"].elements }).flatMap(\.members) {
      for requirement in list.value.elements where !term[list.key].elements.contains(requirement) {
        term[list.key].append(requirement)
      }
    }
    return term
  }
}
