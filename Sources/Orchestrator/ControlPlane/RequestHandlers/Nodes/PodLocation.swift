import KubeAPI

/// Finds the kubelet and the container that a request for a pod's log or streams goes to.
enum PodLocation {
  /// Where the node of a pod listens.
  static func nodeAddress(
    of pod: StoredObject, _ reader: ObjectReader, _ nodes: NodeConnector
  ) throws(StatusError) -> NodeConnector.Address {
    let nodeName = pod.value["spec"]["nodeName"].string ?? ""
    guard !nodeName.isEmpty else {
      throw .badRequest("pod \(pod.name) does not have a host assigned")
    }
    guard let node = reader.node(named: nodeName)
    else { throw .notFound(GroupResource(group: "", resource: "nodes"), name: nodeName) }
    guard let address = nodes.address(of: node) else {
      throw .serviceUnavailable("node \(nodeName) has not reported its address and port")
    }
    return address
  }

  /// The container that a request names, or the only one besides init and ephemeral containers.
  static func container(of pod: Value, named wanted: String) throws(StatusError) -> String {
    let name = pod["metadata"]["name"].string ?? ""
    let groups = ["containers", "initContainers", "ephemeralContainers"]
    let names = groups.map { pod["spec"][$0].elements.compactMap { $0["name"].string } }
    if !wanted.isEmpty {
      guard names.contains(where: { $0.contains(wanted) }) else {
        throw .badRequest("container \(wanted) is not valid for pod \(name)")
      }
      return wanted
    }
    guard names[0].count == 1 else {
      let all = (names[1] + names[0] + names[2]).joined(separator: " ")
      throw .badRequest("a container name must be specified for pod \(name), choose one of: [\(all)]")
    }
    return names[0][0]
  }
}
