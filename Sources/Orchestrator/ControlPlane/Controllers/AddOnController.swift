import KubeAPI
import KubeClient
import NodeNetwork
import Primitives
import Synchronization

/// An object that charts and manifests expect under a well-known name.
public enum AddOnObject: String, Sendable {
  case nameService = "kube-dns"
  case storageClass = "local-path"
}

/// Provides the ``AddOnObject``s, and leaves their names to a user's own CoreDNS or local-path-provisioner.
final class AddOnController: Sendable {
  private static let serviceKey: ObjectKey = ObjectKey(namespace: "kube-system", name: "kube-dns")
  /// Marks the Service as ours.
  private static let annotation: String = "martlet.io/built-in"
  private static let sliceName: String = "kube-dns-built-in"
  private static let ports: Value = [
    ["name": "dns", "port": 53, "protocol": "UDP"], ["name": "dns-tcp", "port": 53, "protocol": "TCP"],
  ]
  /// The API's limit on endpoints in one EndpointSlice. Pods on nodes beyond the limit query the listed nodes.
  private static let mostEndpoints: Int = 1_000

  /// How long the name stays free after a user's Service was deleted, so that `kubectl replace --force` works.
  private static let returnDelay: Duration = .seconds(10)

  private let context: ControllerContext
  let queue: WorkQueue<AddOnObject> = WorkQueue()
  /// Our own Service isn't recreated until the next leader starts, so that a user can create a replacement.
  private let hasSeenService: Atomic<Bool> = Atomic(false)
  /// When a user's Service was deleted; nil once another one has come.
  private let departure: Mutex<Timestamp?> = Mutex(nil)

  init(_ context: ControllerContext, _ objects: [AddOnObject]) {
    self.context = context
    if objects.contains(.nameService) {
      context.informer(.nodes).addHandler { [queue] change in
        if case .updated(let old, let new) = change, Self.endpoint(old) == Self.endpoint(new) { return }
        queue.add(.nameService)
      }
      context.informer(.services).addHandler { [weak self] change in
        guard ObjectKey(change.object) == Self.serviceKey else { return }
        var isUninstalled: Bool = false
        if case .deleted(let service) = change { isUninstalled = !Self.isOwn(ServiceView(service)) }
        self?.departure.withLock { $0 = isUninstalled ? .now : nil }
      }
      for type in [ResourceType.services, .endpointSlices] {
        context.informer(type).addHandler { [queue] change in
          let names = ["kubernetes", Self.serviceKey.name, Self.sliceName]
          if names.contains(AnyObjectView(change.object).name) { queue.add(.nameService) }
        }
      }
    }
    if objects.contains(.storageClass) {
      context.informer(.volumeClaims).addHandler { [queue] change in
        if Self.waitsForClass(change.object) { queue.add(.storageClass) }
      }
    }
  }

  func run() async {
    await Reconciler(name: "add-on-objects", queue: queue, workers: 1, log: context.log) { object in
      do {
        switch object {
        case .nameService: try await self.keepNameService()
        case .storageClass: try await self.createStorageClass()
        }
      } catch let error as StatusError where error.reason == .alreadyExists {
        // The cache is behind.
      }
    }.run()
  }

  // MARK: local-path

  private static func waitsForClass(_ object: Value) -> Bool {
    let claim = VolumeClaimView(object)
    return claim.className == AddOnObject.storageClass.rawValue && claim.volumeName.isEmpty
  }

  /// Creates the StorageClass only when a claim needs it. A class's provisioner is immutable, so our class would block
  /// the installation of the real local-path-provisioner.
  private func createStorageClass() async throws {
    let name = AddOnObject.storageClass.rawValue
    // Statically provisioned volumes bind immediately as long as their class doesn't exist, so don't create it then.
    let volumes = context.informer(.volumes).list(index: ControllerContext.byClass, name)
    guard context.informer(.storageClasses).get(name: name) == nil,
      volumes.allSatisfy({ $0["metadata"]["annotations"].has("pv.kubernetes.io/provisioned-by") }),
      context.informer(.volumeClaims).list().contains(where: Self.waitsForClass)
    else { return }
    var wanted = StorageClassView.local
    wanted["metadata"] = ["name": Value(name)]
    try await context.client.create(.storageClasses, wanted)
  }

