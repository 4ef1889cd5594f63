import KubeAPI
import KubeClient

/// Carries out `StatefulSetPlan`s.
struct StatefulSetController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let expectations = Expectations()
    let pace: Pace = Pace()
    reconciler = Reconciler(name: "statefulset", queue: queue, workers: 4, log: context.log) {
      try await Self.reconcile($0, context, queue, expectations, pace)
    }
    context.informer(.statefulSets).addHandler { queue.add(ObjectKey($0.object), after: pace.pause(after: $0)) }
    context.follow(
      context.informer(.pods), for: context.informer(.statefulSets), selector: DaemonSetController.selector
    ) { queue.add($0, after: pace.pause(of: $0)) }
    context.follow(
      context.informer(.controllerRevisions), for: context.informer(.statefulSets),
      selector: DaemonSetController.selector
    ) { queue.add($0) }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>,
    _ expectations: Expectations, _ pace: Pace
  ) async throws {
    guard let object = context.informer(.statefulSets).get(key) else { return expectations.forget(key) }
    let set = AnyObjectView(object)
    if try await PodAdoption.adopt(
      into: object, .statefulSets, selector: DaemonSetController.selector(of: object),
      isMember: { StatefulSetPlan.ordinal(of: $0, in: set.name) != nil }, context)
    {
      return
    }
    if try await RevisionPlan.adopt(into: object, .statefulSets, context) { return }
    let mayAct = try await PodCreation.isSettled(object, context, expectations)
    var pods: [PodView] = context.informer(.pods).list(index: ControllerContext.byController, set.uid).map(PodView.init)
    let current = object["status"]["currentRevision"].string ?? ""
    func revision(of pod: PodView) -> String? { StatefulSetPlan.revision(of: pod, in: set.name) }
    let (history, revisions): (RevisionPlan, [Value]) = try await RevisionPlan.make(
      for: set, .statefulSets, used: Set(pods.compactMap(revision) + [current]), context)
    if !set.isBeingDeleted, try await !history.carryOut(set, context) {
      return try await RevisionPlan.noteCollision(of: object, .statefulSets, context)
    }
    pods = history.relabeled(pods, as: history.currentName, revision: revision)
    let plan = pace.measure(key) { StatefulSetPlan.decide(set, pods: pods, update: history.currentName, now: .now) }
    // The status tells of the pods that there are, whatever becomes of others.
    var failure: (any Error)?
    if mayAct {
      do {
        try await keepClaims(of: pods, object, key, context)
        try await carryOut(plan, object, key, pods, revisions, update: history.currentName, context, expectations)
      } catch {
        failure = error
      }
    } else {
      queue.add(key, after: Expectations.patience)
    }
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.statefulSets, updated, subresource: "status")
    }
    if let failure { throw failure }
    try await history.cleanUp(revisions, context)
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
  }

  /// Deletes and makes pods.
  ///
  /// - Parameter update: the name of the template's revision.
  private static func carryOut(
    _ plan: StatefulSetPlan, _ object: Value, _ key: ObjectKey, _ pods: [PodView], _ revisions: [Value], update: String,
    _ context: ControllerContext, _ expectations: Expectations
  ) async throws {
    for name in plan.recreate {
      context.events.record(
        object, .warning, reason: "RecreatingFailedPod",
        message: "StatefulSet \(key) is recreating failed Pod \(name)")
    }
    try await PodCreation.delete(plan.delete, among: pods, of: object, key, context, expectations) {
      "delete Pod \($0) in StatefulSet \(key.name) successful"
    }
    let current = object["status"]["currentRevision"].string ?? ""
    let old = revisions.first { AnyObjectView($0).name == current }
    var taken: StatusError?
    for creation in plan.create {
      let isNew = creation.isNew || old == nil
      let pod = StatefulSetPlan.pod(
        of: AnyObjectView(object), creation.ordinal,
        template: isNew ? object["spec"]["template"] : RevisionPlan.template(in: old!),
        revision: isNew ? update : current)
      do {
        try await create(pod, object, key, context, expectations)
      } catch let error as StatusError where error.reason == .alreadyExists {
        // Another's pod has the name. Nobody tells when that goes, so it is tried again.
        taken = error
      }
    }
    if let taken { throw taken }
  }

  private static func create(
    _ pod: Value, _ object: Value, _ key: ObjectKey, _ context: ControllerContext,
    _ expectations: Expectations
  ) async throws {
    let name = AnyObjectView(pod).name
    do {
      for claim in StatefulSetPlan.claims(of: AnyObjectView(object), pod: name) {
        try await create(claim: claim, for: name, object, key, context)
      }
      try await expectations.create(pod, .pods, for: key, context.client)
      context.events.record(
        object, .normal, reason: "SuccessfulCreate",
        message: "create Pod \(name) in StatefulSet \(key.name) successful")
    } catch let error as StatusError where error.isTerminating {
      return
    } catch let error as StatusError where error.reason == .alreadyExists {
      throw error
    } catch {
      context.events.record(
        object, .warning, reason: "FailedCreate",
        message: "create Pod \(name) in StatefulSet \(key.name) failed error: \(error)")
      throw error
    }
  }

  /// Makes a pod's claim, unless it is there from an earlier pod of that name.
  ///
  /// The cache isn't asked. If it missed that the claim is leaving, the new pod would keep the claim from going, and no
  /// kubelet would start that pod.
  private static func create(
    claim: Value, for pod: String, _ object: Value, _ key: ObjectKey, _ context: ControllerContext
  ) async throws {
    let name = AnyObjectView(claim).name
    if let known = try await context.client.find(.volumeClaims, namespace: key.namespace, name: name) {
      guard ClaimOwners.isLeaving(known, before: pod, in: AnyObjectView(object)) else { return }
      throw StatusError.conflict(
        GroupResource(group: "", resource: "persistentvolumeclaims"), name: name, why: "the claim is being deleted")
    }
    do {
      try await context.client.create(.volumeClaims, namespace: key.namespace, claim)
      context.events.record(
        object, .normal, reason: "SuccessfulCreate",
        message: "create Claim \(name) Pod \(pod) in StatefulSet \(key.name) success")
    } catch let error as StatusError where error.reason == .alreadyExists {}
  }

  /// Makes claims that waiting pods lack, and has each go with whom the set says.
  private static func keepClaims(
    of pods: [PodView], _ object: Value, _ key: ObjectKey, _ context: ControllerContext
  ) async throws {
    let set = AnyObjectView(object)
    // What a set that is being deleted owns is the garbage collector's.
    if set.isBeingDeleted { return }
    for pod in pods {
      guard let ordinal = StatefulSetPlan.ordinal(of: pod.name, in: set.name) else { continue }
      let isWanted = StatefulSetPlan.wants(set, ordinal: ordinal)
      // One that is wanted and ends leaves its claims to the next.
      if isWanted, pod.isBeingDeleted { continue }
      for claim in StatefulSetPlan.claims(of: set, pod: pod.name) {
        let name = AnyObjectView(claim).name
        guard let known = context.informer(.volumeClaims).get(namespace: key.namespace, name: name) else {
          if isWanted, pod.phase == .pending { try await create(claim: claim, for: pod.name, object, key, context) }
          continue
        }
        guard let owners = ClaimOwners.references(of: known, in: set, pod: pod, isWanted: isWanted) else { continue }
        var owned = known
        owned["metadata"]["ownerReferences"] = .array(owners)
        try await context.client.update(.volumeClaims, owned)
      }
    }
  }
}
