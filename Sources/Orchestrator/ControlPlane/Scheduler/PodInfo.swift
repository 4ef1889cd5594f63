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
  let disks: [InlineDisk]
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
    disks = InlineDisk.all(of: pod)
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

  var selectsAllNodes: Bool { labels.isEverything && affinity.isNull }

  /// The nodes to which the required affinity confines the pod by name, as a DaemonSet's does; nil if it doesn't.
  var namedNodes: Set<String>? {
    var all: Set<String>?
    for term in affinity["nodeSelectorTerms"].elements {
      let lists: [[String]] = term["matchFields"].elements.filter { $0["operator"] == "In" }.map(\.["values"].strings)
      guard let first: [String] = lists.first else { return nil }
      all = lists.reduce(Set(first)) { $0.intersection($1) }.union(all ?? [])
    }
    return all
  }

  /// Whether the pod's node selector and required node affinity allow a node.
  func selects(_ node: NodeView) -> Bool { labels.matches(node.labels) && NodeSelector.matches(affinity, node) }
}
