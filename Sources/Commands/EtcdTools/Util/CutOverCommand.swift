import ArgumentParser
import EtcdMove
import Foundation
import Linux
import MVCC
import Primitives
import StoreMember

/// `martlet util move cut-over`: the part of a cut-over that needs privileges over etcd, which the member lacks.
struct CutOverCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "cut-over",
    abstract: "Replace etcd with Martlet. The cut-over begins once this command runs on every machine.",
    discussion: """
      Martlet first compares its flags, certificates and all keys with etcd's. It then blocks writes to etcd, and \
      copies the last changes. It disables etcd's data directory, so that etcd can't start again, and runs the command \
      after '--' to stop etcd on this machine. Clients can't write until etcd has exited, so use a command that kills \
      etcd: a graceful stop waits for open watches. Run the cut-over as root or as etcd's user. Other users are \
      refused, because they can't read etcd's flags or disable its data directory.

        martlet util move cut-over --data-dir /var/lib/martlet-store/data -- \\
          sh -c 'systemctl kill -s KILL etcd; systemctl disable --now etcd'

      If anything fails before the cut-over commits, or this command is interrupted, etcd keeps serving, and you can \
      run the command again.
      """)

  @OptionGroup var member: MoveCommands.Member
  @OptionGroup var checks: MoveCommands.Checks

  @Argument(parsing: .postTerminator, help: "The command that stops etcd on this machine.")
  var stopCommand: [String] = []

  func run() throws {
    guard let name = stopCommand.first else { throw UsageFailure("give the command that stops etcd after '--'") }
    guard let program = name.contains("/") ? name : Executable.find(name), access(program, X_OK) == 0 else {
      throw UsageFailure("cannot run the command that stops etcd: there is no program \(name)")
    }
    let connection = try member.connect()
    let (revision, etcd) = try waitForCommit(connection)
    let start = ContinuousClock.now
    CtlOutput.line("etcd is fenced, and Martlet has the same data at revision \(revision); stopping etcd")
    try stop(etcd, by: [program] + stopCommand.dropFirst())
    while let status = try connection.nextStatus() {
      if status.phase == .failed { throw StartFailure("\(status)") }
      guard status.isServing else { continue }
      return CtlOutput.line("serving clients, \(Int(start.duration(to: .now) / .milliseconds(1))) ms later")
    }
    throw StartFailure("the member stopped after the cut-over was committed: start it again")
  }

  private func stop(_ etcd: EtcdProcess?, by command: [String]) throws {
    var isRetired: Bool = false
    do {
      guard let directory = try etcd?.dataDirectory.get() else { throw StartFailure("etcd's process was not found") }
      // Before the stop: a supervisor may restart etcd at once.
      try directory.retire()
      isRetired = true
      CtlOutput.line("etcd can no longer start from \(directory.path)")
    } catch {
      CtlOutput.complain(
        "warning: \(error). If etcd starts again it serves stale data: "
          + "run 'martlet util move retire --etcd-data-dir DIRECTORY'")
    }
    let status = try CtlProcess.run(command)
    if status != 0 {
      let failure: String = "\(stopCommand[0]) exited with status \(status)"
      // A retired etcd exits when it next purges old files, which leaves the command nothing to kill.
      guard isRetired, etcd?.isRunning == false else {
        throw StartFailure("\(failure). etcd stays fenced: stop it now, and the member takes over")
      }
      CtlOutput.complain("warning: \(failure), but etcd has stopped")
    }
    // The command may only have asked for the stop, which waits for open watches, and for ever if etcd hangs.
    etcd?.kill()
  }

  /// - Returns: etcd's last revision, and its process.
  private func waitForCommit(_ connection: MoveConnection) throws -> (revision: Int64, etcd: EtcdProcess?) {
    var attempt: UInt32?
    var etcd: EtcdProcess?
    var printed = ""
    while let status = try connection.nextStatus() {
      if status.isCommitted {
        // etcd may have restarted while this command waited.
        if etcd?.isRunning != true, let found = try checks.run(status, connection)?.process { etcd = found }
        return (status.revision, etcd)
      }
      if status.phase == .failed { throw StartFailure("\(status)") }
      if let attempt, status.attempt != attempt {
        throw StartFailure("the cut-over was aborted, and etcd keeps serving: \(status.reason)")
      }
      if attempt == nil, status.phase != nil {
        let checked = try checks.run(status, connection)
        (etcd, attempt) = (checked?.process, status.attempt)
        connection.requestCutOver(
          attempt: status.attempt, etcdElectionMilliseconds: checked?.etcdElectionMilliseconds ?? 0)
      }
      let progress =
        status.phase == nil
        ? "\(status)"
        : status.waitingFor.isEmpty || status.phase == .confirming
          ? "comparing with etcd"
          : "waiting until this command also runs on the machines of these members: "
            + status.waitingFor.joined(separator: ", ")
      if progress != printed { CtlOutput.line(progress) }
      printed = progress
    }
    throw StartFailure("the member has stopped: start it again, and repeat this command")
  }
}
