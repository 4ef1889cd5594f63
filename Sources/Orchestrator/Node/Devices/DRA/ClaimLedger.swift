import KubeAPI

/// The ResourceClaims that drivers may have prepared on this node, and the pods that use each. Pure.
struct ClaimLedger: Sendable, Equatable {
  /// What a driver has answered about one device.
  struct Device: Sendable, Equatable {
    let id: DeviceID
    /// Empty if it serves all requests of the claim.
    let requests: [String]
    let cdiDevices: [String]
  }

  struct Claim: Sendable, Equatable {
    let uid: String
    let namespace: String
    let name: String
    /// The allocation's results, reduced to the fields that identify each device and say whether it is shared.
    let results: [Value]
    /// The uids of the pods that use the claim; never empty in the ledger.
    var pods: Set<String> = []
    /// By driver. An entry is missing until the driver has answered.
    var devices: [String: [Device]] = [:]
    /// The drivers that have prepared the claim since this agent started. Not stored, because a reboot undoes the
    /// preparation.
    var confirmed: Set<String> = []

    var drivers: [String] { Set(results.map { DeviceID($0).driver }).sorted() }

    fileprivate var exclusiveDevices: [DeviceID] {
      results.filter { $0["adminAccess"] != true && !$0.has("shareID") }.map { DeviceID($0) }
    }
  }

  /// The devices that a container gets from one entry of `resources.claims`, or from one extended resource request.
  struct Use {
    /// As in `allocatedResourcesStatus`.
    let name: String
    let claim: String
    let devices: [Device]
  }

  private static let version: Int64 = 1

  /// By uid.
  var claims: [String: Claim] = [:]

  func claims(ofPod uid: String) -> [Claim] {
    claims.values.filter { $0.pods.contains(uid) }.sorted { $0.uid < $1.uid }
  }

  /// Adds a pod to all of its claims, or to none.
  ///
  /// After a forced deletion the control plane hands out devices that are still prepared, or even in use, here.
  mutating func add(pod: String, to wanted: [Claim]) throws {
    for claim in wanted {
      for old in claims.values where old.uid != claim.uid || old.results != claim.results {
        if (old.namespace, old.name) == (claim.namespace, claim.name) {
          let difference: String = old.uid == claim.uid ? "devices" : "UID \(old.uid)"
          throw DeviceError(
            "old ResourceClaim with same name \(old.name) and different \(difference) still exists "
              + "(previous pod force-deleted?!)")
        }
        if let device: DeviceID = claim.exclusiveDevices.first(where: old.exclusiveDevices.contains) {
          throw DeviceError("device \(device) is still prepared for the ResourceClaim with UID \(old.uid)")
        }
      }
    }
    for claim in wanted { claims[claim.uid, default: claim].pods.insert(pod) }
  }

  mutating func remove(pod: String, from uid: String) {
    claims[uid]?.pods.remove(pod)
    if claims[uid]?.pods.isEmpty == true { claims[uid] = nil }
  }

  /// Whether the drivers have answered for all of the pod's claims.
  func isPrepared(_ pod: PodView) -> Bool {
    let prepared: [String] = claims(ofPod: pod.uid).filter { $0.devices.count == $0.drivers.count }.map(\.name)
    return pod.resourceClaimNames.allSatisfy(prepared.contains)
  }

  func uses(of container: Value, in pod: PodView) -> [Use] {
    let own: [Claim] = claims(ofPod: pod.uid)
    func use(_ name: String, of claimName: String?, request: String) -> Use? {
      guard let claim: Claim = own.first(where: { $0.name == claimName }) else { return nil }
      let devices: [Device] = claim.drivers.flatMap { claim.devices[$0] ?? [] }.filter { device in
        // An alternative is named `request/subrequest`.
        request.isEmpty || device.requests.isEmpty || device.requests.contains { ($0 + "/").hasPrefix(request + "/") }
      }
      return Use(name: name, claim: claim.name, devices: devices)
    }
    let named: [Use] = container["resources"]["claims"].elements.compactMap { entry in
      let (name, request): (String, String) = (entry["name"].string ?? "", entry["request"].string ?? "")
      let claim: String? = pod.resourceClaims.first { $0.name == name }?.claimName
      return use(request.isEmpty ? "claim:\(name)" : "claim:\(name)/\(request)", of: claim, request: request)
    }
    let extended: [Use] = pod.requestMappings.filter { $0["containerName"] == container["name"] }.compactMap {
      use($0["resourceName"].string ?? "", of: pod.extendedResourceClaimName, request: $0["requestName"].string ?? "")
    }
    return named + extended
  }
}

extension ClaimLedger.Claim {
  /// - Throws: unless the pod may use the claim.
  init(_ claim: ResourceClaimView, for pod: PodView) throws {
    let isNamed: Bool = pod.resourceClaims.contains { $0.templateName == nil && $0.claimName == claim.name }
    guard isNamed || claim.controllerUID == pod.uid else {
      throw DeviceError("ResourceClaim \(claim.key) was not created for pod \(pod.key) (pod is not owner)")
    }
    guard claim.isReserved(for: pod) else {
      throw DeviceError(
        "pod \(pod.name) (\(pod.uid)) is not allowed to use ResourceClaim \(claim.name) (\(claim.uid)): "
          + (claim.isAllocated ? "it is not reserved for the pod" : "it is not allocated"))
    }
    let results: [Value] = claim.results.map { result in
      ["request", "driver", "pool", "device", "adminAccess", "shareID"].reduce(into: [:]) { $0[$1] = result[$1] }
    }
    self.init(uid: claim.uid, namespace: claim.namespace, name: claim.name, results: results)
  }
}

extension ClaimLedger {
  var checkpoint: Value {
    let entries: [Value] = claims.values.sorted { $0.uid < $1.uid }.map { claim in
      var prepared: Value = [:]
      for (driver, devices) in claim.devices {
        prepared[driver] = .array(devices.map(Self.entry))
      }
      return [
        "uid": Value(claim.uid), "namespace": Value(claim.namespace), "name": Value(claim.name),
        "results": .array(claim.results), "pods": Value(claim.pods.sorted()), "prepared": prepared,
      ]
    }
    return ["version": Value(Self.version), "claims": .array(entries)]
  }

  private static func entry(_ device: Device) -> Value {
    [
      "driver": Value(device.id.driver), "pool": Value(device.id.pool), "device": Value(device.id.device),
      "requests": Value(device.requests), "cdiDevices": Value(device.cdiDevices),
    ]
  }

  init(checkpoint: Value) throws {
    guard checkpoint["version"].integer == Self.version else {
      throw DeviceError("its version is \(checkpoint["version"]), and this release reads \(Self.version)")
    }
    for entry in checkpoint["claims"].elements {
      var claim: Claim = Claim(
        uid: entry["uid"].string ?? "", namespace: entry["namespace"].string ?? "", name: entry["name"].string ?? "",
        results: entry["results"].elements, pods: Set(entry["pods"].strings))
      for driver in entry["prepared"].members {
        claim.devices[driver.key] = driver.value.elements.map {
          Device(id: DeviceID($0), requests: $0["requests"].strings, cdiDevices: $0["cdiDevices"].strings)
        }
      }
      claims[claim.uid] = claim
    }
  }
}

extension PodView {
  fileprivate var requestMappings: [Value] {
    object["status"]["extendedResourceClaimStatus"]["requestMappings"].elements
  }

  /// Whether a DRA driver serves this extended resource of the pod, so that the node's own count doesn't apply.
  public func getsByClaim(_ resource: String) -> Bool {
    requestMappings.contains { $0["resourceName"].string == resource }
  }
}
