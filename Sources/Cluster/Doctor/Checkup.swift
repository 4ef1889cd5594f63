import KubeClient
import TLSTrust
import TransportSecurity

/// `martlet doctor`: says what is wrong with a machine, before or after its cluster has started.
///
/// Each check has two halves. A function in `Survey` gathers facts: it reads files, sends packets, asks the agent. A value
/// in `Facts` judges them, without I/O or a clock. For example, the survey finds that one of two name servers is silent,
/// and `DNSFacts` makes that the warning `NameServerDown`, and not yet the failure `NameServersDown`.
///
/// Checks run side by side and share nothing but the ``Installation``, so one that hangs costs only its own findings.
/// The doctor repairs nothing.
public struct Checkup: Sendable {
  enum Limits {
    /// The timeout for one network response, long enough for three TCP transmissions. It grows with the checks'
    /// timeout.
    @TaskLocal static var answer: Duration = .seconds(4)
    /// The maximum number of concurrent probes. A process may be limited to 1,024 descriptors.
    static let sockets: Int = 256
    /// The maximum number of other nodes that the test pod pings.
    static let podPeers: Int = 8
  }

  /// Nil to look in the usual places.
  public var directory: String?
  /// Nil for all nodes of the machine.
  public var nodeName: String?
  /// An API server of a cluster that the machine is to join.
  public var server: Kubeconfig.Server?
  public var timeoutSeconds: Int = 20

  public init() {}

  /// Abandons the checks that time out: the process should end soon after.
  public func run(_ checks: [Check]) async -> Report {
    await Limits.$answer.withValue(max(Limits.answer, .seconds(timeoutSeconds) / 5)) { await report(on: checks) }
  }

  private func report(on checks: [Check]) async -> Report {
    let installation = Task { try await blocking { Installation(self) } }
    let running = Check.allCases.filter(checks.contains).map { check in
      let findings = Task {
        await Self.findings(within: .seconds(timeoutSeconds)) { try await Self.run(check, installation.value) }
      }
      return (check, findings)
    }
    var report = Report()
    for (check, findings) in running { report.add(await findings.value, of: check) }
    return report
  }

  private static func run(_ check: Check, _ machine: Installation) async throws -> [Finding] {
    switch check {
    case .kernel: try await machine.kernel().findings
    case .cgroups: try await blocking { machine.cgroups().findings }
    case .disk: try await blocking { try machine.disk().findings }
    case .clock: try await machine.clock().findings
    case .certificates: try await blocking { try machine.certificates().findings }
    case .firewall: try await machine.firewall().findings
    case .ranges: try await machine.ranges().findings
    case .mtu: await machine.mtu().findings
    case .dns: try await machine.dns().findings
    case .store: try await machine.storeAndRepairs()
    case .api: try await machine.apiServers().findings
    case .nodes: try await machine.otherNodes().findings
    case .service: try await machine.service()
    case .backup: try await blocking { try machine.backup().findings }
    case .cluster: try await machine.verdict()
    case .upgrade: try await machine.upgrade()
    }
  }

  static func findings(
    within timeout: Duration, _ work: @escaping @Sendable () async throws -> [Finding]
  ) async -> [Finding] {
    do {
      if let findings = try await abandoning(after: timeout, work) { return findings }
    } catch { return [Finding(error)] }
    return [
      .failure(
        "TimedOut", "the check didn't end within \(timeout.components.seconds) s",
        remedy: "look for a hung disk in 'dmesg' and for overload in 'top', or raise --timeout")
    ]
  }
}

extension Finding {
  init(_ error: any Error) {
    self =
      error as? Finding
      ?? .failure(
        "CheckFailed", ConnectionFailureText.plain("\(error)"), remedy: "fix this error, and run the check again")
  }
}
