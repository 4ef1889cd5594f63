import Containers
import KubeAPI
import Primitives

/// How containers and pods end: by deletion, by their own end, by a failed probe.
extension PodLifecycle {
  /// The API wants the pod gone: stop its containers, then remove everything, the object last.
  mutating func terminate(_ plan: inout Plan) {
    plan.isFinal = true
    let running = plan.running
    stop(running, grace: plan.pod.deletionGraceSeconds ?? 0, &plan)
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
    let running = plan.running
    stop(running, grace: eviction?.graceSeconds ?? plan.pod.graceSeconds, &plan)
    guard running.isEmpty else { return }
    for sandbox in plan.sandboxes where sandbox.isReady { plan.act(.stopSandbox(sandbox.id)) }
  }

  /// Stops the pod's containers in order: all but the sidecars at once, then the sidecars, the one that was
  /// started last first, because the earlier ones may serve it.
  ///
  /// They share one grace period. All preStop hooks begin with it, also those of sidecars that have yet to wait for
  /// their turn; once it is over nobody waits any longer.
  mutating func stop(_ running: [ContainerStatus], grace: Int64, _ plan: inout Plan) {
    guard !running.isEmpty else { return }
    // A second deletion may leave less time.
    let isHurried = ending.map { grace < $0.graceSeconds } ?? false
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
    let others = running.filter { !sidecars.contains($0.name) }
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
    for container in plan.pod.initContainers + plan.pod.containers {
      guard let latest = plan.latest(container), case .running = latest.state else { continue }
      probes.follow(
        latest.id, container.probes, recorded: plan.pod.recordedStatus(container.name))
    }
    let known = Set(plan.sandboxes.flatMap(\.containers).map(\.id))
    probes.keep(only: known)
    outdated.formIntersection(known)
    preparations = preparations.filter { known.contains($0.key) }
  }

  /// Takes a probe's result and returns what to tell about it.
  mutating func probed(
    _ kind: ProbeKind, _ id: ContainerID, name: String, _ outcome: ProbeTracker.Outcome
  ) -> Announcement? {
    probes.record(kind, of: id, name: name, outcome)
  }

  /// Ends a running container whose liveness or startup probe has failed, or whose image isn't what the manifest
  /// names any more. The latter starts again whatever the restart policy.
  mutating func stopIfDue(
    _ container: PodManifest.Container, _ latest: ContainerStatus, _ plan: inout Plan
  ) {
    guard !latest.isStopping else { return }
    if latest.imageReference != container.image {
      outdated.insert(latest.id)
      plan.act(
        .stopContainer(
          latest.id, name: container.name, graceSeconds: plan.pod.graceSeconds,
          message: "Container \(container.name) definition changed, will be restarted"))
      return
    }
    guard let (kind, settings) = probes.failedProbe(latest.id) else { return }
    let consequence = container.restartPolicy == .never ? "" : ", will be restarted"
    plan.act(
      .stopContainer(
        latest.id, name: container.name,
        graceSeconds: settings.graceSeconds ?? plan.pod.graceSeconds,
        message: "Container \(container.name) failed \(kind.rawValue) probe\(consequence)"))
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
