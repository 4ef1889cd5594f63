import KubeAPI
import KubeClient
import Logging

/// Writes a node's findings to the API: its annotations, and events.
struct PathAnnouncer: Sendable {
  let informer: Informer
  let client: APIClient
  let events: EventRecorder
  let logger: Logger
  /// The problems that persist and for which an event has already been recorded.
  var announced: Set<PathReport.Problem> = []
  var podMTU: Int?

  /// A write that fails is repeated at the next call.
  ///
  /// - Parameter lost: the nodes that this node, as their witness, reports as unreachable.
  mutating func announce(_ report: PathReport, options: PathOptions?, witnessing lost: Set<String>) async {
    guard let own = informer.get(name: report.node) else { return }
    var current = Set(report.problems)
    for problem in current.subtracting(announced) {
      events.record(own, .warning, reason: problem.reason, message: problem.message)
    }
    for path in report.paths where lost.contains(path.node) {
      guard let problem = path.problem, let node = informer.get(name: path.node), current.insert(problem).inserted,
        !announced.contains(problem)
      else { continue }
      events.record(node, .warning, reason: problem.reason, message: "seen from \(report.node): \(problem.message)")
    }
    if let podMTU, podMTU != report.podMTU {
      let message = "the pods' MTU changed from \(podMTU) to \(report.podMTU), to fit this node's link and paths"
      events.record(own, .normal, reason: "PodMTUChanged", message: message)
    }
    (announced, podMTU) = (current, report.podMTU)

    let published = ClusterNode(own)
    guard published.options != options || published.unreachable != lost.sorted() else { return }
    var annotations: Value = [:]
    annotations.set(PathOptions.annotation, to: options.map { Value($0.text) } ?? .null)
    annotations.set(NodeView.unreachableKey, to: lost.isEmpty ? .null : Value(lost.sorted().joined(separator: ",")))
    do { try await client.patch(.nodes, name: report.node, .merge, ["metadata": ["annotations": annotations]]) } catch {
      logger.debug("cannot annotate the node: {error}", metadata: ["error": "\(error)"])
    }
  }
}
