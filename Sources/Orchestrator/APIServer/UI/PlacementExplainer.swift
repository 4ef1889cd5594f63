import KubeAPI
import Scheduler
import Synchronization

/// `martlet explain` for the page: decided here, where the objects are, and cut to what a person reads.
final class PlacementExplainer: Sendable {
  enum Limits {
    /// Nodes that are told in full, the best first. The others are counted by their reasons.
    static let nodes = 20
  }

  struct Objects: Sendable {
    let nodes, pods, namespaces, budgets, claims, volumes, classes: ArraySlice<StoredObject>
  }

  /// An explanation parses every pod and node, so there is one at a time.
  private let isBusy = Atomic(false)

  func explain(_ stored: StoredObject, _ objects: Objects) async throws(StatusError) -> Value {
    guard !isBusy.exchange(true, ordering: .acquiring) else {
      throw .tooManyRequests("another scheduling explanation is in progress", retryAfterSeconds: 1)
    }
    defer { isBusy.store(false, ordering: .releasing) }
    let pod = PodView(stored.value)
    let explanation = Explanation(
      anew: pod, nodes: await objects.nodes.parsed(), pods: await objects.pods.parsed(),
      namespaces: await objects.namespaces.parsed(), budgets: await objects.budgets.parsed(),
      claims: await objects.claims.parsed(), volumes: await objects.volumes.parsed(),
      classes: await objects.classes.parsed())
    var objections: [String: Int] = [:]
    for node in explanation.nodes {
      for reason in node.filters.flatMap(\.reasons) { objections[reason, default: 0] += 1 }
    }
    let ranked = explanation.nodes.sorted {
      ($0.isFeasible ? 0 : 1, -$0.total, $0.name) < ($1.isFeasible ? 0 : 1, -$1.total, $1.name)
    }
    var shown = Array(ranked.prefix(Limits.nodes))
    shown += ranked.dropFirst(Limits.nodes).filter { $0.name == pod.nodeName }
    let commonest = objections.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.prefix(Limits.nodes)
    var answer: Value = [
      "total": Value(ranked.count), "feasible": Value(ranked.count(where: \.isFeasible)),
      "nodes": .array(shown.map(Self.value(of:))), "gates": Value(explanation.gates),
      "objections": .array(commonest.map { ["reason": Value($0.key), "nodes": Value($0.value)] }),
    ]
    if case .bind(let node) = explanation.outcome { answer["chosen"] = Value(node) }
    if let preemption = explanation.preemption {
      answer["preemption"] = ["node": Value(preemption.node), "victims": Value(preemption.victims.map(\.key))]
    }
    return answer
  }

  private static func value(of node: Explanation.Node) -> Value {
    let objecting = node.filters.filter { !$0.reasons.isEmpty }
    return [
      "name": Value(node.name), "points": Value(node.total),
      "scores": .array(node.scores.map { ["name": Value($0.score), "points": Value($0.points)] }),
      "filters": .array(objecting.map { ["name": Value($0.filter), "reasons": Value($0.reasons)] }),
    ]
  }
}

extension ArraySlice<StoredObject> {
  /// Their values, with pauses for other requests.
  fileprivate func parsed() async -> [Value] {
    var values: [Value] = []
    for object in self {
      values.append(object.valueWithoutManagers)
      if values.count % ClusterCensus.Limits.objectsPerTurn == 0 { await Task.yield() }
    }
    return values
  }
}
