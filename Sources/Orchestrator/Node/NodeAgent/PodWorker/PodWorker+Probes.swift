import Containers
import KubeAPI

/// The probes of the pod's running containers.
extension PodWorker {
  /// Has the probes run that the lifecycle wants now.
  func syncProbes() async {
    var wanted: [ProbeRunner.Key: ProbeRunner.Wanted] = [:]
    let sandbox = environment.runtime.pods(uid: pod.uid).last(where: \.isReady)
    var podState: [Value] = ["generation", "labels", "annotations"].map { pod.object["metadata"][$0] }
    for container in sandbox?.containers ?? [] {
      guard case .running(let since) = container.state else { continue }
      let isReady: Bool = lifecycle.probes.isReady(container.id)
      podState += [Value(container.id.rawValue), Value(isReady)]
      for (kind, settings) in lifecycle.probes.active(container.id, isLeaving: isLeaving) {
        wanted[ProbeRunner.Key(container: container.id, kind: kind)] = ProbeRunner.Wanted(
          settings: settings, name: container.name, startedAt: since, podStartedAt: sandbox?.createdAt ?? since,
          awaitsReadiness: kind == .readiness && !isReady)
      }
    }
    if wanted.isEmpty, probes == nil { return }
    let runner =
      probes
      ?? ProbeRunner(handlers) { [weak self] key, name, outcome, duration in
        await self?.probed(key, name, outcome, duration) ?? false
      }
    probes = runner
    await runner.run(wanted, address: address(sandbox), podState: podState)
  }

  func address(_ sandbox: SandboxStatus?) -> String? {
    pod.usesHostNetwork ? environment.addresses.first : sandbox?.address
  }

  /// Returns whether the container is ready.
  private func probed(
    _ key: ProbeRunner.Key, _ name: String, _ outcome: ProbeTracker.Outcome, _ duration: Duration
  ) -> Bool {
    let before = lifecycle.probes.verdict(key.container)
    let announcement = lifecycle.probed(key.kind, key.container, name: name, outcome)
    if let announcement { announce(announcement) }
    probeMetrics.record(key.kind, outcome, duration, container: name, of: pod)
    if lifecycle.probes.verdict(key.container) != before { poke() }
    return lifecycle.probes.isReady(key.container)
  }
}
