import KubeAPI

/// What a pod asks of nodes, read once a cycle.
struct PodInfo {
  let view: PodView
  /// The only node that would do; empty for any.
  let nodeName: String
  let requests: ResourceAmounts
  /// Its CPU and memory.
  let compute: ComputeResources
  let hostPorts: [(protocol: String, address: String, port: Int64)]
  /// Labels that a node must have.
  let labels: LabelSelector
  /// Required node affinity; null for none.
  let affinity: Value
  /// Preferred node affinity.
  let preferences: [Value]
  let isCordonTolerated: Bool
  /// What a node must list in `status.declaredFeatures`.
  let requiredFeatures: [String]

  init(_ pod: PodView) {
    view = pod
    nodeName = pod.nodeName
    requests = pod.requests
    compute = ComputeResources(requested: requests)
    hostPorts = pod.hostPorts
    labels = LabelSelector(labels: pod.nodeSelector)
    let affinity = pod.object["spec"]["affinity"]["nodeAffinity"]
    self.affinity = affinity["requiredDuringSchedulingIgnoredDuringExecution"]
    preferences = affinity["preferredDuringSchedulingIgnoredDuringExecution"].elements
    func restartsAll(_ container: Value) -> Bool {
      container["restartPolicyRules"].elements.contains { $0["action"] == "RestartAllContainers" }
    }
    let needsRestarts: Bool =
      pod.containers.contains(where: restartsAll) || pod.initContainers.contains(where: restartsAll)
    requiredFeatures = needsRestarts ? ["RestartAllContainersOnContainerExits"] : []
    isCordonTolerated = pod.tolerates([
      "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule",
    ])
  }

  /// Whether the pod's node selector and required node affinity allow a node.
  func selects(_ node: NodeView) -> Bool { labels.matches(node.labels) && NodeSelector.matches(affinity, node) }
}
