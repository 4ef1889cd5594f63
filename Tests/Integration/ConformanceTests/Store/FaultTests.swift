import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Real members under faults for half a minute; `Scripts/find-bugs/fault-run` does it for as long as one likes.
  @Suite(
    .serialized, .enabled(if: FaultRunProgram.obstacle == nil, "\(FaultRunProgram.obstacle ?? "")"),
    .needs("root", "nftables", "e2fsprogs"))
  struct Faults {
    /// Kills, stops, partitions, lossy and slow links, restarts, replacements and a full disk, and then every
    /// client's history is checked: Linearizable, the watch guarantees, leases, equal members.
    @Test func membersUnderFaults() throws {
      let outcome = try FaultRunProgram.program.run(["--seconds", "28", "--seed", "1"], seconds: 240)
      #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
      print(outcome.output)
      FaultRunProgram.reportSkips(in: outcome.output)
    }

    @Test func damagedMembersRepairThemselves() throws {
      let flags: [String] = ["--seconds", "15", "--seed", "1", "--faults", "damage-log,damage-snapshots", "--verbose"]
      let outcome = try FaultRunProgram.program.run(flags, seconds: 300)
      #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
      #expect(outcome.output.contains(/\nrepairs: [1-9]/), "\(outcome.output)")
      FaultRunProgram.reportSkips(in: outcome.output)
    }
  }
}

/// `martlet-faults`, which is built with the tests.
enum FaultRunProgram {
  static let program: Program = Peers.built("martlet-faults")

  /// Why it can't run here, nil if it can.
  static let obstacle: String? = {
    do {
      let outcome = try program.run(["--probe"])
      return outcome.status == 0 ? nil : outcome.output + outcome.errors
    } catch { return "\(error)" }
  }()

  /// The program passes without the faults that this machine can't inject, and names them in its summary.
  static func reportSkips(in output: String) {
    let prefix = "skipped: "
    for line in output.split(separator: "\n") where line.hasPrefix(prefix) {
      reportSkip(of: "A fault of martlet-faults", because: String(line.dropFirst(prefix.count)))
    }
  }
}
