import ArgumentParser
import EtcdMove
import Foundation
import MVCC
import Primitives
import StoreMember

/// `martlet util move`: talks to the member on this machine that follows an etcd.
struct MoveCommands: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "move",
    abstract: "Monitor and finish a migration from a running etcd that 'martlet store --move-from' has begun.",
    subcommands: [Status.self, Check.self, CutOverCommand.self, Retire.self])

  struct Member: ParsableArguments {
    @Option(help: "The data directory of the member on this machine.")
    var dataDir: String

    func connect() throws -> MoveConnection {
      do { return try MoveConnection(directory: dataDir) } catch {
        throw StartFailure("no member is following etcd here, or its move is done (\(error))").caused(by: error)
      }
    }
  }

  struct Status: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "status", abstract: "Print how far the member is behind etcd.")

    @OptionGroup var member: Member

    func run() throws {
      guard let status = try member.connect().nextStatus() else { throw StartFailure("the member has stopped") }
      CtlOutput.line("\(status)")
      if status.phase == .failed { throw ExitCode.failure }
    }
  }

  struct Checks: ParsableArguments {
    @Option(help: "Checks whose errors are treated as warnings, separated by commas.")
    var ignoreChecks: String = ""

    private var ignored: [String] { ignoreChecks.split(separator: ",").map(String.init) }

    /// Prints the findings.
    ///
    /// - Returns: nil if the member doesn't report what the checks need.
    /// - Throws: if a check refuses the cut-over. None can once it is committed.
    func run(_ status: MoveStatus, _ connection: MoveConnection) throws -> CutOverChecks? {
      guard let flags = status.flags, let clusterID = status.etcdClusterID else {
        let problem: String = "the member reports no flags, so nothing can be checked"
        guard status.isCommitted || ignored.contains("member-flags") else {
          throw StartFailure(
            "the cut-over is refused, and etcd keeps serving: \(problem). Restart the member with this release, or "
              + "accept that with --ignore-checks=member-flags")
        }
        CtlOutput.complain("warning: member-flags: \(problem)")
        return nil
      }
      let checks = CutOverChecks(member: ServerFlags(flags, processID: connection.processID), clusterID: clusterID)
      if status.isCommitted { return checks }
      let refused = Set(checks.findings.filter(\.isRefusal).map(\.name)).subtracting(ignored)
      for finding in checks.findings {
        let level = finding.isRefusal && refused.contains(finding.name) ? "error" : "warning"
        CtlOutput.complain("\(level): \(finding.name): \(finding.text)")
      }
      guard refused.isEmpty else {
        throw StartFailure(
          "the cut-over is refused, and etcd keeps serving. Correct the errors above (changed flags need a restart of "
            + "the member), or accept them with --ignore-checks=\(refused.sorted().joined(separator: ","))")
      }
      return checks
    }
  }

  struct Check: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "check",
      abstract: "Compare the member's flags and certificates with those of the etcd on this machine.")

    @OptionGroup var member: Member
    @OptionGroup var checks: Checks

    func run() throws {
      let connection = try member.connect()
      guard let status = try connection.nextStatus() else { throw StartFailure("the member has stopped") }
      guard status.phase == .following else { throw StartFailure("the member is not following etcd: \(status)") }
      guard let etcd = try checks.run(status, connection)?.process else {
        throw StartFailure("etcd's flags were not compared, and a cut-over would not retire its data directory")
      }
      let directory = try etcd.dataDirectory.get()
      CtlOutput.line("the checks passed; etcd is process \(etcd.id), with data in \(directory.path)")
    }
  }

  struct Retire: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "retire",
      abstract: "Disable a stopped etcd's data directory, if the cut-over failed to do so. Deletes nothing.")

    @Option(help: "The data directory of the etcd that Martlet has replaced.")
    var etcdDataDir: String

    func run() throws {
      let directory = try EtcdDataDirectory(etcdDataDir)
      if try directory.isInUse() { throw StartFailure("an etcd is running with \(directory.path): stop it first") }
      try directory.retire()
      CtlOutput.line("etcd can no longer start from \(directory.path)")
    }
  }
}
