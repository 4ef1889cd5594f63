import KubeAPI

/// A disruption budget's status.
struct DisruptionPlan: Equatable {
  /// Why nobody can say how many pods there should be.
  struct Failure: Error { var reason: String }

  var status: Value
  var events: [PlanEvent] = []
  var checkAgainAfter: Int64?
  /// The pods whose eviction was granted, but never carried out.
  var overdue: Set<String> = []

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
    let matching = pods.filter { selector.matches($0.labels) }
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
      } else {
        plan.overdue.insert(pod.name)
      }
    }
    let healthy = Int64(
      matching.filter { $0.isReady && !$0.isFinished && !$0.isBeingDeleted && granted[$0.name].isNull }.count)
    let spec = budget.object["spec"]
    // A budget with neither limit expects no pods, and so allows no eviction.
    var expected: Int64 = spec.has("minAvailable") ? Int64(matching.count) : 0
    let desired: Int64
    if countsWorkloads(budget.object) {
      do throws(Failure) {
        expected = try size(behind: matching, replicas)
      } catch {
        return failed(budget, error.reason, now)
      }
      if let pod = matching.first(where: { $0.controllerUID == nil }) {
        let message: String =
          "Pod \(pod.name) has no controller, so it is not among the expected pods, and this budget may allow "
          + "too many evictions or none. Set spec.minAvailable to an integer."
        plan.events.append(PlanEvent(isWarning: true, reason: "UnmanagedPods", message: message))
      }
    }
    if matching.isEmpty {
      plan.events.append(PlanEvent(reason: "NoPods", message: "No matching pods found"))
    }
    if !spec["maxUnavailable"].isNull {
      let amount = spec["maxUnavailable"].scaled(to: expected, roundsUp: true) ?? 0
      desired = max(0, expected - amount)
    } else {
      desired = spec["minAvailable"].scaled(to: expected, roundsUp: true) ?? 0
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
    let event = PlanEvent(
      isWarning: true, reason: "CalculateExpectedPodCountFailed",
      message: "Failed to calculate the number of expected pods: \(reason)")
    return DisruptionPlan(status: object["status"], events: [event])
  }
}
