import Containers
import KubeAPI
import KubeClient
import SimulatedMachines

/// A version of a daemon that makes its node NotReady, as a bad driver or firewall does.
enum HarmfulDaemon {
  static let version: String = "harmful"
  private static let outage: Duration = .seconds(90)

  static func harm(_ node: SimulatedNode, ifStarted sandbox: SandboxStatus, _ story: Story) {
    guard sandbox.containers.contains(where: { $0.imageReference.hasSuffix(version) }) else { return }
    story.troubledMachines.insert(node.machine.name)
    node.runtime.sickUntil = max(node.runtime.sickUntil, min(world.uptime + outage, node.runtime.endOfFaults))
  }
}

/// Mistakes with DaemonSets and StatefulSets, whose damage the controllers must limit.
extension User {
  func releaseHarmfulDaemon() async throws {
    guard let set: AnyObjectView = state.find("DaemonSet", namespace, named: "agent") else {
      return try await useDaemonSet()
    }
    guard set.status["numberAvailable"].int ?? 0 > 1 else { return }
    try await release(HarmfulDaemon.version, of: set, .daemonSets)
  }

  /// Undoes a scale-down, or deletes the first pod during an update that is stuck and has no partition.
  func mishandleStatefulSet() async throws {
    guard let set: AnyObjectView = state.find("StatefulSet", namespace, named: "db") else {
      return try await useStatefulSet()
    }
    func change(_ spec: Value) async throws {
      try await client.patch(.statefulSets, namespace: namespace, name: set.name, .merge, ["spec": spec])
    }
    guard set.status["readyReplicas"].int ?? 0 > 1 else { return }
    if set.status["currentRevision"] != set.status["updateRevision"] {
      try await client.delete(.pods, namespace: namespace, name: "db-\(StatefulSetRules.ordinals(set.spec).lowerBound)")
    } else if oneIn(2) {
      try await change(["replicas": 1, "persistentVolumeClaimRetentionPolicy": ["whenScaled": "Delete"]])
      try await world.sleep(for: .seconds(1))
      try await change(["replicas": 3])
    } else {
      let strategy: Value = ["op": "replace", "path": "/spec/updateStrategy", "value": ["type": "RollingUpdate"]]
      try await client.patch(.statefulSets, namespace: namespace, name: set.name, .json, [strategy])
      try await release(Behaviour.unready.rawValue, of: set, .statefulSets)
    }
  }

  private func release(_ version: String, of set: AnyObjectView, _ type: ResourceType) async throws {
    var template: Value = Behaviour.newTemplate
    template["metadata"]["annotations"]["version"] = Value(version)
    template["spec"]["containers"][0]["image"] = Value("app:\(version)")
    try await client.patch(
      type, namespace: namespace, name: set.name, .strategicMerge, ["spec": ["template": template]])
  }
}
