import Containers
import KubeAPI
import Primitives

extension HostPort {
  /// The host ports that a pod's manifest asks for; none where it uses the node's network anyway.
  static func wanted(_ pod: PodManifest) -> [HostPort] {
    asked(by: pod).compactMap { port in
      guard !hasOtherAddress(port), let number = port["hostPort"].int.flatMap({ UInt16(exactly: $0) }),
        let own = port["containerPort"].int.flatMap({ UInt16(exactly: $0) }), own > 0,
        let transport = Transport(rawValue: (port["protocol"].string ?? "TCP").lowercased())
      else { return nil }
      let address = port["hostIP"].string.flatMap { IPAddress(v4: $0) }
      return HostPort(
        address: address?.number == 0 ? nil : address, port: number, containerPort: own,
        transport: transport)
    }
  }

  /// The host ports that stay closed, in words.
  static func omissions(_ pod: PodManifest) -> [String] {
    asked(by: pod).filter(hasOtherAddress).map {
      "hostPort \($0["hostPort"].int ?? 0) (not opened: hostIP \($0["hostIP"].jsonString) is not an IPv4 address)"
    }
  }

  private static func asked(by pod: PodManifest) -> [Value] {
    guard !pod.usesHostNetwork else { return [] }
    let spec = pod.object["spec"]
    let containers = spec["initContainers"].elements + spec["containers"].elements
    return containers.flatMap { $0["ports"].elements }.filter { ($0["hostPort"].int ?? 0) > 0 }
  }

  /// The API takes any text as `hostIP`, and pods have IPv4 alone.
  private static func hasOtherAddress(_ port: Value) -> Bool {
    port["hostIP"].string.map { !$0.isEmpty && IPAddress(v4: $0) == nil } ?? false
  }
}
