import Glibc
import Linux
import Primitives
import RequestHandlers
import TextFiles

/// The policy and the settings of an audit log, for the control-plane machines that have none of their own.
///
/// The log's path isn't copied. Another machine may lack that disk, and a rehearsal would write into its original's log.
package struct AuditCopy: CopiedSetting {
  package static let name: String = "audit"
  package static let flag: String = "--audit-log-path"
  private static let settingNames: [String] = ["compress", "maxage", "maxbackup", "maxsize", "mode"]
  private static let policyName: String = "policy.yaml"

  private let policy: String
  /// The values of the flags `--audit-log-NAME`, by their names.
  private var settings: [String: String] = [:]

  /// Reads and checks the policy that an API server's arguments name. Nil while an editor is writing that file.
  package init?(arguments: [String]) throws {
    let path: String = UpOptions.value(of: "--audit-policy-file", in: arguments) ?? ""
    // Reading a pipe for a second time would block.
    guard Disk.type(path) == S_IFREG else { throw StartFailure("the audit policy \(path) is not a regular file") }
    if TextFile.isOpenForWriting(path) == true { return nil }
    policy = try TextFile.read(path)
    _ = try AuditPolicy(file: Array(policy.utf8))
    for name in Self.settingNames { settings[name] = UpOptions.value(of: "--audit-log-" + name, in: arguments) }
  }

  package func install(below root: String) throws {
    guard (try? Disk.read("\(root)/\(Self.policyName)")) != Array(policy.utf8) else { return }
    let folder: SecretFiles = SecretFiles(directory: root)
    try folder.prepare()
    try folder.write(Self.policyName, policy)
  }

  package func arguments(below root: String, log: String) -> [String] {
    ["--audit-policy-file=\(root)/\(Self.policyName)", "\(Self.flag)=\(log)-audit.log"]
      + Self.settingNames.compactMap { name in settings[name].map { "--audit-log-\(name)=\($0)" } }
  }

  package func canReplace(_ former: AuditCopy) -> Bool { settings == former.settings }
}
