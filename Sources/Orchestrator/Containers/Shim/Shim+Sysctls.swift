import Glibc
import KubeAPI
import Linux
import Primitives

extension Shim {
  /// Sets the pod's kernel parameters, through the shim's own namespaces. What the pod has no namespace for would be
  /// the node's, so nobody's word suffices for that.
  static func setSysctls(_ record: SandboxRecord) throws {
    if !record.usesHostNetwork {
      // As with containerd, any user may bind low ports and ping. A node that can't set these still runs pods.
      for (name, value) in [("ip_unprivileged_port_start", "0"), ("ping_group_range", "0 2147483647")] {
        try? Descriptor(opening: "/proc/sys/net/ipv4/" + name, O_WRONLY).writeAll(Array(value.utf8))
      }
    }
    for (name, value) in record.sysctls.sorted(by: { $0.key < $1.key }) {
      let sysctl = SysctlName(name)
      guard SysctlName.isValid(name),
        sysctl.isOwn(usesHostNetwork: record.usesHostNetwork, usesHostIPC: record.usesHostIPC)
      else {
        throw RuntimeError(.invalidConfiguration, "the sysctl \"\(name)\" is not namespaced for this pod")
      }
      do {
        try Descriptor(opening: "/proc/sys/" + sysctl.path, O_WRONLY).writeAll(Array(value.utf8))
      } catch {
        throw RuntimeError(.system, "setting the sysctl \"\(name)\" to \"\(value)\": \(error)").caused(by: error)
      }
    }
  }
}
