import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// metrics.k8s.io: answered by the nodes, never stored. With it `kubectl top` works.
struct ResourceMetricsHandler: Sendable {
  let reader: ObjectReader
  let nodes: NodeConnector
  let environment: ServerEnvironment

  /// GET of one object's metrics, or of a list of them.
  func read(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let answers = try Answers(call.request, now: environment.now)
    let options = try ListOptions(call.request.target, resource: call.resource, isWatch: false)
    let isOne = call.info.verb == "get"
    let isOfNodes = call.resource.plural == "nodes"
    try await reader.waitForCache(.zero)
    var objects = try metered(isOfNodes ? "nodes" : "pods", call)
    if isOne {
      objects = objects.filter { $0.name == call.info.name }
      guard !objects.isEmpty else { throw call.notFound }
    } else {
      objects = objects.filter { options.matches($0) }
    }
    let now = environment.now()
    let found = await statistics(of: objects, isOfNodes: isOfNodes)
    let metrics = objects.compactMap { object -> Value? in
      let node = isOfNodes ? object.name : object.value["spec"]["nodeName"].string ?? ""
      guard let summary = found[node] else { return nil }
      var usage: Value? =
        isOfNodes
        ? ResourceMetricsObjects.nodeMetrics(object.value, summary, now: now)
        : ResourceMetricsObjects.podMetrics(object.value, summary, now: now)
      // Both versions have the same fields.
      usage?["apiVersion"] = Value(call.resource.apiVersion)
      return usage
    }
    guard isOne else { return answers.list(metrics, of: call.resource, metadata: [:]) }
    guard let only = metrics.first else {
      // As metrics-server says of what it has no two samples of yet.
      throw .notFound(
        GroupResource(group: call.resource.kind.group, resource: call.resource.plural),
        name: isOfNodes ? call.info.name : "\(call.namespace)/\(call.info.name)")
    }
    return answers.value(only, printedBy: call.resource.printer)
  }

  /// The objects that have metrics.
  private func metered(_ plural: String, _ call: ResourceCall) throws(StatusError) -> [StoredObject] {
    let core = GroupVersion(group: "", version: "v1")
    guard let resource = reader.scheme().resource(core, plural) else {
      throw .internalError("no resource \(plural)")
    }
    let namespace = call.namespace.isEmpty ? nil : call.namespace
    return Array(reader.cache.list(prefix: resource.storageKeyPrefix(), namespace: namespace).objects)
  }

  private func statistics(
    of objects: [StoredObject], isOfNodes: Bool
  ) async -> [String: Value] {
    let names = Set(
      objects.map { isOfNodes ? $0.name : $0.value["spec"]["nodeName"].string ?? "" })
    return await NodeStatistics(nodes: nodes).summaries(
      of: names.sorted().compactMap { reader.node(named: $0).flatMap { nodes.address(of: $0) } })
  }
}
