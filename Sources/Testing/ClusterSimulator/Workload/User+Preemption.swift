import KubeAPI
import KubeClient
import SimulatedMachines

extension User {
  /// A Deployment has a pod on every node, and an urgent pod can't run beside any of them. Either side or both state
  /// the anti-affinity. The urgent pod ends by itself, so that the Deployment recovers even on a single node.
  func preemptForAntiAffinity() async throws {
    func avoiding(_ app: Value) -> Value {
      let term: Value = ["topologyKey": "kubernetes.io/hostname", "labelSelector": ["matchLabels": ["app": app]]]
      return ["podAntiAffinity": [Placement.required: [term]]]
    }
    guard state.find("Deployment", namespace, named: "crowd") != nil else {
      var spec: Value = Manifest.podSpec()
      if oneIn(2) { spec["affinity"] = avoiding("hermit") }
      let crowd: Value = Manifest.workload("crowd", pod: spec, ["replicas": Value(state.all("Node").count + 1)])
      return try await toggle(.deployments, crowd)
    }
    var spec: Value = Manifest.podSpec(ends: true)
    spec["priorityClassName"] = "urgent"
    if !oneIn(4) { spec["affinity"] = avoiding("crowd") }
    var pod: Value = Manifest.object("hermit", spec)
    pod["metadata"]["name"] = Value("hermit-\(world.dice.below(2))")
    try await toggle(.pods, pod)
  }
}
