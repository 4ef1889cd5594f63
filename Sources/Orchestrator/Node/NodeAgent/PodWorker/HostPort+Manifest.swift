import Containers
import KubeAPI
import Primitives

extension HostPort {
  /// The host ports that a pod's manifest asks for; none where it uses the node's network anyway.
  /// A port without a `hostIP` is listed for each family.
  static func wanted(_ pod: PodManifest) -> [HostPort] {
    asked(by: pod).flatMap { port -> [HostPort] in
      guard let number = port["hostPort"].int.flatMap({ UInt16(exactly: $0) }),
        let own = port["containerPort"].int.flatMap({ UInt16(exactly: $0) }), own > 0,
        let transport = Transport(rawValue: (port["protocol"].string ?? "TCP").lowercased())
      else { return [] }
      return addresses(of: port).map {
        HostPort(address: $0.isV6 || $0.number != 0 ? $0 : nil, port: number, containerPort: own, transport: transport)
      }
    }
  }

  /// A description of each host port that can't be opened.
  ///
  /// - Parameter podCIDRs: the node's pod CIDRs. An empty list means IPv4 only.
  static func omissions(_ pod: PodManifest, podCIDRs: [CIDR] = []) -> [String] {
    let families: [Bool] = podCIDRs.isEmpty ? [false] : podCIDRs.map(\.isV6)
    let expected = families.map { $0 ? "a routable IPv6 address" : "an IPv4 address" }.joined(separator: " or ")
    return asked(by: pod).filter { port in !addresses(of: port).contains { families.contains($0.isV6) } }.map {
      "hostPort \($0["hostPort"].int ?? 0) (not opened: hostIP \($0["hostIP"].jsonString) is not \(expected))"
    }
  }

  private static func asked(by pod: PodManifest) -> [Value] {
    guard !pod.usesHostNetwork else { return [] }
    let spec = pod.object["spec"]
    let containers = spec["initContainers"].elements + spec["containers"].elements
    return containers.flatMap { $0["ports"].elements }.filter { ($0["hostPort"].int ?? 0) > 0 }
  }

  /// The API takes any text as `hostIP`. IPv6 can't route its loopback, link-local or IPv4-mapped addresses to a pod.
  private static func addresses(of port: Value) -> [IPAddress] {
    guard let text = port["hostIP"].string, !text.isEmpty else { return [false, true].map { IPAddress(0, isV6: $0) } }
    guard let address = IPAddress(text) else { return [] }
    let isUnroutable = address.isLoopback || address.isLinkLocal || address.number >> 32 == 0xFFFF
    return address.isV6 && isUnroutable ? [] : [address]
  }
}
