import KubeAPI
import Primitives

extension PastState {
  /// The URLs of the API servers that ran, and of the control-plane machines that were off.
  public func apiServers() throws -> [String] {
    let key: String = "/registry/endpointslices/default/kubernetes"
    guard let slice = try objects(below: key, where: { $0 == key }).first?.object,
      let port = slice["ports"][0]["port"].int
    else { return [] }
    let nodes: [Value] = try objects(below: Self.nodesPrefix).map(\.object).filter { NodeView($0).isControlPlane }
    let hosts: [String] =
      slice["endpoints"].elements.flatMap { $0["addresses"].strings }
      + nodes.compactMap { $0["status"]["addresses"].elements.first { $0["type"] == "InternalIP" }?["address"].string }
    return hosts.compactMap { IPAddress($0) }.map { "https://\($0.urlHost):\(port)" }
  }
}
