import KubeAPI
import KubeClient
import Primitives

/// Keeps a deleted ServiceCIDR while it has an address in use that no other ServiceCIDR covers.
/// Source: Kubernetes, "Extend Service IP Ranges".
struct ServiceCIDRController: Sendable {
  enum Limits {
    /// An API server whose cache lags still allocates from a deleted range, so the range stays at least this long.
    static let grace: Duration = .seconds(10)
    /// How often a deleted range is checked again while it has an IPAddress, but no cached Service.
    static let interval: Duration = .seconds(10)
  }

  static let protection: String = "networking.k8s.io/service-cidr-finalizer"
  private static let addresses: ResourceType = ResourceType(
    GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: "IPAddress"), plural: "ipaddresses",
    isNamespaced: false)

  private let reconciler: Reconciler<ObjectKey>

  /// - Parameter ranges: not a shared informer. All controllers wait for those, and servers before 1.33 lack this kind.
  init(_ context: ControllerContext, ranges: Informer) {
    let queue: WorkQueue<ObjectKey> = WorkQueue()
    let services: Informer = context.informer(.services)
    let wakeDeleted: @Sendable () -> Void = {
      for range in ranges.unordered() where AnyObjectView(range).isBeingDeleted { queue.add(ObjectKey(range)) }
    }
    ranges.addHandler { change in
      queue.add(ObjectKey(change.object))
      wakeDeleted()
    }
    services.addHandler { _ in wakeDeleted() }
    reconciler = Reconciler(name: "ipaddresses", queue: queue, workers: 1, log: context.log) { key in
      guard let own: AnyObjectView = ranges.get(key).map(AnyObjectView.init),
        try await !context.restore(protection: Self.protection, of: own, .serviceCIDRs)
      else { return }
      guard let deletion: Timestamp = own.deletionTime else { return try await Self.report(own, context.client) }
      guard own.finalizers.contains(Self.protection) else { return }
      let used: [String] = services.unordered().flatMap { ServiceView($0).addresses }
      if !Self.isNeeded(own, by: used, among: ranges.unordered()) {
        let left: Duration = Limits.grace - Timestamp.now.since(deletion)
        if left > .zero { return queue.add(key, after: min(left, Limits.grace)) }
        // The caches may lack a new Service, or the deletion of a range that covers this one.
        let allocated: [AnyObjectView] = try await context.client.listMetadata(
          Self.addresses, labelSelector: "ipaddress.kubernetes.io/managed-by=ipallocator.k8s.io")
        let all: [Value] = try await context.client.list(.serviceCIDRs)["items"].elements
        if !Self.isNeeded(own, by: allocated.map(\.name), among: all) {
          return try await context.remove(finalizer: Self.protection, from: own, .serviceCIDRs)
        }
        queue.add(key, after: Limits.interval)
      }
      try await Self.report(own, context.client)
    }
  }

  func run() async { await reconciler.run() }

  /// Whether an address would be in no range without this one. Deleted ranges cover nothing: two of them would release
  /// each other.
  static func isNeeded(_ range: AnyObjectView, by addresses: [String], among all: [Value]) -> Bool {
    func blocks(of range: Value) -> [CIDR] { range["spec"]["cidrs"].strings.compactMap { CIDR($0) } }
    let own: [CIDR] = blocks(of: range.object)
    let others: [CIDR] = all.filter { AnyObjectView($0).name != range.name && !AnyObjectView($0).isBeingDeleted }
      .flatMap(blocks)
    return addresses.contains { address in
      own.contains { $0.isAssignable(address) } && !others.contains { $0.isAssignable(address) }
    }
  }

  /// Sets the condition `Ready`: true for a live range, and false for a deleted one that is in use.
  private static func report(_ range: AnyObjectView, _ client: APIClient) async throws {
    let status: String = range.isBeingDeleted ? "False" : "True"
    if range.condition("Ready")?["status"].string == status { return }
    var object: Value = range.object
    _ = object.setCondition(
      "Ready", status: status, reason: range.isBeingDeleted ? "Terminating" : "",
      message: range.isBeingDeleted
        ? "Services still have addresses in this range: delete them, or cover the addresses with another ServiceCIDR"
        : "Kubernetes Service CIDR is ready", now: .now)
    try await client.update(.serviceCIDRs, object, subresource: "status")
  }
}
