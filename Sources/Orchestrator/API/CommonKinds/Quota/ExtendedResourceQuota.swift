import KubeAPI

/// Counts a ResourceClaim's devices as the extended resources of their class, so that a quota on
/// `requests.example.com/gpu` holds whichever way a pod asks.
///
/// The scheduler makes a claim for a pod's extended resources, and the pod has been charged for those already. Anybody
/// can imitate such a claim, so a pod pays for one at most. Unlike other usage this depends on other objects: the
/// controller counts again when they change. Source: Kubernetes, "Resource Quotas"; KEP-5004.
public struct ExtendedResourceQuota: Sendable {
  private let classes: [DeviceClassView]
  /// The number of extended resource claims that each pod controls, by the pod's UID.
  private let claimCounts: [String: Int]
  private let known: Set<String>
  private let pod: @Sendable (_ name: String) -> Value?

  /// - Parameters:
  ///   - claims: the ResourceClaims of one namespace.
  ///   - pod: looks up a pod in that namespace.
  public init(classes: [Value], claims: [Value], pod: @escaping @Sendable (_ name: String) -> Value?) {
    (self.classes, self.pod) = (classes.map(DeviceClassView.init), pod)
    claimCounts = claims.compactMap { Self.owner(of: $0)?["uid"].string }.reduce(into: [:]) { $0[$1, default: 0] += 1 }
    known = Set(claims.map { AnyObjectView($0).uid })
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
    guard let owner: Value = Self.owner(of: claim),
      let pod: PodView = owner["name"].string.flatMap(pod).map(PodView.init),
      pod.uid == owner["uid"].string
    else { return nil }
    let view: AnyObjectView = AnyObjectView(claim)
    let others: Int = claimCounts[pod.uid, default: 0] - (known.contains(view.uid) ? 1 : 0)
    return pod.extendedResourceClaimName == view.name || others == 0 && pod.nodeName.isEmpty ? pod.object : nil
  }
}
