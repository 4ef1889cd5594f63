import KubeAPI
import KubeClient
import Primitives

/// Counts how many pods of each disruption budget may go: what evictions spend.
/// Source: Kubernetes, "Specifying a Disruption Budget for your Application".
struct DisruptionController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let pace: Pace = Pace()
    reconciler = Reconciler(name: "disruption", queue: queue, workers: 2, log: context.log) {
      try await Self.reconcile($0, context, queue, pace)
    }
    let budgets: Informer = context.informer(.disruptionBudgets)
    budgets.indexSelectors()
    budgets.addHandler { queue.add(ObjectKey($0.object), after: pace.pause(after: $0)) }
    context.informer(.pods).addHandler { change in
      if case .updated(let old, let new) = change {
        let (before, after) = (PodView(old), PodView(new))
        guard
          before.isReady != after.isReady || before.labels != after.labels
            || before.isBeingDeleted != after.isBeingDeleted
            || before.isFinished != after.isFinished || before.controllerUID != after.controllerUID
        else { return }
      }
      for key in Set(change.versions.flatMap(budgets.unordered(selecting:)).map(ObjectKey.init)) {
        queue.add(key, after: pace.pause(of: key, afterPod: change))
      }
    }
    // A budget in per cent follows the size of the workload.
    for workload: ResourceType in [.deployments, .replicaSets, .replicationControllers, .statefulSets] {
      context.informer(workload).addHandler { change in
        if case .updated(let old, let new) = change,
          old["spec"]["replicas"] == new["spec"]["replicas"],
          AnyObjectView(old).controllerUID == AnyObjectView(new).controllerUID
        {
          return
        }
        let owner: AnyObjectView = AnyObjectView(change.object)
        guard budgets.contains(index: ControllerContext.byNamespace, owner.namespace) else { return }
        let sets: [Value] = context.informer(.replicaSets).unordered(index: ControllerContext.byController, owner.uid)
        let pods: [Value] = (sets + [owner.object]).flatMap {
          context.informer(.pods).unordered(index: ControllerContext.byController, AnyObjectView($0).uid)
        }
        for budget in pods.flatMap(budgets.unordered(selecting:)) {
          queue.add(ObjectKey(budget))
        }
      }
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(
    _ key: ObjectKey, _ context: ControllerContext, _ queue: WorkQueue<ObjectKey>, _ pace: Pace
  ) async throws {
    guard let object = context.informer(.disruptionBudgets).get(key), !AnyObjectView(object).isBeingDeleted else {
      return
    }
    let pods = pace.measure(key) { context.pods(in: key.namespace, matching: DisruptionPlan.selector(object)) }
    var scales: [String: Scale] = [:]
    if DisruptionPlan.countsWorkloads(object) {
      for owner in pods.compactMap(\.controller)
      where !Self.isBuiltIn(owner) && scales[owner.uid] == nil {
        scales[owner.uid] = try await scale(of: owner, key.namespace, context)
      }
    }
    let plan = DisruptionPlan.decide(AnyObjectView(object), pods: pods, now: .now) {
      (owner) throws(DisruptionPlan.Failure) in
      switch scales[owner.uid] {
      case .known(let replicas): return (owner.uid, replicas)
      case .unscalable(let resource):
        throw DisruptionPlan.Failure(reason: "\(resource) does not implement the scale subresource")
      case .missing: return nil
      case nil: return replicas(of: owner, key.namespace, context)
      }
    }
    for name in object["status"]["disruptedPods"].members.map(\.key) where !plan.status["disruptedPods"].has(name) {
      guard try await cacheShowsOutcome(ofEvicting: name, among: pods, object, context) else {
        return queue.add(key, after: .seconds(1))
      }
    }
    for event in plan.events {
      context.events.record(
        object, event.isWarning ? .warning : .normal, reason: event.reason, message: event.message)
    }
    if plan.status != object["status"] {
      var updated = object
      updated["status"] = plan.status
      try await context.client.update(.disruptionBudgets, updated, subresource: "status")
    }
    if let seconds = plan.checkAgainAfter { queue.add(key, after: .seconds(seconds)) }
  }

  /// A budget forgets an eviction only then. Otherwise the cache would count the evicted pod as healthy.
  private static func cacheShowsOutcome(
    ofEvicting name: String, among pods: [PodView], _ budget: Value, _ context: ControllerContext
  ) async throws -> Bool {
    let isDeleted: Bool? = pods.first { $0.name == name }?.isBeingDeleted
    if isDeleted == true { return true }
    // Kubernetes' role for this controller can't read pods.
    let current: [Value] = try await context.ownClient.list(
      .pods, namespace: AnyObjectView(budget).namespace, fieldSelector: FieldSelector.text(name: name)
    )["items"].elements
    return isDeleted
      == current.map(PodView.init).first { DisruptionPlan.selector(budget).matches($0.labels) }?.isBeingDeleted
  }

  /// Whether an owner is of a kind whose sizes the caches tell. Custom kinds may have the names of these.
  private static func isBuiltIn(_ owner: OwnerReference) -> Bool {
    let group = GroupVersion(apiVersion: owner.apiVersion)?.group
    return switch owner.kind {
    case "ReplicaSet", "StatefulSet": group == "apps"
    case "ReplicationController": group == ""
    default: false
    }
  }

  /// What any other controller of pods says of its size.
  private enum Scale {
    case known(Int64)
    /// Its kind has no size.
    case unscalable(GroupResource)
    case missing
  }

  private static func scale(
    of owner: OwnerReference, _ namespace: String, _ context: ControllerContext
  ) async throws -> Scale {
    guard URLPath.canAddress(owner.name), let type = context.type(apiVersion: owner.apiVersion, kind: owner.kind)
    else { return .missing }
    do {
      let scale = try await context.client.get(type, namespace: namespace, name: owner.name, subresource: "scale")
      guard AnyObjectView(scale).uid == owner.uid else { return .missing }
      return .known(scale["spec"]["replicas"].integer ?? 0)
    } catch let error as StatusError where error.code == 404 {
      // Either the object isn't there, or its kind has no such subresource.
      do {
        _ = try await context.client.get(type, namespace: namespace, name: owner.name)
        return .unscalable(GroupResource(group: type.kind.group, resource: type.plural))
      } catch let error as StatusError where error.code == 404 {
        return .missing
      }
    }
  }

  /// How many pods the workload behind a pod's controller wants, and its uid; nil where it isn't there.
  private static func replicas(
    of owner: OwnerReference, _ namespace: String, _ context: ControllerContext
  ) -> (uid: String, replicas: Int64)? {
    func found(_ informer: Informer, _ owner: OwnerReference) -> Value? {
      informer.get(namespace: namespace, name: owner.name).flatMap {
        AnyObjectView($0).uid == owner.uid ? .some($0) : nil
      }
    }
    switch owner.kind {
    case "ReplicaSet":
      guard let set = found(context.informer(.replicaSets), owner) else { return nil }
      if let deployment = AnyObjectView(set).controller, deployment.kind == "Deployment",
        let object = found(context.informer(.deployments), deployment)
      {
        return (deployment.uid, DeploymentView(object).replicas)
      }
      return (owner.uid, ReplicaSetView(set).replicas)
    case "ReplicationController":
      return found(context.informer(.replicationControllers), owner).map {
        (owner.uid, ReplicaSetView($0).replicas)
      }
    case "StatefulSet":
      return found(context.informer(.statefulSets), owner).map {
        (owner.uid, $0["spec"]["replicas"].integer ?? 1)
      }
    default: return nil
    }
  }
}

