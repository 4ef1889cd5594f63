import Containers
import KubeAPI

/// How running containers get other amounts of CPU and memory.
///
/// ```
///   the pod asks ──the node agrees──▶ allocation ──in place, or by a restart──▶ what the containers have
///        └── it doesn't (yet): PodResizePending        └── until all have it: PodResizeInProgress
/// ```
///
/// Nothing of it has to be remembered: the runtime keeps with each container what it got, and after a restart of the
/// agent the node is asked again. Source: Kubernetes, "Resize CPU and Memory Resources assigned to Containers".
extension PodLifecycle {
  /// What the node says to a resize.
  enum ResizeVerdict: Sendable, Equatable {
    case granted
    /// There is no room now.
    case deferred(String)
    /// There never will be.
    case infeasible(String)
  }

  /// A resize that the node hasn't agreed to.
  struct PendingResize: Sendable, Equatable {
    var reason: String
    var message: String
    var generation: Int64
  }

  // MARK: Agreeing

  /// Whether the pod asks for something else than it was promised, so that the node has to be asked.
  mutating func wantsResize(_ pod: PodManifest, _ sandboxes: [SandboxStatus]) -> Bool {
    noteAllocation(of: pod, sandboxes)
    if allocation != PodAllocation(askedBy: pod.object) { return true }
    pendingResize = nil
    return false
  }

  /// Takes what the node has said, and returns what to tell about it.
  mutating func resizeJudged(_ verdict: ResizeVerdict, of pod: PodManifest) -> Announcement? {
    let pending: PendingResize
    let generation: Int64 = pod.object["metadata"]["generation"].integer ?? 0
    switch verdict {
    case .granted:
      allocation = PodAllocation(askedBy: pod.object)
      pendingResize = nil
      resizeFailure = nil
      resizeGeneration = generation
      return Self.resizeAnnouncement("ResizeStarted", "Pod resize started", pod, generation)
    case .deferred(let text): pending = PendingResize(reason: "Deferred", message: text, generation: generation)
    case .infeasible(let text): pending = PendingResize(reason: "Infeasible", message: text, generation: generation)
    }
    defer { pendingResize = pending }
    if resizeGeneration == generation { resizeGeneration = nil }
    // The message changes with every pod that comes or goes, which is not worth an event.
    if pending.reason == pendingResize?.reason, generation == pendingResize?.generation { return nil }
    return Self.resizeAnnouncement(
      "Resize\(pending.reason)", "Pod resize \(pending.reason)", pod, generation, error: pending.message)
  }

  /// The pod as if it asked for what it was promised.
  func allocated(_ pod: PodManifest) -> PodManifest {
    allocation.map { PodManifest($0.applied(to: pod.object)) } ?? pod
  }

  /// What was promised before the agent looked at the pod for the first time is what its containers have.
  mutating func noteAllocation(of pod: PodManifest, _ sandboxes: [SandboxStatus]) {
    guard allocation == nil else { return }
    var held: [String: Value] = [:]
    let view: PodView = PodView(pod.object)
    resizeGeneration = view.condition("PodResizeInProgress").map { $0["observedGeneration"].integer ?? 0 }
    // Without a record, as after a reboot, only the status keeps a container from getting a refused resize.
    let wasRefused: Bool = view.condition("PodResizePending") != nil
    for container in pod.initContainers + pod.containers where wasRefused {
      held[container.name] = pod.recordedStatus(container.name).find("resources")
    }
    for container in sandboxes.flatMap(\.containers).sorted(by: { $0.attempt < $1.attempt }) {
      if let resources = container.resources { held[container.name] = resources }
    }
    allocation = PodAllocation(askedBy: pod.object, held: held)
    if wasRefused, pod.object["spec"].has("resources"), let podLevel: Value = pod.object["status"].find("resources") {
      allocation?.podLevel = podLevel
    }
    let newest: [ContainerStatus] = sandboxes.flatMap(\.containers).reversed()
    let running: ContainerStatus? = newest.first { if case .running = $0.state { true } else { false } }
    if let podLevel: Value = (running ?? newest.first)?.podResources { allocation?.podLevel = podLevel }
  }

  // MARK: Doing

