/// The name of a kernel parameter that a pod sets.
///
/// It is written with dots between its parts, or with slashes if a part has dots in it: `net.ipv4.tcp_rmem`,
/// `net/ipv4/conf/eth0.7/rp_filter`. Source: sysctl.d(5).
public struct SysctlName: Sendable, Hashable, CustomStringConvertible {
  /// What pods have of their own and a parameter may belong to, as Kubernetes' messages call it.
  public enum Namespace: String, Sendable {
    case ipc, net
  }

  /// Those that concern the pod alone. Source: Kubernetes, "Pod Security Standards", baseline.
  public static let safe: Set<String> = [
    "kernel.shm_rmid_forced", "net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range", "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_syncookies",
  ]

  /// Those that are safe as well from ``Feature/tcpTuningSafeSysctls`` on.
  public static let tcpTuning: Set<String> = ["net.ipv4.tcp_notsent_lowat", "net.ipv4.tcp_slow_start_after_idle"]

  public static let mostBytes = 253
  public static let pattern = #"([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?"#

  /// The name with dots between its parts; a dot within a part is a slash here.
  public let description: String

  public init(_ text: String) {
    let separator = text.utf8.first { $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "/") }
    description = separator == UInt8(ascii: "/") ? Self.exchangingSeparators(text) : text
  }

  /// Where the parameter lies below `/proc/sys`.
  public var path: String { Self.exchangingSeparators(description) }

  private static func exchangingSeparators(_ text: String) -> String {
    String(text.map { $0 == "." ? "/" : $0 == "/" ? "." : $0 })
  }

  /// The namespace that has its own value of the parameter; nil for one that is the machine's.
  public var namespace: Namespace? { Self.namespace(ofNamesFrom: description) }

  /// The namespace of all parameters that begin like this; nil where some are the machine's.
  public static func namespace(ofNamesFrom prefix: String) -> Namespace? {
    if prefix.hasPrefix("net.") { return .net }
    return prefix == "kernel.sem"
      || ["kernel.shm", "kernel.msg", "fs.mqueue."].contains(where: { prefix.hasPrefix($0) }) ? .ipc : nil
  }

  /// Whether a pod has a value of its own, which is its to set. What it shares with the node is not.
  public func isOwn(usesHostNetwork: Bool, usesHostIPC: Bool) -> Bool {
    switch namespace {
    case .net: !usesHostNetwork
    case .ipc: !usesHostIPC
    case nil: false
    }
  }

  /// The same for a pod with this specification.
  public func isOwn(in spec: Value) -> Bool {
    isOwn(usesHostNetwork: spec["hostNetwork"] == true, usesHostIPC: spec["hostIPC"] == true)
  }

  /// Whether a text is a name at all. No part of one can be empty or `..`.
  public static func isValid(_ text: String) -> Bool {
    func isLetterOrDigit(_ byte: UInt8) -> Bool {
      (0x61...0x7a).contains(byte) || (0x30...0x39).contains(byte)
    }
    let parts = text.utf8.split(omittingEmptySubsequences: false) {
      $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "/")
    }
    return text.utf8.count <= mostBytes
      && parts.allSatisfy { part in
        guard let first = part.first, let last = part.last else { return false }
        return isLetterOrDigit(first) && isLetterOrDigit(last)
          && part.allSatisfy {
            isLetterOrDigit($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_")
          }
      }
  }
}
