import KubeAPI
import KubeClient
import NodeNetwork

/// A host port wins over everything else at that port of its node: a Service, and a process that listens there.
extension PodView {
  /// Whether the node's packet filter forwards a port, as `80/TCP`, at an address of the node to this pod.
  func takes(_ port: String, at address: String) -> Bool {
    // A pod on the node's network listens like any other process.
    object["spec"]["hostNetwork"] != true && declares(port, at: address)
  }
}

extension Informer.Change {
  /// Whether a pod begins or ceases to take a host port.
  var movesHostPort: Bool {
    let takesPort = !PodView(object).declaredPorts.isEmpty
    guard case .updated(let old, _) = self else { return takesPort }
    return takesPort == PodView(old).declaredPorts.isEmpty
  }
}
