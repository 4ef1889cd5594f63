import HTTPServer
import KubeAPI

/// Finds the kubelet and the container that a request for a pod's log or streams goes to.
enum PodLocation {
  /// Where the node of a pod listens.
  static func nodeAddress(of pod: StoredObject, _ reader: ObjectReader) throws(StatusError) -> NodeConnector.Address {
    let nodeName = pod.value["spec"]["nodeName"].string ?? ""
    guard !nodeName.isEmpty else {
      throw .badRequest("pod \(pod.name) does not have a host assigned")
    }
    guard let node = reader.node(named: nodeName)
    else { throw .notFound(GroupResource(group: "", resource: "nodes"), name: nodeName) }
    guard let address = NodeConnector.Address(node: node) else {
      throw .serviceUnavailable("node \(nodeName) has not told where it listens")
    }
    return address
  }

  /// The container that a request names, or the only one that there is.
  static func container(
    of pod: Value, _ target: RequestTarget
  ) throws(StatusError) -> String {
    let name = pod["metadata"]["name"].string ?? ""
    let groups = ["containers", "initContainers", "ephemeralContainers"]
    let names = groups.map { pod["spec"][$0].elements.compactMap { $0["name"].string } }
    let wanted = target.value(of: "container") ?? ""
    if !wanted.isEmpty {
      guard names.contains(where: { $0.contains(wanted) }) else {
        throw .badRequest("container \(wanted) is not valid for pod \(name)")
      }
      return wanted
    }
    guard names[0].count == 1, names[1].isEmpty, names[2].isEmpty else {
      var text =
        "a container name must be specified for pod \(name), choose one of: "
        + "[\(names[0].joined(separator: " "))]"
      if !names[1].isEmpty {
        text += " or one of the init containers: [\(names[1].joined(separator: " "))]"
      }
      throw .badRequest(text)
    }
    return names[0][0]
  }
}
