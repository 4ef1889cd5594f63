import Foundation
import Linux

/// Distinguishes a shutdown of the machine from a stop of the service: systemd sends SIGTERM for both.
public enum MachineShutdown {
  /// Whether systemd is powering off or rebooting. Blocks for a moment.
  public static var isUnderway: Bool {
    // Source: sd_booted(3).
    guard access("/run/systemd/system", F_OK) == 0 else { return false }
    var state = Data()
    // It prints the state, and fails unless that is "running".
    try? SystemProgram("systemctl").run(["is-system-running"]) { state += $0 }
    return state.starts(with: "stopping".utf8)
  }

  /// How long `martlet up` waits for an agent that stops its pods. The agent keeps to its own, shorter time, and so
  /// does systemd (`TimeoutStopSec`).
  static let agentTimeout: Duration = .seconds(3_600)
}
