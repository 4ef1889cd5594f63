import APIServer
import ArgumentParser
import Glibc
import Linux
import Primitives

/// A part of `martlet up` whose flags can be checked beyond their syntax before any process starts.
public protocol CheckedPart {
  /// Starts nothing and writes nothing.
  ///
  /// - Throws: `UsageFailure` for a value that the part would refuse. Other errors say nothing about the flags.
  func checkValues() throws
}

extension APIServerCommand: CheckedPart {
  func checkValues() throws {
    var copy: APIServerCommand = self
    // A log in a file would be created.
    if audit.auditLogPath?.isEmpty == false { copy.audit.auditLogPath = "-" }
    // `martlet up` gives the store's URLs later.
    copy.etcdServers = "https://127.0.0.1:2379"
    let flags: AccessOptions.Flags = try copy.makeConfiguration().access.local
    // The start may yet write a missing file, and a pipe can be read only once.
    let files: [String] = flags.filter { $0.key.hasSuffix("-file") || $0.key.hasSuffix("-config") }.flatMap(\.value)
    guard files.allSatisfy({ Disk.type($0) == S_IFREG }) else { return }
    do { try AccessOptions.check(local: flags) } catch { throw UsageFailure(cause: error) }
  }
}

extension SchedulerCommand: CheckedPart {
  func checkValues() throws { _ = (try component.logger(for: ""), try emulation.version(), try electionSettings()) }
}

extension ControllersCommand: CheckedPart {
  func checkValues() throws {
    _ = (try component.logger(for: ""), try emulation.version(), try electionSettings())
    _ = (try monitoring.settings(), try loadBalancer.settings())
  }
}

extension NodeCommand: CheckedPart {
  func checkValues() throws {
    _ = (try component.logger(for: ""), try checkedValues(), try containers.periods(), try eviction.policy())
    _ = (try node.arguments(), try network.options(), try shutdown.grace())
    _ = try NodeMonitoringFlags.duration(minimumImageTtlDuration, "--minimum-image-ttl-duration")
    _ = try NodeMonitoringFlags.duration(fileCheckFrequency, "--file-check-frequency")
    _ = try NodeMonitoringFlags.duration(housekeepingInterval, "--housekeeping-interval")
  }
}

extension ProxyCommand: CheckedPart {
  func checkValues() throws {
    _ = (try component.logger(for: ""), try healthzBindAddress.map { try ProxyHealthPort($0) })
  }
}
