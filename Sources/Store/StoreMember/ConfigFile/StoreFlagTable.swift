import Primitives

/// What becomes of those of etcd's flags that the argument parser doesn't know.
///
/// `Docs/Reference/EtcdCompatibility.md` lists all flags; a test holds the binary to it. What an existing unit file or manifest may
/// give is taken, and a line of the log says what was left out. What would change durability, security or identity is
/// refused, and the sentence says why.
public enum StoreFlagTable {
  enum Treatment: Sendable {
    /// Taken, and left out for a reason.
    case withoutEffect(String)
    /// Taken with the values that say what is the case anyway; refused with others, for a reason.
    case only([String], String)
  }

  public struct Flag: Sendable {
    /// Whether it may stand without a value.
    public var isSwitch = false
    /// The value that asks for nothing that is left out, and so needs no word.
    var usual: String?
    var treatment: Treatment

    static func withoutEffect(_ reason: String, isSwitch: Bool = false) -> Flag {
      Flag(isSwitch: isSwitch, treatment: .withoutEffect(reason))
    }
    /// A switch that is always `usual` here.
    static func always(_ usual: Bool, _ reason: String) -> Flag {
      Flag(isSwitch: true, usual: "\(usual)", treatment: .withoutEffect(reason))
    }
    static func only(_ values: String..., because reason: String) -> Flag {
      Flag(treatment: .only(values, reason))
    }
    /// A flag that must be empty.
    static func empty(_ reason: String) -> Flag { Flag(treatment: .only([""], reason)) }
  }

  /// The name without `experimental-`, which flags lose when etcd keeps them.
  public static func canonical(_ name: String) -> String {
    let prefix = "experimental-"
    let plain = name.hasPrefix(prefix) ? String(name.dropFirst(prefix.count)) : name
    return renamed[plain] ?? plain
  }

  /// Flags that lost more than that.
  public static let renamed = ["snapshot-catch-up-entries": "snapshot-catchup-entries"]

  private static let noBackend = "there is no backend: changes are durable when they are acknowledged"
  private static let noFragments = "Martlet's data needs no defragmentation"
  private static let slices = "compaction is incremental and doesn't block requests"
  private static let noSelfCalls = "the JSON gateway doesn't call the member over the network"
  private static let noTraces = "traces are not exported"
  private static let noDiscovery = "give the members with --initial-cluster or --discovery-srv"
  private static let alwaysChecked =
    "members compare their states automatically (--corrupt-check-time says how often)"

