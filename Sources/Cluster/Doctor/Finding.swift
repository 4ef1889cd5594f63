/// One thing that `martlet doctor` looks at. Reports have this order: an earlier check's problem may explain a later one's.
public enum Check: String, CaseIterable, Codable, Sendable {
  case kernel, cgroups, disk, clock, certificates, firewall, ranges, mtu, dns, store, api, nodes, service, backup
  case cluster, upgrade
}

/// What a check has found. It is also the error by which a check ends early.
struct Finding: Error, Codable, Hashable, Sendable {
  enum Status: String, Codable, Sendable {
    case ok, warning, failure
    /// The check, or a part of it, couldn't run.
    case skipped
  }

  /// Set by the report.
  var check: Check?
  var status: Status
  /// A stable name for scripts. Only `ok` has no reason and no remedy.
  var reason: String?
  /// The cause of the problem; for `ok`, a description of what the check observed.
  var cause: String
  var remedy: String?

  static func failure(_ reason: String, _ cause: String, remedy: String) -> Finding {
    Finding(status: .failure, reason: reason, cause: cause, remedy: remedy)
  }

  static func warning(_ reason: String, _ cause: String, remedy: String) -> Finding {
    Finding(status: .warning, reason: reason, cause: cause, remedy: remedy)
  }

  static func skipped(_ reason: String, _ cause: String, remedy: String) -> Finding {
    Finding(status: .skipped, reason: reason, cause: cause, remedy: remedy)
  }

  static func needsRoot(to action: String) -> Finding {
    .skipped("NeedsRoot", "this user may not \(action)", remedy: "run 'sudo martlet doctor'")
  }
}

extension [Finding] {
  /// These findings, or a single `ok` finding if there are none. A skipped part of a check counts as a finding.
  func orOK(_ seen: String) -> [Finding] { isEmpty ? [Finding(status: .ok, cause: seen)] : self }
}

extension Sequence<String> {
  var listed: String { joined(separator: ", ") }
}
