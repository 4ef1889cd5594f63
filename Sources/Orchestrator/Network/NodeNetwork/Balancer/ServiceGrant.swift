import KubeAPI

/// What the controllers have granted to a Service, as a condition of its status records it. Pure.
///
/// ```
/// type: NodeLoadBalancer, status: "True"
/// message: Serves 80/TCP, 443/TCP at 192.0.2.1, 192.0.2.2 except 80/TCP@n2, 80/TCP@192.0.2.2, *@n3; what is refused
/// ```
///
/// The words before the semicolon are the record. The built-in load balancer opens its ports at the listed addresses,
/// and at all addresses of each node. An exception takes one port, or all with `*`, away from a place: a listed
/// address, a node, or one address of a node, as in `n2/127.0.0.1`.
public struct ServiceGrant: Sendable {
  public static let balancerCondition: String = "NodeLoadBalancer"
  /// Stands for all ports in an exception.
  public static let everyPort: String = "*"

  /// They include the ports and the addresses. Empty if nothing is granted.
  public let words: Set<String>

  /// Nil for a Service without a condition of that type.
  public init?(of service: Value, type: String = balancerCondition) {
    guard let condition: Value = AnyObjectView(service).condition(type) else { return nil }
    let message: String = condition["status"] == "True" ? condition["message"].string ?? "" : ""
    words = Set(message.prefix { $0 != ";" }.split { $0 == " " || $0 == "," }.map(String.init))
  }

  /// Whether the Service's status has an address that another controller has written.
  public static func hasForeignAddresses(_ service: Value) -> Bool {
    let given: Set<String> = ServiceGrant(of: service)?.words ?? []
    return service["status"]["loadBalancer"]["ingress"].elements.contains { !given.contains($0["ip"].string ?? "") }
  }

  /// The word that takes a port away from a listed address or a node.
  ///
  /// - Parameter address: restricts the exception to one address of that node, or to one family with its wildcard.
  public static func exception(of port: String, at place: String, address: String? = nil) -> String {
    "\(port)@\(place)" + (address.map { "/\($0)" } ?? "")
  }

  /// Whether a port, as `80/TCP`, opens at an address that the Service's status lists.
  public func opens(_ port: String, atListed address: String) -> Bool {
    words.contains(port) && !words.contains(Self.exception(of: port, at: address))
  }

  /// Whether a port, as `80/TCP`, opens at an address of a node.
  public func opens(_ port: String, on node: String, at address: String) -> Bool {
    let places: [String?] = [nil, address, address.contains(":") ? "::" : "0.0.0.0"]
    return words.contains(port) && !words.contains(Self.exception(of: Self.everyPort, at: node))
      && !places.contains { words.contains(Self.exception(of: port, at: node, address: $0)) }
  }
}
