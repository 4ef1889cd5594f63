import Containers
import KubeAPI

/// The kernel parameters that pods of this node may set.
///
/// The safe ones can harm neither the node nor another pod. Others count if the node's owner names them, and if pods
/// have their own value of them at all. Source: Kubernetes, "Using sysctls in a Kubernetes Cluster".
public struct SysctlAllowlist: Sendable {
  /// Buffers count as memory of the pod: safe for the node, though no pod security standard has them.
  private var names = SysctlName.safe.union(["net.ipv4.tcp_rmem", "net.ipv4.tcp_wmem"])
  private var prefixes: [String] = []
  private var version: @Sendable () -> KubernetesVersion = { .oldest }

  /// Only the safe ones.
  public init() {}

  /// - Parameter unsafe: names of others, or how they begin with a `*` behind it.
  /// - Throws: ``RuntimeError`` for what is no name, or names something that pods share with the node.
  public init(unsafe patterns: [String]) throws(RuntimeError) {
    for pattern in patterns {
      let isPrefix = pattern.hasSuffix("*")
      // Any name that begins so must be one.
      let example = isPrefix ? String(pattern.dropLast()) + "a" : pattern
      guard SysctlName.isValid(example) else {
        throw RuntimeError(.invalidConfiguration, "\"\(pattern)\" is not the name of a sysctl")
      }
      let name = SysctlName(example).description
      let start = isPrefix ? String(name.dropLast()) : name
      guard SysctlName.namespace(ofNamesFrom: start) != nil else {
        throw RuntimeError(
          .invalidConfiguration, "the sysctls \"\(pattern)\" are not known to be namespaced")
      }
      if isPrefix { prefixes.append(start) } else { names.insert(start) }
    }
  }

  /// The same list with the safe parameters that the cluster's version adds.
  func following(_ version: @escaping @Sendable () -> KubernetesVersion) -> SysctlAllowlist {
    var list: SysctlAllowlist = self
    list.version = version
    return list
  }

  /// What is wrong with the parameters that a pod wants to set; nil if nothing is.
  func objection(to spec: Value) -> String? {
    for sysctl in spec["securityContext"]["sysctls"].elements {
      let name = SysctlName(sysctl["name"].string ?? "")
      let text = name.description
      let isSafe: Bool = SysctlName.tcpTuning.contains(text) && version().has(.tcpTuningSafeSysctls)
      guard isSafe || names.contains(text) || prefixes.contains(where: { text.hasPrefix($0) }) else {
        return "\"\(text)\" not allowlisted"
      }
      if !name.isOwn(in: spec) {
        return "\"\(text)\" not allowed with host \(name.namespace?.rawValue ?? "") enabled"
      }
    }
    return nil
  }
}
