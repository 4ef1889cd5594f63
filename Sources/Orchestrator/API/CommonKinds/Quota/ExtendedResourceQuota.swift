import KubeAPI

/// Counts a ResourceClaim's devices as the extended resources of their class, so that a quota on
/// `requests.example.com/gpu` holds whichever way a pod asks.
///
/// The scheduler makes a claim for a pod's extended resources, and the pod has been charged for those already. Anybody
/// can imitate such a claim, so a pod pays for one at most. Unlike other usage this depends on other objects: the
/// controller counts again when they change. Source: Kubernetes, "Resource Quotas"; KEP-5004.
public struct ExtendedResourceQuota: Sendable {
  private let classes: [DeviceClassView]
  /// The UIDs of the extended resource claims that each pod controls, by the pod's UID.
  private let claimsByPod: [String: [String]]
  private let pod: @Sendable (_ name: String) -> Value?

  /// - Parameters:
  ///   - claims: the ResourceClaims of one namespace.
  ///   - pod: looks up a pod in that namespace.
  public init(classes: [Value], claims: [Value], pod: @escaping @Sendable (_ name: String) -> Value?) {
    (self.classes, self.pod) = (classes.map(DeviceClassView.init), pod)
    claimsByPod = claims.reduce(into: [:]) { all, claim in
      if let uid: String = Self.owner(of: claim)?["uid"].string {
        all[uid, default: []].append(AnyObjectView(claim).uid)
      }
    }
  }

  /// The reference to the pod that a claim says it was made for.
  public static func owner(of claim: Value) -> Value? {
    guard ResourceClaimView(claim).isForExtendedResources else { return nil }
    return claim["metadata"]["ownerReferences"].elements.first { $0["controller"] == true && $0["kind"] == "Pod" }
  }

  func add(_ claim: Value, to usage: inout ResourceAmounts) {
    let paid: ResourceAmounts = QuotaUsage.of(payer(of: claim) ?? .null, QuotaResources.pods)
    for (name, devices) in usage.amounts where name.hasSuffix(QuotaResources.deviceSuffix) {
      let className: String = String(name.dropLast(QuotaResources.deviceSuffix.count))
      let explicit: String? = classes.first { $0.name == className }?.object["spec"]["extendedResourceName"].string
      for resource in [DeviceClassView.resourcePrefix + className, explicit].compactMap({ $0 }) {
        usage["requests." + resource] = usage["requests." + resource] + devices
      }
    }
    for (name, amount) in usage.amounts where name.hasPrefix("requests.") {
      usage[name] = max(.zero, amount - paid[name])
    }
  }

  private func payer(of claim: Value) -> Value? {
    guard let owner: Value = Self.owner(of: claim), owner["apiVersion"] == "v1",
      let pod: PodView = owner["name"].string.flatMap(pod).map(PodView.init),
      pod.uid == owner["uid"].string
    else { return nil }
    let view: AnyObjectView = AnyObjectView(claim)
    if let name: String = pod.extendedResourceClaimName { return name == view.name ? pod.object : nil }
    let isOnlyClaim: Bool = claimsByPod[pod.uid, default: []].allSatisfy { $0 == view.uid }
    return isOnlyClaim && pod.nodeName.isEmpty ? pod.object : nil
  }
}
