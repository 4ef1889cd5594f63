import APICensus
import KubeAPI
import KubeClient
import RequestHandlers
import Scheduler
import Synchronization

/// `martlet explain` for the web page. It is computed on the server, which has the objects, and trimmed to a readable
/// size.
final class PlacementExplainer: Sendable {
  enum Limits {
    /// Maximum nodes reported in full, best first. The other nodes are only counted by reason.
    static let nodes = 20
  }

  struct Objects: Sendable {
    let nodes, pods, namespaces, budgets, claims, volumes, classes: ArraySlice<StoredObject>
    let version: KubernetesVersion
    /// Lists a resource, as `csinodes.storage.k8s.io`, in all namespaces; throws if the user may not.
    let list: @Sendable (String) async throws -> ArraySlice<StoredObject>
  }

  /// An explanation reads every pod and node once, so there is one at a time.
  private let isBusy = Atomic(false)

  func explain(_ stored: StoredObject, _ objects: Objects) async throws(StatusError) -> Value {
    guard !isBusy.exchange(true, ordering: .acquiring) else {
      throw .tooManyRequests("another scheduling explanation is in progress", retryAfterSeconds: 1)
    }
    defer { isBusy.store(false, ordering: .releasing) }
    let pod = PodView(stored.value)
    let namespaces = Dictionary(objects.namespaces.map { ($0.name, $0.labels) }) { first, _ in first }
    var storage = Self.storage(of: pod, objects)
    if !pod.claims.isEmpty, let catalog = try? await Self.catalog(objects) { storage.catalog = catalog }
    let devices: DynamicResources? = await DynamicResources.read(for: pod, version: objects.version) {
      try await objects.list("\($0.plural).\($0.kind.group)").map(\.valueWithoutManagers)
    }
    let group: SpreadGroup = await SpreadGroup.read(for: pod) { type in
      try await objects.list(type.kind.group.isEmpty ? type.plural : "\(type.plural).\(type.kind.group)")
        .filter { $0.namespace == pod.namespace && (type == .services || $0.name == pod.controller?.name) }
        .map(\.valueWithoutManagers)
    }
    var survey = PlacementSurvey(
      anew: pod, namespaces: namespaces, storage: storage, devices: devices, spreadGroup: group,
      version: objects.version)
    await objects.nodes.parse { survey.add(node: $0) }
    await objects.pods.parse { survey.add(pod: $0) }
    let victimNodes = survey.victimNodes()
    var budgets: [Value] = []
    if !victimNodes.names.isEmpty {
      await objects.pods.filter { victimNodes.names.contains($0.nodeName ?? "") }.parse {
        survey.add(possibleVictim: $0)
      }
      await objects.budgets.parse { budgets.append($0) }
    }
    let explanation = survey.explanation(budgets: budgets)
    var objections: [String: Int] = [:]
    for node in explanation.nodes {
      for reason in node.filters.flatMap(\.reasons) { objections[reason, default: 0] += 1 }
    }
    let ranked = explanation.nodes.map { (node: $0, rank: Self.rank(of: $0)) }.sorted { $0.rank < $1.rank }.map(\.node)
    var shown = Array(ranked.prefix(Limits.nodes))
    shown += ranked.dropFirst(Limits.nodes).filter { $0.name == pod.nodeName }
    let commonest = objections.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.prefix(Limits.nodes)
    var answer: Value = [
      "total": Value(ranked.count), "feasible": Value(ranked.count(where: \.isFeasible)),
      "nodes": .array(shown.map(Self.value(of:))), "gates": Value(explanation.gates),
      "objections": .array(commonest.map { ["reason": Value($0.key), "nodes": Value($0.value)] }),
    ]
    if !victimNodes.isWhole { answer["preemptionNodes"] = Value(victimNodes.names.count) }
    if case .bind(let node) = explanation.outcome { answer["chosen"] = Value(node) }
    if let preemption = explanation.preemption {
      answer["preemption"] = ["node": Value(preemption.node), "victims": Value(preemption.victims.map(\.key))]
    }
    return answer
  }

  private static func catalog(_ objects: Objects) async throws -> StorageCatalog {
    var lists: [ResourceType: [StoredObject]] = [:]
    for type in StorageCatalog.types {
      let group = type.kind.group
      lists[type] = Array(try await objects.list(group.isEmpty ? type.plural : "\(type.plural).\(group)"))
    }
    return StorageCatalog(lists, key: { ObjectKey(namespace: $0.namespace, name: $0.name) }, value: { $0.value })
  }

  private static func storage(of pod: PodView, _ objects: Objects) -> PodStorage {
    func find(in list: ArraySlice<StoredObject>) -> (String) -> Value? {
      { name in list.first { $0.name == name }?.valueWithoutManagers }
    }
    return PodStorage(
      of: pod, claim: find(in: objects.claims), volume: find(in: objects.volumes),
      volumesOfClass: { name in
        Array(objects.volumes.lazy.map(\.valueWithoutManagers).filter { VolumeView($0).className == name })
      }, storageClass: find(in: objects.classes))
  }

  /// The sort key, best node first. Among nodes that don't fit, those that lack only resources come first, ordered by
  /// the smallest shortfall.
  private static func rank(of node: Explanation.Node) -> (Int, Double, Int64, String) {
    let others = node.filters.reduce(0) { $0 + $1.reasons.count } - node.shortages.count
    let lack = node.shortages.reduce(0.0) { $0 + 1 - Double($1.free.milliValue) / Double($1.wanted.milliValue) }
    return (others, lack, -node.total, node.name)
  }

  private static func value(of shortage: Explanation.Node.Shortage) -> Value {
    [
      "resource": Value(shortage.resource), "wanted": Value(shortage.wanted), "free": Value(shortage.free),
      "allocatable": Value(shortage.allocatable),
    ]
  }

  private static func value(of node: Explanation.Node) -> Value {
    let objecting = node.filters.filter { !$0.reasons.isEmpty }
    return [
      "name": Value(node.name), "points": Value(node.total), "shortages": .array(node.shortages.map(value(of:))),
      "scores": .array(node.scores.map { ["name": Value($0.score), "points": Value($0.points)] }),
      "filters": .array(objecting.map { ["name": Value($0.filter), "reasons": Value($0.reasons)] }),
    ]
  }
}

extension Sequence<StoredObject> {
  /// Parses each object and passes it to `take`, yielding to other requests now and then. Subtrees that replicas share
  /// are parsed once.
  func parse(_ take: (Value) -> Void) async {
    let cache = SubtreeCache()
    for (index, object) in enumerated() {
      take(object.json.withUnsafeBytes { try? cache.parse($0, withoutManagers: .whole) } ?? .null)
      if (index + 1) % ClusterCensus.Limits.objectsPerTurn == 0 { await Task.yield() }
    }
  }
}
