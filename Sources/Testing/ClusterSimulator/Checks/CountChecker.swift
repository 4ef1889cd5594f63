import KubeAPI

/// Exact counts: replicas, completions, the quota, disruption budgets, a node's memory, and the limits of a rollout.
final class CountChecker {
  private let state: ClusterState
  private let story: Story
  /// The UIDs of the controllers whose counts a late write may have upset.
  private var upset: Set<String> = []
  /// By Job, the pods that succeeded, and whether each must count: a deleted or an adopted one need not.
  private var successes: [String: [String: Bool]] = [:]
  /// By namespace, until when its budget counted a pod that had stopped serving without an eviction.
  private var budgetOutdatedUntil: [String: Duration] = [:]
  /// The UIDs of the Deployments that had all their pods, and have since lost none except by a rollout.
  private var undisturbed: Set<String> = []

  init(_ cluster: Cluster) { (state, story) = (cluster.state, cluster.story) }

  func check(_ write: Write) {
    if write.isLate, write.program == .controllers, let owner = write.object.controllerUID { upset.insert(owner) }
    switch write.kind {
    case "Pod":
      checkPod(write)
      checkBudget(write)
      checkAvailability(write)
    case "Deployment": noteDeployment(write)
    case "Job": checkCompletions(of: write.object)
    case "ReplicaSet": checkRollout(write)
    case "PodDisruptionBudget":
      if write.program != .controllers || write.isRemoval { return }
      let counted: Int =
        (write.object.status["currentHealthy"].int ?? 0) + write.object.status["disruptedPods"].members.count
      if counted <= state.servingPods(of: write.object), let end = budgetOutdatedUntil[write.key.namespace] {
        budgetOutdatedUntil[write.key.namespace] = min(end, write.time)
      }
    default: break
    }
  }

  /// The numbers of replicas that a controller may still act on.
  private func replicas(of owner: AnyObjectView) -> [Int] {
    state.history(of: owner.uid).filter { $0.object.generation >= owner.status["observedGeneration"].integer ?? 0 }
      .compactMap { $0.new["spec"]["replicas"].int ?? $0.new["spec"]["parallelism"].int }
  }

  private func checkPod(_ write: Write) {
    let pod = PodView(write.object.object)
    if write.isCreation {
      story.check(state.largePodCount <= Manifest.largePods, .exactCounts, pod, "exceeds the quota")
    } else if PodView(write.old).nodeName != pod.nodeName, pod.requests["memory"].value > 0,
      let node = state.find("Node", named: pod.nodeName)
    {
      story.check(state.freeMemory(on: node) >= 0, .exactCounts, pod, "doesn't fit on \(node.name)")
    }
    guard let owner = state.find(uid: pod.controllerUID) else { return }
    if pod.phase == .succeeded, successes[owner.uid]?[pod.uid] == nil {
      successes[owner.uid, default: [:]][pod.uid] =
        !pod.isBeingDeleted && pod.isTracked && state.history(of: pod.uid)[0].object.controllerUID == owner.uid
      checkCompletions(of: owner)
    }
    guard write.isCreation, !upset.contains(owner.uid), owner.object["kind"] != "StatefulSet",
      let most = replicas(of: owner).max()
    else { return }
    let count: Int = state.activePods(of: owner.uid).count
    story.check(count <= most, .exactCounts, owner, "has \(count) pods, and wants \(most)")
  }

  private func checkCompletions(of job: AnyObjectView) {
    guard let completions = job.spec["completions"].int, !job.isBeingDeleted else { return }
    let (pods, counted) = (successes[job.uid] ?? [:], job.status["succeeded"].int ?? 0)
    story.check(counted <= pods.count, .exactCounts, job, "counts \(counted) successes of \(pods.count)")
    story.check(
      pods.values.count { $0 } <= completions || upset.contains(job.uid), .exactCounts, job,
      "has run to success more than \(completions) times")
  }

  private func checkBudget(_ write: Write) {
    guard write.object.app == "web", PodView(write.old).isServing, !PodView(write.new).isServing else { return }
    guard let budget = state.find("PodDisruptionBudget", write.key.namespace, named: write.object.app),
      let request = write.request, request.request.target.segments.last == "eviction", !write.isLate,
      request.startTime > state.history(of: budget.uid)[0].time
    else {
      budgetOutdatedUntil[write.key.namespace] = .seconds(Int32.max)
      return
    }
    if budgetOutdatedUntil[budget.namespace] ?? .zero >= request.startTime { return }
    story.check(
      state.servingPods(of: budget) >= budget.spec["minAvailable"].int ?? 0,
      .exactCounts, budget, "allowed an eviction that leaves \(state.servingPods(of: budget)) pods")
  }

  private func noteDeployment(_ write: Write) {
    let (deployment, wanted) = (write.object, write.new["spec"]["replicas"])
    if wanted != write.old["spec"]["replicas"] || deployment.isBeingDeleted {
      undisturbed.remove(deployment.uid)
    } else if ["replicas", "updatedReplicas", "availableReplicas"].allSatisfy({ deployment.status[$0] == wanted }),
      deployment.status["observedGeneration"].integer == deployment.generation,
      state.servingPods(of: deployment) == wanted.int
    {
      undisturbed.insert(deployment.uid)
    }
  }

  private func checkAvailability(_ write: Write) {
    guard PodView(write.old).isServing, !PodView(write.new).isServing, let set = write.object.controllerUID,
      let owner = state.find(uid: state.find(uid: set)?.controllerUID), undisturbed.contains(owner.uid)
    else { return }
    let deployment = DeploymentView(owner.object)
    guard write.program == .controllers, write.beginsDeletion, write.object.condition("DisruptionTarget") == nil,
      upset.isDisjoint(with: [set, owner.uid]), !deployment.isRecreate,
      state.find("Namespace", named: owner.namespace)?.isBeingDeleted == false
    else {
      undisturbed.remove(owner.uid)
      return
    }
    let least: Int = (owner.spec["replicas"].int ?? 0) - Int(deployment.maxUnavailable)
    story.check(state.servingPods(of: owner) >= least, .exactCounts, owner, "has fewer than \(least) available pods")
  }

  private func checkRollout(_ write: Write) {
    let change: Int = (write.object.spec["replicas"].int ?? 0) - (write.old["spec"]["replicas"].int ?? 0)
    guard change != 0, let owner = state.find(uid: write.object.controllerUID), !upset.contains(owner.uid),
      case let wanted = replicas(of: owner), let least = wanted.min(), let most = wanted.max()
    else { return }
    let deployment = DeploymentView(owner.object)
    let total: Int = state.all("ReplicaSet").filter { $0.controllerUID == owner.uid && !$0.isBeingDeleted }
      .reduce(0) { $0 + ($1.spec["replicas"].int ?? 0) }
    if change > 0 {
      // A surge in percent is a share of the size that the controller has seen, which may be the larger, older one.
      var largest: Value = owner.object
      largest["spec"]["replicas"] = Value(most)
      let surge: Int = Int(DeploymentView(largest).maxSurge)
      story.check(total <= most + surge, .exactCounts, owner, "surges to \(total) of \(most) pods")
    } else if !deployment.isRecreate, !owner.isBeingDeleted {
      story.check(
        total >= least - Int(deployment.maxUnavailable), .exactCounts, owner, "keeps \(total) of \(least) pods")
    }
  }
}

extension ClusterState {
  /// The number of active pods that count against the quota.
  var largePodCount: Int {
    pods.count { $0.namespace == Manifest.namespaces[0] && $0.spec.has("activeDeadlineSeconds") && $0.isActive }
  }
}