/// A disruption budget's status.
struct DisruptionPlan: Equatable {
  /// Why nobody can say how many pods there should be.
  struct Failure: Error { var reason: String }

  var status: Value
  var events: [JobPlan.Event] = []
  var checkAgainAfter: Int64?

  /// How long a pod whose eviction was granted may take to be deleted before it counts again.
  static let patience: Int64 = 120

  static func selector(_ budget: Value) -> LabelSelector { LabelSelector(specOf: budget) }

  /// Whether a budget is measured by what workloads want, rather than by the pods that there are.
  static func countsWorkloads(_ budget: Value) -> Bool {
    !budget["spec"]["maxUnavailable"].isNull || budget["spec"]["minAvailable"].string != nil
  }

  /// - Parameter replicas: the size of the workload behind a controller; nil if there is none.
  static func decide(
    _ budget: AnyObjectView, pods: [PodView], now: Timestamp,
    replicas: (OwnerReference) throws(Failure) -> (uid: String, replicas: Int64)?
  ) -> DisruptionPlan {
    let selector = selector(budget.object)
    let matching = pods.filter { selector.matches($0.labels) && !$0.isFinished }
    var plan = DisruptionPlan(status: [:])
    // What was granted and not yet seen to be done.
    var granted: Value = [:]
    for member in budget.object["status"]["disruptedPods"].members {
      guard let time = member.value.timestamp,
        let pod = matching.first(where: { $0.name == member.key }), !pod.isBeingDeleted
      else { continue }
      let left = patience - now.since(time).components.seconds
      if left > 0 {
        granted[member.key] = member.value
        plan.checkAgainAfter = min(plan.checkAgainAfter ?? left, left)
      }
    }
    let healthy = Int64(
      matching.filter { $0.isReady && !$0.isBeingDeleted && granted[$0.name].isNull }.count)
    let spec = budget.object["spec"]
    var expected = Int64(matching.count)
    let desired: Int64
    if countsWorkloads(budget.object) {
      do throws(Failure) {
        expected = try size(behind: matching, replicas)
      } catch {
        return failed(budget, error.reason, now)
      }
    }
    if matching.isEmpty {
      plan.events.append(JobPlan.Event(reason: "NoPods", message: "No matching pods found"))
    }
    if !spec["maxUnavailable"].isNull {
      let amount = spec["maxUnavailable"].scaled(to: expected, roundsUp: true) ?? 0
      desired = max(0, expected - amount)
    } else {
      desired = spec["minAvailable"].scaled(to: expected, roundsUp: true) ?? 1
    }
    let allowed = expected > 0 ? max(0, healthy - desired) : 0
    var object: Value = ["status": [:]]
    object["status"]["conditions"] = budget.object["status"]["conditions"]
    object.setCondition(
      "DisruptionAllowed", status: allowed > 0 ? "True" : "False",
      reason: allowed > 0 ? "SufficientPods" : "InsufficientPods", message: "", now: now,
      extra: ["observedGeneration": Value(budget.generation)])
    let index = object["status"]["conditions"].elements.count - 1
    for position in 0...index
    where object["status"]["conditions"][position]["type"] == "DisruptionAllowed" {
      object["status"]["conditions"][position].set("message", to: "")
    }
    plan.status = object["status"]
    if !granted.isEmpty { plan.status["disruptedPods"] = granted }
    for (name, count) in [
      ("currentHealthy", healthy), ("desiredHealthy", desired), ("disruptionsAllowed", allowed),
      ("expectedPods", expected), ("observedGeneration", budget.generation),
    ] { plan.status[name] = Value(count) }
    return plan
  }

