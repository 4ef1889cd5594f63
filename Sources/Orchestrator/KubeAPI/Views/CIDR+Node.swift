import Primitives

extension CIDR {
  /// A node's `spec.podCIDR`; nil for none.
  public static func assigned(to node: Value) -> CIDR? {
    node["spec"]["podCIDR"].string.flatMap { CIDR(v4Network: $0) }
  }
}
