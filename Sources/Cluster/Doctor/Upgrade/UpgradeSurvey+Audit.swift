import Machines

extension UpgradeSurvey {
  /// A server without an audit log starts to write one, which takes disk space. The running release doesn't say which
  /// of the other servers have a log.
  func auditLog() -> [Finding] {
    let arguments: [String] = commandLines(of: "apiserver").first ?? []
    guard UpOptions.value(of: AuditCopy.flag, in: arguments) != nil, !ServerFile(directory: directory).servers.isEmpty
    else { return [] }
    return [
      .warning(
        "AuditLogSpreads",
        "a control-plane machine without an audit log will write one to logs/apiserver-audit.log in its data directory, "
          + "with this machine's policy, mode and rotation. That policy will also select its events for an audit webhook",
        remedy: "check that those disks have room, or give each machine its own apiserver.audit-log-path and policy")
    ]
  }
}