  // MARK: kube-dns

  /// The endpoint of a node's DNS server. The topology hint keeps queries on their own node. `internalTrafficPolicy`
  /// would do that too, but would stay in the Service when a user applies CoreDNS's Service over it.
  private static func endpoint(_ object: Value) -> Value? {
    let node = NodeView(object)
    let gateway = CIDR.assigned(to: object).flatMap { $0.size > 2 ? $0[1] : nil }
    guard node.hasMartletAgent == true, let address = NameServerLink.address(of: object) ?? gateway
    else { return nil }
    return [
      "addresses": [Value("\(address)")], "conditions": ["ready": Value(node.isReady)],
      "nodeName": Value(node.name), "hints": ["forNodes": [["name": Value(node.name)]]],
    ]
  }

  /// A Service that was applied over ours may keep the annotation, but has a selector.
  private static func isOwn(_ service: ServiceView) -> Bool {
    service.annotations.has(annotation) && service.selector.isEmpty
  }

  private func keepNameService() async throws {
    let (namespace, name) = (Self.serviceKey.namespace, Value(Self.serviceKey.name))
    let all = context.informer(.nodes).list().compactMap(Self.endpoint)
    guard let service = context.informer(.services).get(Self.serviceKey).map(ServiceView.init) else {
      let absence: Duration? = departure.withLock { $0 }.map { Timestamp.now.since($0) }
      if let absence, absence >= .zero, absence < Self.returnDelay {
        return queue.add(.nameService, after: Self.returnDelay - absence)
      }
      if !all.isEmpty, absence != nil || !hasSeenService.load(ordering: .relaxed) { try await createService() }
      return
    }
    hasSeenService.store(true, ordering: .relaxed)
    let current = context.informer(.endpointSlices).get(namespace: namespace, name: Self.sliceName)
    guard Self.isOwn(service), !service.isBeingDeleted else {
      if current != nil { try await context.client.delete(.endpointSlices, namespace: namespace, name: Self.sliceName) }
      return
    }
    let family = service.object["spec"]["ipFamilies"].strings.first ?? "IPv4"
    let endpoints = Array(
      all.filter { IPAddress.isV6($0["addresses"].strings[0]) == (family == "IPv6") }.prefix(Self.mostEndpoints))
    if var slice = current {
      guard slice["endpoints"].elements != endpoints else { return }
      slice["endpoints"] = .array(endpoints)
      try await context.client.update(.endpointSlices, slice)
      return
    }
    let metadata: Value = [
      "name": Value(Self.sliceName),
      "labels": ["kubernetes.io/service-name": name, "endpointslice.kubernetes.io/managed-by": "dns.martlet.io"],
      "ownerReferences": [["apiVersion": "v1", "kind": "Service", "name": name, "uid": Value(service.uid)]],
    ]
    try await context.client.create(
      .endpointSlices, namespace: namespace,
      [
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
        "addressType": Value(family), "ports": Self.ports, "endpoints": .array(endpoints),
      ])
  }

  /// Creates the Service at the tenth address of the service range, if that is free. CoreDNS's manifests specify this
  /// address, and a cluster IP is immutable.
  private func createService() async throws {
    let api = context.informer(.services).get(namespace: "default", name: "kubernetes")
    guard var bytes = api?["spec"]["clusterIP"].string.flatMap({ IPAddress($0) })?.bytes else { return }
    bytes[bytes.count - 1] &+= 9
    let tenth: IPAddress? = IPAddress(bytes: bytes)
    let name = Value(Self.serviceKey.name)
    var service: Value = [
      "apiVersion": "v1", "kind": "Service",
      "metadata": ["name": name, "labels": ["k8s-app": name], "annotations": [Self.annotation: "true"]],
      "spec": ["ports": Self.ports, "clusterIP": Value(tenth?.description ?? "")],
    ]
    do {
      try await context.client.create(.services, namespace: Self.serviceKey.namespace, service)
    } catch let error as StatusError where error.code == 422 {
      service["spec"] = ["ports": Self.ports]
      try await context.client.create(.services, namespace: Self.serviceKey.namespace, service)
    }
  }
}