  /// Brings a running container to what it was promised.
  mutating func resize(_ container: PodManifest.Container, _ latest: ContainerStatus, _ plan: inout Plan) {
    guard !latest.isStopping, probes.failedProbe(latest.id) == nil, !outdated.contains(latest.id),
      let held = latest.resources, let allocation
    else { return }
    // An ephemeral container has only the pod's limits.
    let promised: Value = allocation.containers[container.name] ?? held
    // A record of an earlier release gets the pod-level resources by an update that changes no limit.
    guard held != promised || latest.podResources ?? [:] != allocation.podLevel else { return }
    if let failure = resizeFailure, failure.isWaiting(at: plan.now) { return plan.wake(at: failure.retryAt) }
    if container.isSidecar || plan.pod.containers.contains(container),
      Self.needsRestart(
        plan.pod.specification(of: container.name),
        from: Self.inheritingLimits(held, from: latest.podResources ?? allocation.podLevel),
        to: Self.inheritingLimits(promised, from: allocation.podLevel))
    {
      resizeRestarts.insert(latest.id)
      plan.act(
        .stopContainer(
          latest.id, name: container.name, graceSeconds: plan.pod.graceSeconds,
          message: "Container \(container.name) resize requires restart"))
    } else {
      plan.act(.resizeContainer(latest.id, name: container.name))
    }
  }

  /// A running container couldn't get other resources. Returns an event for the first failure alone.
  mutating func resizeFailed(_ message: String, _ pod: PodManifest, now: Timestamp) -> Announcement? {
    // The wait doesn't grow: a smaller memory limit may fit only for a short while.
    defer { resizeFailure = Self.failure(after: nil, "Error", message, now) }
    guard resizeFailure == nil else { return nil }
    return Self.resizeAnnouncement("ResizeError", "Pod resize error", pod, resizeGeneration ?? 0, error: message)
  }

  private static func inheritingLimits(_ resources: Value, from podLevel: Value) -> Value {
    var resources: Value = resources
    for limit in podLevel["limits"].members { resources["limits"].setDefault(limit.key, to: limit.value) }
    return resources
  }

  private static func needsRestart(_ specification: Value, from held: Value, to promised: Value) -> Bool {
    specification["resizePolicy"].elements.contains { policy in
      guard policy["restartPolicy"] == "RestartContainer", let name = policy["resourceName"].string else {
        return false
      }
      return ["limits", "requests"].contains { held[$0][name].quantity != promised[$0][name].quantity }
    }
  }

  /// Whether a container has yet to get what it was promised.
  func isResizing(_ container: PodManifest.Container, _ plan: Plan) -> Bool {
    guard let latest = plan.latest(container) else { return false }
    if resizeRestarts.contains(latest.id) { return true }
    guard case .running = latest.state, let held = latest.resources else { return false }
    return held != allocation?.containers[container.name] ?? held
      || latest.podResources.map { $0 != allocation?.podLevel } ?? false
  }

  func isResizing(_ plan: Plan) -> Bool {
    (plan.pod.containers + plan.pod.initContainers + plan.pod.ephemeralContainers).contains { isResizing($0, plan) }
  }

  /// Tells once that all containers have what they were promised.
  mutating func followResize(_ plan: inout Plan) {
    resizeRestarts.formIntersection(plan.sandboxes.flatMap(\.containers).map(\.id))
    guard let generation: Int64 = resizeGeneration, !isResizing(plan) else { return }
    // After a restart of the agent, the node may have yet to grant the resize again.
    if generation == plan.pod.object["metadata"]["generation"].integer,
      allocation != PodAllocation(askedBy: plan.pod.object)
    {
      return
    }
    resizeGeneration = nil
    resizeFailure = nil
    plan.decision.announcements.append(
      Self.resizeAnnouncement("ResizeCompleted", "Pod resize completed", allocated(plan.pod), generation))
  }

  // MARK: Telling

  /// Adds the requests that the node has reserved for the whole pod, and the pod-level resources that are in effect.
  func addPodResources(to status: inout Value, _ plan: Plan) {
    guard let allocation else { return }
    var pod: Value = allocation.applied(to: plan.pod.object)
    pod["spec"].remove("overhead")
    for (name, amount) in PodView(pod).requests.amounts { status["allocatedResources"][name] = Value("\(amount)") }
    let held: Value = plan.running.compactMap(\.podResources).first { $0 != allocation.podLevel } ?? allocation.podLevel
    if !held.isEmpty { status["resources"] = held }
  }

  /// An event with all containers' resources, in Kubernetes' form.
  static func resizeAnnouncement(
    _ reason: String, _ text: String, _ pod: PodManifest, _ generation: Int64, error: String? = nil
  ) -> Announcement {
    var summary: Value = [:]
    for list in ["initContainers", "containers"] {
      for container in pod.object["spec"][list].elements {
        summary[list].append(["name": container["name"], "resources": container["resources"]])
      }
    }
    summary["generation"] = Value(generation)
    if let error { summary["error"] = Value(error) }
    return Announcement(
      isWarning: error != nil, reason: reason, message: "\(text): \(summary.jsonString)", container: "")
  }
}
