import KubeAPI
import KubeClient

/// A host port wins over everything else at that port of its node: a Service, and a process that listens there.
extension PodView {
  /// The ports, as `80/TCP`, that the node's packet filter forwards to this pod, each with its `hostIP`.
  var translatedPorts: [(port: String, address: String)] {
    let ports = hostPorts
    // A pod on the node's network listens like any other process.
    guard !ports.isEmpty, !nodeName.isEmpty, !isFinished, object["spec"]["hostNetwork"] != true else { return [] }
    return ports.map { ("\($0.port)/\($0.protocol)", $0.address) }
  }

  /// Whether the pod gets the packets for a port at an address of its node.
  func takes(_ port: String, at address: String) -> Bool {
    let wildcard = address.contains(":") ? "::" : "0.0.0.0"
    return translatedPorts.contains { $0.port == port && ["", wildcard, address].contains($0.address) }
  }
}

extension Informer.Change {
  /// Whether a pod begins or ceases to take a host port.
  var movesHostPort: Bool {
    let takesPort = !PodView(object).translatedPorts.isEmpty
    guard case .updated(let old, _) = self else { return takesPort }
    return takesPort == PodView(old).translatedPorts.isEmpty
  }
}
