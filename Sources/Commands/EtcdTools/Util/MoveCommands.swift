import ArgumentParser
import EtcdMove
import Foundation
import Linux
import MVCC
import Primitives

/// `martlet util move`: talks to the member on this machine that follows an etcd.
struct MoveCommands: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "move", abstract: "Watch and finish a move from a running etcd (martlet store --move-from).",
    subcommands: [Status.self, CutOver.self])

  struct Member: ParsableArguments {
    @Option(help: "The data directory of the member on this machine.")
    var dataDir: String

    func connect() throws -> MoveConnection {
      do { return try MoveConnection(directory: dataDir) } catch {
        throw StartFailure("no member follows an etcd here, or its move is done (\(error))").caused(by: error)
      }
    }
  }

  struct Status: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Print how far the member is behind etcd.")

    @OptionGroup var member: Member

    func run() throws {
      guard let status = try member.connect().nextStatus() else { throw StartFailure("the member has stopped") }
      CtlOutput.line("\(status)")
      if status.phase == .failed { throw ExitCode.failure }
    }
  }

  struct CutOver: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Replace etcd with Martlet. The cut-over begins once this command runs on every machine.",
      discussion: """
        All keys are compared with etcd's. Then etcd is fenced, the last changes are copied, and the command after \
        '--' stops etcd on this machine, so that the member can take its client URLs. Writes pause until etcd is gone \
        on all machines, so kill it: a graceful stop waits for watches.

          martlet util move cut-over --data-dir /var/lib/martlet -- \\
            sh -c 'systemctl kill -s KILL etcd; systemctl disable --now etcd'

        If anything fails before etcd is stopped, or this command is interrupted, etcd keeps serving. Run it again.
        """)

    @OptionGroup var member: Member

    @Argument(parsing: .postTerminator, help: "The command that stops etcd on this machine.")
    var stopCommand: [String] = []

    func run() throws {
      guard let name = stopCommand.first else { throw UsageFailure("give the command that stops etcd after '--'") }
      guard let program = name.contains("/") ? name : Executable.find(name), access(program, X_OK) == 0 else {
        throw UsageFailure("cannot run the command that stops etcd: there is no program \(name)")
      }
      let connection = try member.connect()
      let revision = try waitForCommit(connection)
      let start = ContinuousClock.now
      CtlOutput.line("etcd is fenced, and Martlet is equal to it at revision \(revision); stopping etcd")
      let status = try CtlProcess.run([program] + stopCommand.dropFirst())
      guard status == 0 else {
        throw StartFailure(
          "\(name) exited with status \(status). etcd stays fenced: stop it now, and the "
            + "member takes over")
      }
      while let status = try connection.nextStatus() {
        if status.phase == .failed { throw StartFailure("\(status)") }
        guard status.isServing else { continue }
        return CtlOutput.line("serving clients, \(Int(start.duration(to: .now) / .milliseconds(1))) ms later")
      }
      throw StartFailure("the member stopped after the cut-over was committed: start it again")
    }

    /// - Returns: etcd's last revision.
    private func waitForCommit(_ connection: MoveConnection) throws -> Int64 {
      var attempt: UInt32?
      var printed = ""
      while let status = try connection.nextStatus() {
        if status.isCommitted { return status.revision }
        if status.phase == .failed { throw StartFailure("\(status)") }
        if let attempt, status.attempt != attempt {
          throw StartFailure("the cut-over was aborted, and etcd keeps serving: \(status.reason)")
        }
        if attempt == nil, status.phase != nil {
          attempt = status.attempt
          connection.requestCutOver(attempt: status.attempt)
        }
        let progress =
          status.phase == nil
          ? "\(status)"
          : status.waitingFor.isEmpty || status.phase == .confirming
            ? "comparing with etcd" : "waiting for this command beside \(status.waitingFor.joined(separator: ", "))"
        if progress != printed { CtlOutput.line(progress) }
        printed = progress
      }
      throw StartFailure("the member has stopped; start it again, and see 'martlet util move status'")
    }
  }
}
