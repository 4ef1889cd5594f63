import Linux
import Primitives

/// The `/etc/hosts` that a pod's containers see.
///
/// Programs recognise the first line, and `hostname -f` finds the full name by the pod's own.
/// Source: Kubernetes, "Adding entries to Pod /etc/hosts with HostAliases".
enum HostsFile {
  private static let loopback = """
    # Kubernetes-managed hosts file.
    127.0.0.1\tlocalhost
    ::1\tlocalhost ip6-localhost ip6-loopback
    fe00::0\tip6-localnet
    fe00::0\tip6-mcastprefix
    fe00::1\tip6-allnodes
    fe00::2\tip6-allrouters

    """

  /// - Parameters:
  ///   - address: the pod's own; nil if it has none.
  ///   - node: the node's file, which pods on its network see too.
  static func content(
    _ configuration: SandboxConfiguration, address: IPAddress?, secondAddress: IPAddress? = nil, node: [UInt8]
  ) -> [UInt8] {
    var bytes: [UInt8]
    if configuration.network == .host {
      bytes = Array("# Kubernetes-managed hosts file (host network).\n".utf8) + node
    } else {
      bytes = Array(loopback.utf8)
      for case let address? in [address, secondAddress] {
        let names = configuration.domain.isEmpty ? [] : [configuration.fullHostname]
        bytes += line("\(address)", names + [configuration.hostname])
      }
    }
    guard !configuration.hostAliases.isEmpty else { return bytes }
    bytes += Array("\n# Entries added by HostAliases.\n".utf8)
    for alias in configuration.hostAliases { bytes += line(alias.address, alias.names) }
    return bytes
  }

  private static func line(_ address: String, _ names: [String]) -> [UInt8] {
    Array("\(address.escapingControls)\t\(names.map(\.escapingControls).joined(separator: "\t"))\n".utf8)
  }
}
