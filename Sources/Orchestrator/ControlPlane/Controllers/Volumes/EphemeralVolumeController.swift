import KubeAPI
import KubeClient

/// Makes the claims of ephemeral volumes, which go with their pods. Source: Kubernetes, "Ephemeral Volumes".
struct EphemeralVolumeController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let events: EventRecorder = EventRecorder(client: context.client, component: "ephemeral_volume", log: context.log)
    reconciler = Reconciler(name: "ephemeral_volume", queue: queue, workers: 1, log: context.log) {
      try await Self.reconcile($0, context, events)
    }
    context.informer(.pods).addHandler { change in
      let pod = change.object
      if case .deleted = change { return }
      if pod["spec"]["volumes"].elements.contains(where: { $0.has("ephemeral") }) { queue.add(ObjectKey(pod)) }
    }
    // A pod may wait for the name that another claim had.
    context.informer(.volumeClaims).addHandler { change in
      guard case .deleted(let claim) = change else { return }
      for pod in context.informer(.pods).unordered(index: ControllerContext.byClaim, AnyObjectView(claim).key) {
        queue.add(ObjectKey(pod))
      }
    }
  }

  func run() async { await reconciler.run() }

  static func reconcile(_ key: ObjectKey, _ context: ControllerContext, _ events: EventRecorder) async throws {
    guard let pod = context.informer(.pods).get(key).map(PodView.init), !pod.isBeingDeleted, !pod.isFinished else {
      return
    }
    for volume in pod.object["spec"]["volumes"].elements where volume.has("ephemeral") {
      let template = volume["ephemeral"]["volumeClaimTemplate"]
      let name = "\(pod.name)-\(volume["name"].string ?? "")"
      func report(_ problem: String) {
        let message: String = "ephemeral volume \(volume["name"].string ?? ""): \(problem)"
        events.record(pod.object, .warning, reason: "FailedBinding", message: message)
      }
      if let known = context.informer(.volumeClaims).get(namespace: pod.namespace, name: name) {
        if let objection: String = pod.objection(toOwn: VolumeClaimView(known)) { report(objection) }
        continue
      }
      var claim: Value = ["apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": template["metadata"]]
      claim["metadata"]["name"] = Value(name)
      claim["metadata"]["namespace"] = Value(pod.namespace)
      var owner = pod.object
      owner["apiVersion"] = "v1"
      owner["kind"] = "Pod"
      claim["metadata"]["ownerReferences"] = [OwnerReference(controller: owner).value]
      claim["spec"] = template["spec"]
      do {
        try await context.client.create(.volumeClaims, namespace: pod.namespace, claim)
      } catch let error as StatusError where error.reason == .alreadyExists || error.isTerminating {
        continue
      } catch {
        report("create PVC \(name): \(error)")
        throw error
      }
    }
  }
}
