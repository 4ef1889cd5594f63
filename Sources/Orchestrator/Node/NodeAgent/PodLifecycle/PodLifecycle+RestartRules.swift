import Containers
import KubeAPI

/// The action `RestartAllContainers`: the pod starts over in the same sandbox, init containers first.
///
/// Each container is created with the number of its *round*. When one of the newest round exits with a code that such
/// a rule names, it is the *trigger*, and the pod is in the next round. Containers of earlier rounds are *superseded*:
/// they are killed, and their exits decide nothing.
///
/// All of that follows from the runtime's records. So an agent that restarts midway, or can't reach the API, neither
/// skips a restart nor repeats it. Source: Kubernetes, KEP-5532.
extension PodLifecycle {
  /// Kills the superseded containers. Returns whether the round may start containers.
  mutating func endEarlierRounds(_ plan: inout Plan) -> Bool {
    var mayStart: Bool = true
    for container in plan.pod.initContainers + plan.pod.containers {
      guard let latest: ContainerStatus = plan.latest(container), plan.isSuperseded(latest) else { continue }
      guard case .running = latest.state else {
        plan.waiting[container.name] = ("RestartingAllContainers", "")
        continue
      }
      mayStart = false
      // `isStopping` alone isn't enough: an earlier stop may have given the container a grace period.
      guard !latest.isStopping || !killed.contains(latest.id) else { continue }
      killed.insert(latest.id)
      plan.act(.stopContainer(latest.id, name: container.name, graceSeconds: 0, message: "Restarting all containers"))
    }
    guard mayStart else { return false }
    killed = []
    // The whole pod waits for the trigger's back-off.
    guard let trigger: PodManifest.Container = plan.trigger?.container else { return true }
    return next(trigger, &plan, isInit: plan.pod.initContainers.contains(trigger)) != nil
  }
}

extension PodLifecycle.Plan {
  /// - Parameter replaced: containers that the agent has stopped for an image change or a resize. Their exits don't
  ///   trigger a restart.
  mutating func findRound(ignoring replaced: Set<ContainerID>) {
    let containers: [PodManifest.Container] = pod.initContainers + pod.containers
    round = containers.compactMap { latest($0)?.round }.max() ?? 0
    for container in containers {
      guard let last: ContainerStatus = latest(container), last.round == round, case .exited(let exit) = last.state,
        container.action(after: exit.code) == "RestartAllContainers", !replaced.contains(last.id),
        trigger.map({ exit.finishedAt < $0.exit.finishedAt }) ?? true
      else { continue }
      trigger = (container, exit)
    }
    if trigger != nil { round += 1 }
  }

  func isSuperseded(_ container: ContainerStatus) -> Bool { container.round < round }

  /// Whether a container belongs to the current sandbox and the current round.
  func isCurrent(_ container: ContainerStatus) -> Bool { isInCurrentSandbox(container) && !isSuperseded(container) }
}

extension PodManifest.Container {
  var mayRestartAll: Bool { restartRules.contains { $0["action"] == "RestartAllContainers" } }

  /// The action of the first rule that matches an exit code.
  func action(after code: Int) -> String? {
    restartRules.first { rule in
      let isListed: Bool = rule["exitCodes"]["values"].elements.contains { $0.int == code }
      return rule["exitCodes"]["operator"].string == (isListed ? "In" : "NotIn")
    }?["action"].string
  }
}