  /// How many pods the workloads behind these want together. Pods without a controller are wanted by nobody.
  private static func size(
    behind pods: [PodView], _ replicas: (OwnerReference) throws(Failure) -> (uid: String, replicas: Int64)?
  ) throws(Failure) -> Int64 {
    var sizes: [String: Int64] = [:]
    var owners: Set<String> = []
    for pod in pods {
      guard let owner = pod.controller, owners.insert(owner.uid).inserted else { continue }
      guard let size = try replicas(owner) else {
        throw Failure(reason: "found no controllers for pod \"\(pod.name)\"")
      }
      sizes[size.uid] = size.replicas
    }
    return sizes.values.reduce(0, +)
  }

  /// While nobody can say how many pods there should be, none may go.
  private static func failed(_ budget: AnyObjectView, _ reason: String, _ now: Timestamp) -> DisruptionPlan {
    var object: Value = ["status": budget.object["status"].isNull ? [:] : budget.object["status"]]
    for name in ["currentHealthy", "desiredHealthy", "expectedPods"] { object["status"].setDefault(name, to: 0) }
    object["status"]["disruptionsAllowed"] = 0
    object.setCondition(
      "DisruptionAllowed", status: "False", reason: "SyncFailed", message: reason, now: now,
      extra: ["observedGeneration": object["status"]["observedGeneration"]])
    let event = JobPlan.Event(
      isWarning: true, reason: "CalculateExpectedPodCountFailed",
      message: "Failed to calculate the number of expected pods: \(reason)")
    return DisruptionPlan(status: object["status"], events: [event])
  }
}