  public static let flags: [String: Flag] = [
    // MARK: Storage
    "max-snapshots": .withoutEffect("the newest two snapshots are kept"),
    "max-wals": .withoutEffect(
      "log files are recycled as soon as a snapshot makes them superfluous"),
    "snapshot-catchup-entries": .withoutEffect("log retention is limited by size"),
    "memory-mlock": .always(false, "the state is not a mapped file; lock memory with the service manager"),
    "backend-batch-interval": .withoutEffect(noBackend),
    "backend-batch-limit": .withoutEffect(noBackend),
    "backend-bbolt-freelist-type": .withoutEffect("there is no bbolt file"),
    "bootstrap-defrag-threshold-megabytes": .withoutEffect(noFragments),
    "stop-grpc-service-on-defrag": .withoutEffect(noFragments, isSwitch: true),
    "compaction-batch-limit": .withoutEffect(slices),
    "compaction-sleep-interval": .withoutEffect(slices),
    "txn-mode-write-with-shared-buffer": .withoutEffect("there is no bbolt read buffer to share", isSwitch: true),

    // MARK: Raft
    "initial-election-tick-advance": .withoutEffect(
      "a member that starts waits one election time-out at most", isSwitch: true),
    "pre-vote": .always(true, "every election begins with a pre-vote"),
    "raft-read-timeout": .withoutEffect("silent connections are noticed by heartbeats"),
    "raft-write-timeout": .withoutEffect("silent connections are noticed by heartbeats"),
    "enable-lease-checkpoint": .withoutEffect(
      "leases' remaining time always survives a change of leader", isSwitch: true),
    "enable-lease-checkpoint-persist": .withoutEffect(
      "leases' remaining time always survives a restart", isSwitch: true),

    // MARK: Checks
    "initial-corrupt-check": .withoutEffect(alwaysChecked, isSwitch: true),
    "compact-hash-check-enabled": .withoutEffect(alwaysChecked, isSwitch: true),
    "compact-hash-check-time": .withoutEffect(alwaysChecked),
    "downgrade-check-time": .withoutEffect("there is nothing to downgrade to"),
    "feature-gates": .withoutEffect(
      "etcd's gated features are either always on or don't apply, except SetMemberLocalAddr"),

    // MARK: Network
    "socket-reuse-port": .always(false, "ports are not shared between processes"),
    "socket-reuse-address": .withoutEffect("addresses are always reused", isSwitch: true),
    "enable-v2": .always(false, "the v2 API is not served"),
    "enable-v2v3": Flag(usual: "", treatment: .withoutEffect("the v2 API is not served")),
    "v2-deprecation": .withoutEffect("there is no v2 store"),
    "proxy": .only("off", because: "the v2 proxy is not served"),
    "proxy-failure-wait": .withoutEffect("the v2 proxy is not served"),
    "proxy-refresh-interval": .withoutEffect("the v2 proxy is not served"),
    "proxy-dial-timeout": .withoutEffect("the v2 proxy is not served"),
    "proxy-write-timeout": .withoutEffect("the v2 proxy is not served"),
    "proxy-read-timeout": .withoutEffect("the v2 proxy is not served"),
    "skip-client-san-verification": .withoutEffect("only the peer port checks callers' addresses", isSwitch: true),
    "client-cert-file": .withoutEffect(noSelfCalls), "client-key-file": .withoutEffect(noSelfCalls),

    // MARK: Discovery
    "discovery": .empty(noDiscovery), "discovery-proxy": .empty(noDiscovery),
    "discovery-fallback": .withoutEffect(noDiscovery),
    "discovery-token": .empty(noDiscovery), "discovery-endpoints": .empty(noDiscovery),
    "discovery-dial-timeout": .withoutEffect(noDiscovery),
    "discovery-request-timeout": .withoutEffect(noDiscovery),
    "discovery-keepalive-time": .withoutEffect(noDiscovery),
    "discovery-keepalive-timeout": .withoutEffect(noDiscovery),
    "discovery-insecure-transport": .withoutEffect(noDiscovery, isSwitch: true),
    "discovery-insecure-skip-tls-verify": .withoutEffect(noDiscovery, isSwitch: true),
    "discovery-cert": .empty(noDiscovery), "discovery-key": .empty(noDiscovery),
    "discovery-cacert": .empty(noDiscovery), "discovery-user": .empty(noDiscovery),
    "discovery-password": .empty(noDiscovery),

    // MARK: Observing
    "enable-pprof": .withoutEffect("there is no Go runtime to profile; use perf", isSwitch: true),
    "logger": .only("zap", "capnslog", because: "--log-format chooses the form of the log"),
    "log-package-levels": .withoutEffect("--log-level applies to all components"),
    "debug": .withoutEffect("use --log-level", isSwitch: true),
    "log-output": .withoutEffect("use --log-outputs"),
    "disable-log-sampling": .withoutEffect(
      "only repeated warnings are suppressed, and they are counted", isSwitch: true),
    "warning-unary-request-duration": .withoutEffect("request latency is reported in /metrics"),
    "enable-distributed-tracing": .always(false, noTraces),
    "distributed-tracing-address": .withoutEffect(noTraces),
    "distributed-tracing-service-name": .withoutEffect(noTraces),
    "distributed-tracing-instance-id": .withoutEffect(noTraces),
    "distributed-tracing-sampling-rate": .withoutEffect(noTraces),
  ]

  /// Looks at a flag that is in the table.
  ///
  /// - Returns: why it is left out; nil where nothing is.
  /// - Throws: `UsageFailure` for a value that is refused.
  public static func check(_ name: String, _ flag: Flag, value: String) throws -> String? {
    let value = flag.isSwitch ? try GoBool.parse(value, flag: name) : value
    switch flag.treatment {
    case .withoutEffect(let reason): return value == flag.usual ? nil : reason
    case .only(let values, let reason):
      guard values.contains(value) else { throw UsageFailure("--\(name) does not apply: \(reason)") }
      return nil
    }
  }
}

/// Booleans as Go's flags spell them.
public enum GoBool {
  /// `true` or `false`.
  public static func parse(_ text: String, flag: String) throws -> String {
    switch text {
    case "1", "t", "T", "TRUE", "true", "True": return "true"
    case "0", "f", "F", "FALSE", "false", "False": return "false"
    default:
      throw UsageFailure(
        "--\(flag) must be true or false (or 1, t, T, TRUE, True, 0, f, F, FALSE, False), not "
          + "'\(text)'")
    }
  }
}
