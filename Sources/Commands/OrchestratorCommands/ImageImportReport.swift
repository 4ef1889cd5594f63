import HTTP1Client
import Images
import KubeAPI
import KubeClient

/// Reports which nodes an image import has reached, and which it has not.
enum ImageImportReport {
  /// How long the API server gets to name the cluster's nodes.
  private static let patience = Duration.seconds(5)

  /// - Parameter clusters: the directories of `martlet up` that the stores were found in.
  static func lines(for stores: [ImageStore], clusters: [String]) async -> [String] {
    let readers = stores.flatMap { $0.readers() }
    var lines: [String] = []
    let (running, stopped) = (readers.filter(\.isRunning), readers.filter { !$0.isRunning })
    if !running.isEmpty { lines.append("imported for \(list(running.map(\.name)))") }
    if !stopped.isEmpty { lines.append("imported for the next start of \(list(stopped.map(\.name))), not running now") }
    for store in stores where store.readers().isEmpty {
      lines.append(
        "warning: no node is known to read \(store.root): none has started with it yet, or only a node of an earlier "
          + "release. To reach the running nodes, give their --data-dir")
    }
    let kubeconfigs = (clusters.map { $0 + "/kubeconfig" } + (running + stopped).compactMap(\.kubeconfig))
      .compactMap { try? Kubeconfig(path: $0) }
    guard !kubeconfigs.isEmpty || !readers.isEmpty else { return lines }
    guard let all = await nodeNames(asking: kubeconfigs) else {
      return lines + ["not imported for nodes on other machines, if there are any: no API server listed the nodes"]
    }
    let others = all.filter { name in !readers.contains { $0.name == name } }
    guard !others.isEmpty else { return lines }
    return lines + [
      "\(readers.isEmpty ? "perhaps " : "")not imported for \(list(others)): an import reaches only the nodes of its "
        + "own machine. If another node still lacks the image, run this command on its machine with its --data-dir, "
        + "or push the image to a registry"
    ]
  }

  private static func list(_ names: [String]) -> String {
    (names.count == 1 ? "node " : "nodes ") + names.joined(separator: ", ")
  }

  /// Lists the nodes with the first kubeconfig whose API server answers.
  private static func nodeNames(asking kubeconfigs: [Kubeconfig]) async -> [String]? {
    let names = await within(patience) { () async -> [String]? in
      for kubeconfig in kubeconfigs {
        guard let nodes = try? await APIClient(kubeconfig, userAgent: "martlet-image").list(.nodes) else { continue }
        return nodes["items"].elements.compactMap { $0["metadata"]["name"].string }
      }
      return nil
    }
    return names ?? nil
  }
}
