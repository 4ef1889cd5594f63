import KubeAPI

@testable import Scheduler

/// Nodes and pods with the constraints that make pods depend on each other.
struct RandomObjects {
  static let required = "requiredDuringSchedulingIgnoredDuringExecution"
  static let ordinal = "apps.kubernetes.io/pod-index"
  var random: SplitMix

  mutating func below(_ bound: Int) -> Int { Int.random(in: 0..<bound, using: &random) }
  mutating func pick(_ values: Value...) -> Value { values[below(values.count)] }

  mutating func node(_ number: Int) -> NodeView {
    NodeView([
      "metadata": ["name": "n\(number)", "labels": [Topology.hostKey: "n\(number)", "rack": pick("r1", "r2")]],
      "status": ["allocatable": ["cpu": pick("2", "4"), "memory": "4Gi", "pods": "5"]],
    ])
  }

  mutating func nodeSelector() -> Value {
    let name: Value = ["n\(below(4))"]
    let (host, rack): (Value, Value) = (
      ["key": Value(Topology.hostKey), "operator": pick("In", "In", "NotIn"), "values": name],
      ["key": "rack", "operator": "In", "values": ["r1"]]
    )
    let field: Value = ["key": "metadata.name", "operator": pick("In", "NotIn"), "values": name]
    let terms = pick(
      [["matchExpressions": [host]]], [["matchExpressions": [host, rack]]], [["matchFields": [field]]],
      [["matchExpressions": [host]], ["matchExpressions": [rack]]])
    return ["nodeSelectorTerms": terms]
  }

  mutating func term() -> Value {
    var term: Value = ["topologyKey": pick("rack", Value(Topology.hostKey)), "maxSkew": 1]
    term["labelSelector"]["matchLabels"] = pick(["app": "a"], ["app": "b"], [Self.ordinal: "1"])
    term["namespaceSelector"] = pick(nil, nil, [:])
    term["matchLabelKeys"] = pick(nil, nil, nil, [Value(Self.ordinal)])
    return term
  }

  mutating func pod(_ name: String) -> PodView {
    var pod = Self.pod(name, cpu: pick("0", "500m", "1", "2", "2001m")).object
    pod["metadata"]["namespace"] = pick("x", "x", "y")
    pod["metadata"]["labels"] = ["app": pick("a", "b")]
    pod["metadata"]["labels"][Self.ordinal] = pick(nil, "0", "1")
    pod["spec"]["priority"] = pick(0, 0, 1, 2)
    pod["spec"]["containers"][0]["resources"]["requests"]["memory"] = pick(nil, "1Gi", "3Gi")
    if below(4) == 0 { pod["spec"]["topologySpreadConstraints"] = [term()] }
    for kind in ["podAffinity", "podAntiAffinity"] where below(5) == 0 {
      pod["spec"]["affinity"][kind][Self.required] = [term()]
    }
    if below(4) == 0 { pod["spec"]["affinity"]["nodeAffinity"][Self.required] = nodeSelector() }
    if below(6) == 0 { pod["spec"]["nodeSelector"] = ["rack": "r2"] }
    if below(5) == 0 { pod["spec"]["containers"][0]["ports"] = [["hostPort": 80]] }
    return PodView(pod)
  }

  static func pod(_ name: String, cpu: Value) -> PodView {
    let owner: Value = ["kind": "ReplicaSet", "name": "set", "uid": "set", "controller": true]
    return PodView([
      "metadata": ["name": Value(name), "uid": Value(name), "ownerReferences": [owner]],
      "spec": ["containers": [["resources": ["requests": ["cpu": cpu]]]]],
    ])
  }
}
