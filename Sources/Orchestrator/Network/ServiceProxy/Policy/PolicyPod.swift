import KubeAPI
import Netfilter
import Primitives

/// What network policies see of a pod. Most changes of a pod change none of it.
///
/// The API server sends a node only these fields: add a new one to its `NodeReadFilter` too.
struct PolicyPod: Equatable, Sendable {
  struct PortName: Hashable, Sendable {
    var name: String
    var transport: ServicePort.Transport

    var setName: String { "port-\(transport.rawValue)-\(name)" }
  }

  var namespace: String
  var name: String
  var labels: Value
  var node: String
  /// One of each family that the pod has; empty until the node has reported them.
  var addresses: [IPAddress]
  var createdAt: String
  var ports: [PortName: Set<Int>] = [:]

  /// Nil for a pod that policies don't concern: it is on no node, uses its node's network, or has ended and given its
  /// address back.
  init?(_ pod: Value) {
    let spec = pod["spec"]
    let phase = pod["status"]["phase"]
    guard let node = spec["nodeName"].string, !node.isEmpty, spec["hostNetwork"] != true, phase != "Succeeded",
      phase != "Failed"
    else { return nil }
    self.node = node
    namespace = pod["metadata"]["namespace"].string ?? ""
    name = pod["metadata"]["name"].string ?? ""
    labels = pod["metadata"]["labels"]
    let listed = pod["status"]["podIPs"].elements.map { $0["ip"] }
    addresses = (listed.isEmpty ? [pod["status"]["podIP"]] : listed).compactMap { IPAddress($0.string ?? "") }
    createdAt = pod["metadata"]["creationTimestamp"].string ?? ""
    let sidecars = spec["initContainers"].elements.filter { $0["restartPolicy"] == "Always" }
    for port in (spec["containers"].elements + sidecars).flatMap({ $0["ports"].elements }) {
      guard let name = port["name"].string, let transport = ServicePort.Transport(of: port),
        let number = port["containerPort"].int, (1...65_535).contains(number)
      else { continue }
      ports[PortName(name: name, transport: transport), default: []].insert(number)
    }
  }

  func address(_ family: IPFamily) -> IPAddress? { addresses.first { IPFamily($0) == family } }
}

extension ServicePort.Transport {
  /// The `protocol` of a port in a manifest.
  init?(of port: Value) { self.init(rawValue: (port["protocol"].string ?? "TCP").lowercased()) }
}
