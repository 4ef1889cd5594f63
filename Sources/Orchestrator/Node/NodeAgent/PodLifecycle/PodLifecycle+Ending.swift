import Containers
import KubeAPI
import Primitives

/// How containers and pods end: by deletion, by their own end, by a failed probe.
extension PodLifecycle {
  /// How long the containers of a pod that ends get to stop.
  func graceSeconds(of pod: PodManifest) -> Int64 {
    [pod.deletionGraceSeconds, eviction?.graceSeconds].compactMap(\.self).min() ?? pod.graceSeconds
  }

  /// The API wants the pod gone: stop its containers, then remove everything, the object last.
  mutating func terminate(_ plan: inout Plan) {
    plan.isFinal = true
    let running = plan.running
    stop(running, grace: graceSeconds(of: plan.pod), &plan)
    guard running.isEmpty else { return }
    for sandbox in plan.sandboxes { plan.act(.removeSandbox(sandbox.id)) }
    guard plan.sandboxes.isEmpty else { return }
    if !hasRemovedFiles {
      plan.act(.removeFiles)
    } else if !hasDeletedObject {
      plan.act(.deleteObject)
    }
  }

  /// The pod has come to its end but stays in the API: nothing may run, and its network is free, but
  /// what its containers left (records, logs) stays to be seen.
  mutating func wind(down plan: inout Plan) {
    stop(plan.running, grace: graceSeconds(of: plan.pod), &plan)
    guard plan.running.isEmpty else { return }
    for sandbox in plan.sandboxes where sandbox.isReady { plan.act(.stopSandbox(sandbox.id)) }
  }

  /// Stops the pod's containers in order: all but the sidecars at once, then the sidecars, the one that was
  /// started last first, because the earlier ones may serve it.
  ///
  /// They share one grace period. All preStop hooks begin with it, also those of sidecars that have yet to wait for
  /// their turn; once it is over nobody waits any longer.
  mutating func stop(_ running: [ContainerStatus], grace: Int64, _ plan: inout Plan) {
    guard !running.isEmpty else { return }
    // Even without a grace period the preStop hooks get a second.
    let grace: Int64 = max(1, grace)
    // A second deletion may leave less time.
    let isHurried: Bool =
      ending.map { grace < $0.graceSeconds && plan.now.since($0.since) < .seconds($0.graceSeconds - grace) } ?? false
    // What has been asked to stop for another reason may have got more time, too.
    let isFirst = self.ending == nil
    let fresh = (since: plan.now, graceSeconds: grace)
    var ending = isHurried ? fresh : ending ?? fresh
    // The clock may have been set back.
    ending.since = min(ending.since, plan.now)
    self.ending = ending
    let end = ending.since.adding(.seconds(ending.graceSeconds))
    let left = max(Limits.leastGraceSeconds, end.since(plan.now).components.seconds)
    let isOver = plan.now >= end

    let sidecars = plan.pod.initContainers.filter(\.isSidecar).map(\.name)
    // A debugger's shell ignores SIGTERM, and would use up the sidecars' time.
    let ignored: [String] = sidecars + plan.pod.ephemeralContainers.map(\.name)
    let others = running.filter { !ignored.contains($0.name) }
    let last = sidecars.last { name in running.contains { $0.name == name } }
    for container in running {
      let isSidecar = sidecars.contains(container.name)
      if isSidecar, !isOver, !others.isEmpty || container.name != last {
        plan.wake(at: end)
        if preparations[container.id] == nil, plan.pod.container(container.name)?.preStop != nil {
          plan.act(.prepareStop(container.id, name: container.name, graceSeconds: left))
        }
        continue
      }
      // Its turn has come; a hook that still runs says when it has ended.
      let given = probes.failedProbe(container.id)?.settings.graceSeconds ?? plan.pod.graceSeconds
      let isAsked = container.isStopping && !isHurried && !(isFirst && grace < given)
      if isAsked || preparations[container.id] == false && !isOver { continue }
      plan.act(
        .stopContainer(
          container.id, name: container.name, graceSeconds: isSidecar ? min(grace, left) : grace,
          message: "Stopping container \(container.name)"))
    }
  }

  mutating func followProbes(_ plan: Plan) {
    for container in plan.pod.initContainers + plan.pod.containers where !awaitsPostStart(container, plan) {
      guard let latest = plan.latest(container), case .running = latest.state else { continue }
      probes.follow(
        latest.id, container.probes, recorded: plan.pod.recordedStatus(container.name))
    }
    let known = Set(plan.sandboxes.flatMap(\.containers).map(\.id))
    probes.keep(only: known)
    postStartResults = postStartResults.filter { known.contains($0.key) }
    outdated.formIntersection(known)
    preparations = preparations.filter { known.contains($0.key) }
  }

  /// Takes a probe's result and returns what to tell about it.
  mutating func probed(
    _ kind: ProbeKind, _ id: ContainerID, name: String, _ outcome: ProbeTracker.Outcome
  ) -> Announcement? {
    probes.record(kind, of: id, name: name, outcome)
  }

  /// Runs a running container's postStart hook. Ends the container if that hook or its liveness or startup probe has
  /// failed, or if the manifest names another image; in the last case it starts again whatever the restart policy.
  mutating func supervise(_ container: PodManifest.Container, _ latest: ContainerStatus, _ plan: inout Plan) {
    guard !latest.isStopping else { return }
    func sentence(_ cause: String, restarts: Bool) -> String {
      container.isSidecar
        ? "Init container \(container.name) \(cause)"
        : "Container \(container.name) \(cause)\(restarts ? ", will be restarted" : "")"
    }
    var grace: Int64 = plan.pod.graceSeconds
    let message: String
    if latest.imageReference != container.image {
      outdated.insert(latest.id)
      message = sentence("definition changed", restarts: true)
    } else if awaitsPostStart(container, plan) {
      if postStartResults[latest.id] == nil { return plan.act(.runPostStart(latest.id, name: container.name)) }
      message = "FailedPostStartHook"
    } else if let (kind, settings) = probes.failedProbe(latest.id) {
      grace = settings.graceSeconds ?? grace
      message = sentence("failed \(kind.rawValue) probe", restarts: container.restartPolicy != .never)
    } else {
      return
    }
    plan.act(.stopContainer(latest.id, name: container.name, graceSeconds: grace, message: message))
  }

  /// Removes attempts and lost sandboxes that nothing needs any more.
  func prune(_ plan: inout Plan) {
    guard !plan.pod.isDeleted else { return }
    var kept: Set<ContainerID> = []
    for containers in plan.attempts.values {
      for (index, container) in containers.enumerated() {
        if index < Limits.keptAttempts {
          kept.insert(container.id)
        } else if case .exited = container.state {
          plan.act(.removeContainer(container.id))
        }
      }
    }
    for sandbox in plan.sandboxes.dropLast() where !sandbox.isReady {
      if !sandbox.containers.contains(where: { kept.contains($0.id) }) {
        plan.act(.removeSandbox(sandbox.id))
      }
    }
  }
}
