import Containers
import KubeAPI

/// A pod with the rule `RestartAllContainers`, and the check that each matching exit restarts it exactly once.
enum RestartRules {
  static let app: String = "gang"
  /// The container that exits with ``code`` in its first ``exits`` attempts.
  static let trigger: String = "trigger"
  static let code: Int = 42
  static let exits: Int = 2

  static var deployment: Value {
    var pod: Value = Manifest.podSpec()
    let rule: Value = ["action": "RestartAllContainers", "exitCodes": ["operator": "In", "values": [Value(code)]]]
    pod["initContainers"] = [["name": "task", "image": "app:1"]]
    pod["containers"].append([
      "name": Value(trigger), "image": "app:1", "restartPolicy": "Always", "restartPolicyRules": [rule],
    ])
    return Manifest.workload(app, pod: pod, ["replicas": 1])
  }

  /// Checks a sandbox's newest container against the earlier ones, independently of the kubelet's sync rounds.
  static func check(started sandbox: SandboxStatus, _ state: ClusterState, _ story: Story) {
    guard let pod: AnyObjectView = state.find(uid: sandbox.podUID),
      pod.spec["containers"].elements.last?.has("restartPolicyRules") == true
    else { return }
    let earlier: ArraySlice<ContainerStatus> = sandbox.containers.dropLast()
    guard let setup: Int = earlier.lastIndex(where: { $0.name == "task" }) else { return }
    let isDue: Bool = earlier[setup...].contains { exitCode($0) == code }
    switch sandbox.containers.last?.name {
    case "task":
      story.check(isDue || exitCode(earlier[setup]) != 0, .exactCounts, pod, "was restarted without a matching exit")
      let isAlone: Bool = !earlier.contains { if case .running = $0.state { true } else { false } }
      story.check(isAlone, .atMostOne, pod, "runs its init container beside a container from before the restart")
    case trigger: story.check(!isDue, .exactCounts, pod, "was not restarted after a matching exit")
    default: break
    }
  }

  private static func exitCode(_ container: ContainerStatus) -> Int? {
    if case .exited(let exit) = container.state { exit.code } else { nil }
  }
}
