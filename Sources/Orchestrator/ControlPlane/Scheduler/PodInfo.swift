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
  let hasResourceClaims: Bool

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
    hasResourceClaims = !pod.object["spec"]["resourceClaims"].isEmpty
    isCordonTolerated = pod.tolerates([
      "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule",
    ])
  }
}
