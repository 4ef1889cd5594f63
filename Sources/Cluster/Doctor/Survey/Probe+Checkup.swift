import Primitives
import Supervisor

/// Probes with the checkup's timeout. Both block.
extension Probe {
  static func run(_ probes: [Probe]) -> [Probe] { run(probes, within: Checkup.Limits.answer) }

  static func ping(_ targets: [IPAddress]) throws -> [Contact] { try ping(targets, within: Checkup.Limits.answer) }
}
