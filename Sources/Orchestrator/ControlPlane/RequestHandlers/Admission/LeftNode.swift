import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// What the cluster remembers of a node that deleted its own Node.
///
/// Kubernetes refuses that deletion, because the node could register again without its taints. But `martlet leave` on a
/// worker has only the node's credentials. So the server first saves the labels, and the fields that a node may not
/// change, in a ConfigMap, and imposes them when the node registers again. The record lasts until somebody else deletes
/// it, or deletes the new Node.
struct LeftNode: Sendable {
  private static let namespace: String = "kube-system"
  /// The control plane derives these taints from what the node itself reports.
  private static let derivedTaints: Set<String> = Set(
    [
      "not-ready", "unreachable", "unschedulable", "memory-pressure", "disk-pressure", "pid-pressure",
      "network-unavailable",
    ].map { "node.kubernetes.io/" + $0 } + [OlderBuild.taintKey])

  /// A Node with only the remembered fields.
  private var kept: Value = [:]

  init(_ node: Value) {
    kept["metadata"]["labels"] = node["metadata"]["labels"]
    for taint in NodeView(node).taints where !Self.derivedTaints.contains(taint["key"].string ?? "") {
      kept["spec"]["taints"].append(taint)
    }
    for key in ["podCIDR", "podCIDRs", "providerID"] { kept["spec"][key] = node["spec"][key] }
  }

  /// Puts the remembered fields into a new Node, except for the pod CIDRs, which another node may have by now.
  func restore(into node: inout Value) {
    let labels: Value = kept["metadata"]["labels"]
    let protected: [String] = NodeLabels.forbidden(among: labels.members.map(\.key))
    // The node may give the other labels new values, as at any start.
    for label in labels.members where protected.contains(label.key) || !node["metadata"]["labels"].has(label.key) {
      node["metadata"]["labels"][label.key] = label.value
    }
    let taints: [Value] = NodeView(kept).taints
    let added: [Value] = NodeView(node).taints.filter { taint in
      !taints.contains { $0["key"] == taint["key"] && $0["effect"] == taint["effect"] }
    }
    if !taints.isEmpty { node["spec"]["taints"] = .array(taints + added) }
    if kept["spec"].has("providerID") { node["spec"]["providerID"] = kept["spec"]["providerID"] }
    // With an owner of its choice, the node could make the garbage collector delete the Node and this record.
    node["metadata"].remove("ownerReferences")
  }

  /// Why the node may not give itself its pod CIDRs, whose traffic all nodes would send to it; nil if it may.
  func objection(toPodCIDRsOf node: NodeView, among nodes: [Value]) -> String? {
    let taken: [CIDR] = nodes.filter { NodeView($0).name != node.name }.flatMap { CIDR.allAssigned(to: $0) }
    let free: [CIDR] = CIDR.allAssigned(to: kept).filter { !taken.contains(where: $0.overlaps) }
    if Self.podCIDRs(of: node.object).isSubset(of: free.map(\.description)) { return nil }
    return "node \(quoted(node.name)) has left before, and may only set the pod CIDRs that it had, if they are free; "
      + "to allow others, delete the ConfigMap \(Self.namespace)/\(Self.recordName(node.name))"
  }

  static func podCIDRs(of node: Value) -> Set<String> {
    Set(node["spec"]["podCIDRs"].strings + [node["spec"]["podCIDR"].string ?? ""]).subtracting([""])
  }

  // MARK: The record

  private static func recordName(_ node: String) -> String { "martlet-left-" + node }

  /// Reads the store, because a cache that lags would let the node return unmarked.
  private static func record(
    of node: String, _ reader: ObjectReader
  ) async throws(StatusError) -> (resource: ResourceDefinition, stored: StoredObject?) {
    guard let resource = reader.scheme().resource(GroupResource(group: "", resource: "configmaps")) else {
      throw .internalError("ConfigMaps are not served")
    }
    let key: String = resource.storageKey(namespace: namespace, name: recordName(node))
    return (resource, try await reader.stored(at: key, of: resource))
  }

  static func find(_ node: String, _ reader: ObjectReader) async throws(StatusError) -> LeftNode? {
    guard let stored: StoredObject = try await record(of: node, reader).stored else { return nil }
    guard let kept: Value = try? Value(json: Array((stored.value["data"]["node"].string ?? "").utf8)) else {
      throw .internalError("the ConfigMap \(namespace)/\(stored.name) has no JSON in data.node: mend or delete it")
    }
    return LeftNode(kept)
  }

  /// Saves a Node that is about to be deleted.
  ///
  /// - Returns: false if the Node or the record has changed meanwhile.
  static func save(
    _ node: StoredObject, of nodes: ResourceDefinition, _ reader: ObjectReader, _ pipeline: WritePipeline
  ) async throws(StatusError) -> Bool {
    let (resource, old) = try await record(of: node.name, reader)
    // A slow request must not overwrite what another has saved of a later revision.
    guard try await reader.stored(at: node.key, of: nodes)?.revision == node.revision else { return false }
    let record: Value = [
      "apiVersion": "v1", "kind": "ConfigMap",
      "metadata": ["name": Value(recordName(node.name)), "namespace": Value(namespace)],
      "data": [
        "node": Value(String(decoding: LeftNode(node.value).kept.json, as: UTF8.self)),
        "resourceVersion": Value(String(node.revision.rawValue)),
      ],
    ]
    if let old {
      return try await pipeline.update(old, to: record, of: resource, subresource: "", WriteOptions()) != nil
    }
    _ = try await pipeline.create(record, of: resource, namespace: namespace, WriteOptions())
    return true
  }

  static func forget(_ node: String, _ reader: ObjectReader, _ pipeline: WritePipeline) async throws(StatusError) {
    let (resource, old) = try await record(of: node, reader)
    if let old { _ = try await pipeline.remove(old, of: resource, WriteOptions()) }
  }
}
