// Reads of the objects of dynamic resource allocation (DRA). Source: the API reference of resource.k8s.io/v1.

/// Names one device in the whole cluster.
public struct DeviceID: Sendable, Hashable, CustomStringConvertible {
  public let driver: String
  public let pool: String
  public let device: String

  public init(driver: String, pool: String, device: String) {
    self.driver = driver
    self.pool = pool
    self.device = device
  }

  /// Reads an allocation result, or an entry of a claim's `status.devices`.
  public init(_ result: Value) {
    self.init(
      driver: result["driver"].string ?? "", pool: result["pool"].string ?? "", device: result["device"].string ?? "")
  }

  public var description: String { "\(driver)/\(pool)/\(device)" }
}

public struct ResourceClaimView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// The scheduler adds it before it allocates; the claim controller removes it after it has deallocated.
  public static let finalizer: String = "resource.kubernetes.io/delete-protection"
  /// The annotation of a claim made from a template; its value is the name in the pod's `spec.resourceClaims`.
  public static let podClaimNameKey: String = "resource.kubernetes.io/pod-claim-name"
  /// The annotation, with the value `true`, of the claim that the scheduler makes for a pod's extended resources.
  public static let extendedResourceKey: String = "resource.kubernetes.io/extended-resource-claim"

  public var requests: [Value] { object["spec"]["devices"]["requests"].elements }
  public var allocation: Value { object["status"]["allocation"] }
  public var isAllocated: Bool { !allocation.isNull }
  /// One entry for each allocated device.
  public var results: [Value] { allocation["devices"]["results"].elements }
  /// The devices that no other claim may get. Admin access takes a device from nobody.
  public var heldDevices: [DeviceID] { results.filter { $0["adminAccess"] != true }.map { DeviceID($0) } }
  public var reservedFor: [Value] { object["status"]["reservedFor"].elements }
  public var isForExtendedResources: Bool { annotations[Self.extendedResourceKey] == "true" }

  public func isReserved(for pod: PodView) -> Bool { reservedFor.contains { $0["uid"].string == pod.uid } }

  /// The entry of `reservedFor` for a pod.
  public static func reservation(for pod: PodView) -> Value {
    ["resource": "pods", "name": Value(pod.name), "uid": Value(pod.uid)]
  }
}

public struct ResourceSliceView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var driver: String { object["spec"]["driver"].string ?? "" }
  public var pool: String { object["spec"]["pool"]["name"].string ?? "" }
  /// Only the slices of a pool's highest generation count.
  public var poolGeneration: Int64 { object["spec"]["pool"]["generation"].integer ?? 0 }
  /// Empty if the devices are not local to one node.
  public var nodeName: String { object["spec"]["nodeName"].string ?? "" }
  public var devices: [Value] { object["spec"]["devices"].elements }

  public func id(of device: Value) -> DeviceID {
    DeviceID(driver: driver, pool: pool, device: device["name"].string ?? "")
  }
}

/// A taint that an administrator puts on devices, besides those that their driver publishes.
public struct DeviceTaintRuleView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var taint: Value { object["spec"]["taint"] }
  public var selector: Value { object["spec"]["deviceSelector"] }

  /// An empty selector selects every device, and an absent one selects none.
  public func selects(_ id: DeviceID) -> Bool {
    let selector: Value = selector
    return !selector.isNull && selector["device"].string ?? id.device == id.device
      && selector["pool"].string ?? id.pool == id.pool && selector["driver"].string ?? id.driver == id.driver
  }
}

public struct DeviceClassView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// This prefix plus a DeviceClass's name is the implicit extended resource that every class has.
  public static let resourcePrefix: String = "deviceclass.resource.kubernetes.io/"

  /// The class that serves an extended resource. Of several the newest wins, then the first by name.
  public static func serving(_ resource: String, among classes: some Sequence<DeviceClassView>) -> DeviceClassView? {
    classes.filter {
      $0.object["spec"]["extendedResourceName"].string == resource || resourcePrefix + $0.name == resource
    }
    .min { ($1.creationText, $0.name) < ($0.creationText, $1.name) }
  }

  private var creationText: String { object["metadata"]["creationTimestamp"].string ?? "" }
}

/// An entry of a pod's `spec.resourceClaims`, with what the pod's status says of it.
public struct PodResourceClaim: Sendable, Equatable {
  /// The name by which the containers refer to the claim.
  public let name: String
  /// If there is one, the ResourceClaim counts only if the pod is its controller.
  public let templateName: String?
  /// Nil while `isPending`, and if the status says that the entry needs no ResourceClaim.
  public let claimName: String?
  /// The ResourceClaim has yet to be made from the template.
  public let isPending: Bool
}

extension PodView {
  public var resourceClaims: [PodResourceClaim] {
    object["spec"]["resourceClaims"].elements.map { entry in
      let template: String? = entry["resourceClaimTemplateName"].string
      let source: Value? =
        template == nil
        ? entry : object["status"]["resourceClaimStatuses"].elements.first { $0["name"] == entry["name"] }
      return PodResourceClaim(
        name: entry["name"].string ?? "", templateName: template, claimName: source?["resourceClaimName"].string,
        isPending: source == nil)
    }
  }

  /// The ResourceClaim that the scheduler made for the pod's extended resources.
  public var extendedResourceClaimName: String? {
    object["status"]["extendedResourceClaimStatus"]["resourceClaimName"].string
  }

  /// Every ResourceClaim that the pod uses, each once.
  public var resourceClaimNames: [String] {
    (resourceClaims.map(\.claimName) + [extendedResourceClaimName]).reduce(into: []) { names, name in
      if let name, !names.contains(name) { names.append(name) }
    }
  }
}

extension Taint {
  /// The taints of a device that keep a request from it. `None` and unknown effects only inform.
  ///
  /// - Parameter request: an exact request, a subrequest, or an allocation result, which repeats their tolerations.
  public static func untolerated(ofDevice taints: [Value], by request: Value) -> [Value] {
    taints.filter { taint in
      (taint["effect"] == "NoSchedule" || taint["effect"] == "NoExecute")
        && !request["tolerations"].elements.contains { isTolerated(taint, by: $0) }
    }
  }
}
