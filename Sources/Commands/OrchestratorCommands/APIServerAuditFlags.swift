import APIServer
import ArgumentParser
import Diagnostics
import Foundation
import Primitives
import RequestHandlers

extension AuditMode: ExpressibleByArgument {}

/// kube-apiserver's flags for the audit log. Unlike kube-apiserver, Martlet limits the log files by default.
struct APIServerAuditFlags: ParsableArguments {
  @Option(help: ArgumentHelp("Where the audit log is written; - for standard output.", valueName: "file"))
  var auditLogPath: String?

  @Option(help: "Megabytes at which the audit log is rotated.")
  var auditLogMaxsize = 100

  @Option(help: "How many rotated audit logs are kept; 0 for all.")
  var auditLogMaxbackup = 10

  @Option(help: "Days for which rotated audit logs are kept; 0 for no limit.")
  var auditLogMaxage = 0

  @Option(help: "Whether rotated audit logs are compressed by gzip.")
  var auditLogCompress = false

  @Option(
    help: ArgumentHelp(
      "With 'blocking', a request waits until its audit events are written. 'blocking-strict' also refuses a "
        + "request whose first event can't be written."))
  var auditLogMode: AuditMode = .batch

  // Accepted for compatibility: JSON is the only format.
  @Option(help: .hidden) var auditLogFormat = "json"

  /// Opens the log. The policy is among the access flags, which must have been applied.
  func apply(to configuration: inout KubeAPIServer.Configuration) throws {
    guard auditLogFormat == "json" else {
      throw UsageFailure("--audit-log-format \(auditLogFormat): only json is supported")
    }
    guard (0...1_000_000).contains(auditLogMaxsize), (0...36_500).contains(auditLogMaxage), auditLogMaxbackup >= 0
    else {
      throw UsageFailure(
        "--audit-log-maxsize must be 0 to 1000000, --audit-log-maxage 0 to 36500, --audit-log-maxbackup 0 or more")
    }
    let access = configuration.access.local
    let auditPolicyFile = access["audit-policy-file"]?.last
    if auditLogPath ?? "" == "", auditPolicyFile == nil || access["audit-webhook-config-file"] != nil { return }
    guard let auditPolicyFile, let auditLogPath, !auditPolicyFile.isEmpty, !auditLogPath.isEmpty else {
      throw UsageFailure("--audit-policy-file and --audit-log-path must be given together")
    }
    configuration.audit = KubeAPIServer.Configuration.Audit(policyFile: auditPolicyFile, write: try open(auditLogPath))
    configuration.audit?.mode = auditLogMode
  }

  private func open(_ path: String) throws -> @Sendable (String) -> Bool {
    if path == "-" || path == "/dev/stdout" { return { LogFile.write($0, to: STDOUT_FILENO) } }
    // Where this fails, opening the file says why.
    try? FileManager.default.createDirectory(
      at: URL(fileURLWithPath: path).deletingLastPathComponent(), withIntermediateDirectories: true)
    let rotation = LogRotation(
      maxsize: auditLogMaxsize, maxage: auditLogMaxage, maxbackups: auditLogMaxbackup, compress: auditLogCompress)
    // Mode 0600, because audit events may hold Secrets. A device isn't rotated, since that would rename it.
    let file = try LogFile(
      path, rotation: path.hasPrefix("/dev/") ? nil : rotation, mode: 0o600, flag: "--audit-log-path")
    return { file.append($0) }
  }
}
