import KubeAPI
import KubeClient

/// Makes a pod's ResourceClaims from their templates, and reserves allocated claims for pods that no scheduler has placed.
/// Source: Kubernetes, "Dynamic Resource Allocation".
struct PodClaimController: Sendable {
  /// Pods that use the claim, or wait for the template, with this key.
  private static let bySource: String = "resource claim"
  /// How many names are tried for a claim.
  private static let nameAttempts: Int64 = 8

  private struct Obstacle: Error, CustomStringConvertible {
    let description: String
  }

  private let context: ControllerContext
  private let claims: Informer
  private let events: EventRecorder
  private let queue: WorkQueue<ObjectKey> = WorkQueue()

  init(_ context: ControllerContext, _ caches: DeviceCaches) {
    (self.context, claims) = (context, caches.claims)
    events = EventRecorder(client: context.client, component: "resource_claim", log: context.log)
    let pods: Informer = context.informer(.pods)
    pods.addIndex(Self.bySource) { object in
      let pod: PodView = PodView(object)
      return pod.resourceClaims.flatMap { [$0.claimName, $0.templateName].compactMap(\.self) }
        .map { "\(pod.namespace)/\($0)" }
    }
    pods.addHandler { [queue] in if $0.object["spec"].has("resourceClaims") { queue.add(ObjectKey($0.object)) } }
    for informer in [caches.claims, caches.templates] {
      informer.addHandler { [queue] change in
        for pod in pods.list(index: Self.bySource, AnyObjectView(change.object).key) { queue.add(ObjectKey(pod)) }
      }
    }
  }

  func run() async {
    await claims.waitUntilSynced()
    await Reconciler(name: "resource_claim", queue: queue, workers: 4, log: context.log, reconcile: reconcile).run()
  }

  private func reconcile(_ key: ObjectKey) async throws {
    guard let pod: PodView = context.informer(.pods).get(key).map(PodView.init), !pod.isBeingDeleted, !pod.isFinished
    else { return }
    let recorded: [Value] = pod.object["status"]["resourceClaimStatuses"].elements
    var statuses: [Value] = recorded
    for entry in pod.resourceClaims where try await needsClaim(entry, of: pod) {
      do {
        let made: Value = ["name": Value(entry.name), "resourceClaimName": Value(try await create(entry, for: pod))]
        if let index: Int = statuses.firstIndex(where: { $0["name"] == made["name"] }) {
          statuses[index] = made
        } else {
          statuses.append(made)
        }
      } catch {
        if (error as? StatusError)?.isTerminating == true { return }
        events.record(
          pod.object, .warning, reason: "FailedResourceClaimCreation",
          message: "PodResourceClaim \(entry.name): \(error)")
        throw error
      }
    }
    if statuses != recorded {
      // The patch carries the resourceVersion, because another controller may have recorded other claims meanwhile.
      let patch: Value = [
        "metadata": ["resourceVersion": Value(pod.resourceVersion)],
        "status": ["resourceClaimStatuses": .array(statuses)],
      ]
      try await context.client.patch(
        .pods, namespace: pod.namespace, name: pod.name, .merge, patch, subresource: "status")
    }
    for entry in pod.resourceClaims where !pod.nodeName.isEmpty { try await reserve(entry, for: pod) }
  }

  /// Whether the entry's claim has yet to be made from its template, or has been deleted since.
  private func needsClaim(_ entry: PodResourceClaim, of pod: PodView) async throws -> Bool {
    guard entry.templateName != nil, let name: String = entry.claimName else { return entry.isPending }
    func isOwn(_ claim: Value?) -> Bool { claim.map(ResourceClaimView.init)?.controllerUID == pod.uid }
    if isOwn(claims.get(namespace: pod.namespace, name: name)) { return false }
    guard isOwn(try await context.client.find(.resourceClaims, namespace: pod.namespace, name: name)) else {
      // The claim may be gone because the pod has ended.
      return try await context.isCurrent(pod, .pods)
    }
    Recheck.request()
    return false
  }

  /// The name follows from the pod's uid, so a repeated request can't make a second claim.
  static func claimName(_ entry: String, of pod: PodView, collisions: Int64) -> String {
    var start: Substring = pod.name.prefix(max(28, 55 - entry.count))
    if start.last == "." { start.removeLast() }
    let base: Substring = "\(start)-\(entry)".prefix(56)
    return "\(base)-\(TemplateHash.name(of: [Value(pod.uid), Value(entry)], collisions: collisions).prefix(5))"
  }

  /// - Returns: the claim's name.
  private func create(_ entry: PodResourceClaim, for pod: PodView) async throws -> String {
    for collisions in 0..<Self.nameAttempts {
      let name: String = Self.claimName(entry.name, of: pod, collisions: collisions)
      // Look for the claim before creating it: if an earlier attempt used up the quota, a second create would be
      // rejected.
      if let known: Value = try await context.client.find(.resourceClaims, namespace: pod.namespace, name: name) {
        let claim: ResourceClaimView = ResourceClaimView(known)
        guard claim.controllerUID == pod.uid, claim.annotations[ResourceClaimView.podClaimNameKey].string == entry.name
        else { continue }
        return name
      }
      var claim: Value = try await template(entry.templateName ?? "", in: pod.namespace)
      (claim["apiVersion"], claim["kind"]) = ("resource.k8s.io/v1", "ResourceClaim")
      var metadata: Value = ["name": Value(name), "ownerReferences": [OwnerReference(controller: pod.object).value]]
      for key in ["labels", "annotations"] { metadata[key] = claim["metadata"][key] }
      metadata["annotations"][ResourceClaimView.podClaimNameKey] = Value(entry.name)
      claim["metadata"] = metadata
      try await context.client.create(.resourceClaims, namespace: pod.namespace, claim)
      return name
    }
    throw Obstacle(description: "other ResourceClaims have taken all \(Self.nameAttempts) generated names")
  }

  /// Reads the template from the API server, not the cache, because users change a template by replacing it.
  /// Kubernetes' roles allow only a list, and only as the controller manager's own user.
  private func template(_ name: String, in namespace: String) async throws -> Value {
    let found: Value = try await context.ownClient.list(
      .resourceClaimTemplates, namespace: namespace, fieldSelector: FieldSelector.text(name: name))
    guard let template: Value = found["items"].elements.first else {
      throw Obstacle(description: "resource claim template \"\(name)\": not found")
    }
    return template["spec"]
  }

  private func reserve(_ entry: PodResourceClaim, for pod: PodView) async throws {
    guard let object: Value = entry.claimName.flatMap({ claims.get(namespace: pod.namespace, name: $0) }) else {
      return
    }
    let claim: ResourceClaimView = ResourceClaimView(object)
    guard claim.isAllocated, !claim.isReserved(for: pod), !claim.isBeingDeleted,
      entry.templateName == nil || claim.controllerUID == pod.uid
    else { return }
    // Reserve only if the allocation is for the pod's node. The driver on another node might mistake the device's name
    // for one of its own devices.
    if claim.allocation.has("nodeSelector") {
      guard let node: Value = context.informer(.nodes).get(name: pod.nodeName),
        NodeSelector.matches(claim.allocation["nodeSelector"], NodeView(node))
      else { return Recheck.request() }
    }
    try await context.client.reserve(claim, for: claim.reservedFor + [ResourceClaimView.reservation(for: pod)])
  }
}
