import ArgumentParser
import Diagnostics
import Doctor
import Machines
import StoreCommands

/// `martlet check-restart`: what the package asks before it restarts a machine.
struct CheckMachineRestartCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = RestartFlags.configuration

  @OptionGroup var flags: RestartFlags

  func run() async throws {
    if let directory: String = DataDirectory.ofSupervisor(flags.pid) {
      var checkup: Checkup = Checkup()
      checkup.directory = directory
      let report: Report = await checkup.run([.upgrade])
      if report.hasProblems { printNow(report.text) }
      try flags.requireWaivers(for: report.failureReasons)
    }
    try await flags.checkMember()
  }
}
