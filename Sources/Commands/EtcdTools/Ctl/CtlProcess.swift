import Diagnostics
import Foundation
import Glibc
import Linux
import Primitives

/// Programs that commands run.
enum CtlProcess {
  /// Runs a command on this program's terminal and waits for it, but not for background processes that it starts.
  ///
  /// - Returns: the exit status, or the number of the signal that ended it.
  /// - Throws: ``CtlFailure``, worded like Go's error, if the command can't be started.
  static func run(_ command: [String], environment: [String: String] = [:]) throws(CtlFailure) -> Int32 {
    var child = ChildProcess(try executable(command[0]), Array(command.dropFirst()))
    child.environment = ProcessInfo.processInfo.environment.merging(environment) { $1 }.map { "\($0)=\($1)" }
    (child.input, child.output, child.error) = (STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO)
    // A child starts with no signal ignored. Under nohup, it must stay out of reach of the shell's SIGHUP.
    child.hasOwnProcessGroup = TerminationSignal.isHangupIgnored
    do {
      let status = ChildProcess.wait(for: try child.spawn())
      return status & 0x7F == 0 ? status >> 8 : status & 0x7F
    } catch { throw CtlFailure(.error, "exec: \(command[0]): \(error)").caused(by: error) }
  }

  private static func executable(_ name: String) throws(CtlFailure) -> String {
    if name.contains("/") {
      guard access(name, X_OK) == 0 else {
        throw CtlFailure(.error, "fork/exec \(name): \(GoText.systemError())")
      }
      return name
    }
    let folders = (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":")
    for path in folders.map({ "\($0)/\(name)" }) {
      var isFolder: ObjCBool = false
      if FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), !isFolder.boolValue,
        FileManager.default.isExecutableFile(atPath: path)
      {
        return path
      }
    }
    throw CtlFailure(.error, "exec: \(GoText.quoted(name)): executable file not found in $PATH")
  }
}
