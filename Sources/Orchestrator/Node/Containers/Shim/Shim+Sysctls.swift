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
        try? setSysctl("net/ipv4/" + name, to: value, root: record.firstHostID)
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
        try setSysctl(sysctl.path, to: value, root: record.firstHostID)
      } catch {
        throw RuntimeError(.system, "setting the sysctl \"\(name)\" to \"\(value)\": \(error)").caused(by: error)
      }
    }
  }

  /// - Parameter root: that of the pod's user namespace.
  private static func setSysctl(_ path: String, to value: String, root: UInt32?) throws {
    var text = value
    if let root, path == "net/ipv4/ping_group_range" {
      // The kernel takes these for the writer's groups.
      let last = SandboxConfiguration.UserNamespace.length - 1
      let groups = value.split(whereSeparator: \.isWhitespace)
      text = groups.map { UInt32($0).map { "\(root + min($0, last))" } ?? String($0) }.joined(separator: " ")
    }
    func write() throws { try Descriptor(opening: "/proc/sys/" + path, O_WRONLY).writeAll(Array(text.utf8)) }
    do { try write() } catch let error as SystemError where error.number == EACCES {
      // Since Linux 6.9 an IPC namespace's parameters belong to its own root.
      guard let root, seteuid(root) == 0 else { throw error }
      defer { if seteuid(0) != 0 { fatalError("the shim cannot become root again") } }
      try write()
    }
  }
}
