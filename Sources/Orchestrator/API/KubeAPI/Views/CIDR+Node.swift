import Primitives

extension CIDR {
  /// A node's first pod CIDR; nil for none.
  public static func assigned(to node: Value) -> CIDR? { allAssigned(to: node).first }

  /// A node's pod CIDRs: at most one of each family, the primary first.
  public static func allAssigned(to node: Value) -> [CIDR] {
    let listed: [Value] = node["spec"]["podCIDRs"].elements
    return (listed.isEmpty ? [node["spec"]["podCIDR"]] : listed).compactMap { $0.string.flatMap { CIDR($0) }?.masked }
  }
}
