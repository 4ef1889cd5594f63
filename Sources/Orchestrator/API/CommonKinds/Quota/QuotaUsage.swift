import KubeAPI

/// What one object uses of what quotas bound.
///
/// The API server counts by it with each write, and the controller when it counts a whole namespace: so that both come
/// to the same, nothing here depends on anything but the object, except ``ExtendedResourceQuota``.
public enum QuotaUsage {
  /// Whether quotas count a kind. Events come and go too fast, and by themselves.
  public static func isCounted(_ resource: GroupResource) -> Bool {
    resource.resource != "events" || !["", "events.k8s.io"].contains(resource.group)
  }

  /// Whether an object's usage may change while it exists.
  public static func varies(_ resource: GroupResource) -> Bool {
    [QuotaResources.pods, QuotaResources.claims, QuotaResources.services].contains(resource)
  }

  /// - Parameter object: null for none.
  public static func of(_ object: Value, _ resource: GroupResource, extended: ExtendedResourceQuota? = nil)
    -> ResourceAmounts
  {
    var usage = ResourceAmounts()
    guard !object.isNull, isCounted(resource) else { return usage }
    usage["count/\(resource)"] = Quantity(1)
    switch resource {
    case QuotaResources.pods:
      // What has ended uses nothing but its place in the store.
      if !PodView(object).isFinished { add(PodView(object), to: &usage) }
    case QuotaResources.claims: add(VolumeClaimView(object), to: &usage)
    case QuotaResources.services: add(ServiceView(object), to: &usage)
    case QuotaResources.deviceClaims:
      for request in object["spec"]["devices"]["requests"].elements { usage.add(devices(of: request)) }
      extended?.add(object, to: &usage)
    default:
      if resource.group.isEmpty, QuotaResources.plurals.contains(resource.resource) {
        usage[resource.resource] = Quantity(1)
      }
    }
    return usage
  }

  private static func add(_ pod: PodView, to usage: inout ResourceAmounts) {
    usage["pods"] = Quantity(1)
    for (name, amount) in pod.heldRequests.amounts {
      usage["requests.\(name)"] = amount
      // Devices are bounded by their longer name alone.
      if !name.contains("/") { usage[name] = amount }
    }
    for (name, amount) in pod.heldLimits.amounts { usage["limits.\(name)"] = amount }
  }

  private static func add(_ claim: VolumeClaimView, to usage: inout ResourceAmounts) {
    // A user who lowers the request during an expansion may still get the larger volume.
    let request = max(claim.object["status"]["allocatedResources"]["storage"].quantity ?? .zero, claim.size)
    // Whole bytes, or the sum would be no legal amount.
    let size = Quantity(request.value, format: request.format)
    for prefix in ["", claim.className + QuotaResources.classSuffix] where prefix != QuotaResources.classSuffix {
      usage[prefix + "persistentvolumeclaims"] = Quantity(1)
      usage[prefix + "requests.storage"] = size
    }
  }

  /// The most that one request of a ResourceClaim may get of each class, whichever of its choices is taken.
  private static func devices(of request: Value) -> ResourceAmounts {
    var most = ResourceAmounts()
    for choice in request.has("exactly") ? [request["exactly"]] : request["firstAvailable"].elements {
      let name = (choice["deviceClassName"].string ?? "") + QuotaResources.deviceSuffix
      let count = choice["allocationMode"] == "All" ? Int64(DeviceLimits.entries) : choice["count"].integer ?? 1
      most[name] = max(most[name], Quantity(count))
    }
    return most
  }

  private static func add(_ service: ServiceView, to usage: inout ResourceAmounts) {
    usage["services"] = Quantity(1)
    if service.type == "LoadBalancer" { usage["services.loadbalancers"] = Quantity(1) }
    usage["services.nodeports"] = Quantity(Int64(service.ports.count { $0["nodePort"].integer ?? 0 > 0 }))
  }
}
