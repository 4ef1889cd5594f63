import Diagnostics
import Foundation
import KubeClient
import Linux
import Machines

extension Installation {
  /// What this program would do differently from the release that runs on the machine.
  func upgrade() async throws -> [Finding] {
    if Disk.exists(directory + "/snap") { return try await blocking { try memberUpgrade() } }
    let nodeNames: [String] = try nodes.get().map(\.name)
    let lock: String = "\(directory)/\(DataDirectory.lockFile)"
    guard try Self.isPresent(lock), let supervisor = Disk.readLine(lock).flatMap({ Int32($0) }),
      DataDirectory.ofSupervisor(supervisor).map({ Disk.isSameFile($0, directory) }) == true
    else { throw notRunning("'martlet up'") }
    let release: RunningRelease = try await blocking { RunningRelease(ofProcess: supervisor) }
    guard release.precedesChangedDefaults else {
      return [].orOK("this machine runs \(release), which has this program's defaults")
    }
    let survey: UpgradeSurvey = UpgradeSurvey(
      directory: directory, supervisor: supervisor, nodeNames: nodeNames,
      isServer: try Self.isPresent(directory + "/kubeconfig"),
      api: try APIClient(try await blocking { try kubeconfig() }, userAgent: "martlet-doctor"))
    return await survey.findings().orOK("nothing that works under \(release) stops working under this program")
  }

  /// A stand-alone member is checked by a process of its own, which takes on the member's environment and folder.
  private func memberUpgrade() throws -> [Finding] {
    guard try Self.isPresent(directory + "/snap"), let member = DataDirectory.member(in: directory) else {
      throw notRunning("a member")
    }
    let lines: Data = try SystemProgram("/proc/self/exe").output(["check-restart", "--pid=\(member)", "--list-changes"])
    let changes: [[String]] = try JSONDecoder().decode([[String]].self, from: lines)
    return changes.map { Finding.failure($0[0], $0[1], remedy: $0[2]) }
      .orOK("nothing that works for this member stops working under this program")
  }

  private func notRunning(_ subject: String) -> Finding {
    .skipped("NotStarted", "\(subject) is not running in \(directory)", remedy: "start the installed release first")
  }
}
