import ArgumentParser
import CSwiftRuntime
import Diagnostics
import EtcdTools
import Foundation
import Glibc
import HostEnvironment
import Linux
import Logging
import Primitives
import StoreMember
import TLSTrust
import TransportSecurity

/// What `martlet` and `martlet-store` share: reading the arguments, running a command, and reporting its failure.
public enum EntryPoint {
  public static let storeCommands: [any ParsableCommand.Type] = [
    BenchCommand.self, StoreCommand.self, CtlCommand.self, UtilCommand.self,
  ]

  /// The subcommands that run for months, and mostly wait.
  private static let servers: Set<String> = [
    "store", "up", "apiserver", "scheduler", "controllers", "node", "proxy", "dns", "ingress", "snapshot",
  ]

  /// etcd's spellings of flags as the parser of `store` takes them, without the environment's.
  public static func storeArguments(_ flags: [String]) throws -> [String] {
    Array(try StoreFlags.normalise(["store"] + flags, environment: [:]).dropFirst())
  }

  /// Gives the program's name to a process that was started through `/proc/self/exe`, which the kernel names `exe`.
  public static func nameProcess(_ name: String) {
    if Disk.readLine("/proc/self/comm") == "exe" { try? Disk.setIfPresent("/proc/self/comm", to: name) }
  }

  /// Runs the subcommand of `root` that the arguments name, after `normalise` has rewritten them.
  ///
  /// Runs on the main thread, so that the allocator is set up before a second thread exists.
  @MainActor public static func run(
    _ root: any ParsableCommand.Type, normalise: @Sendable ([String]) throws -> [String] = { $0 }
  ) async {
    // A peer that went away must be an error of that connection, never a signal to the process.
    signal(SIGPIPE, SIG_IGN)
    // A shell's limit of 1,024 would hold for every part, and for all containers.
    OpenFiles.raiseLimit()
    let given = givenArguments()
    ControlPlaneThreads(command: given.first)?.apply()
    #if !DEBUG
      // These servers' hot paths are built without exclusivity checks, but SwiftNIO's checks would remain.
      if given.first == "apiserver" || given.first == "store" { skip_exclusivity_checks() }
    #endif
    if servers.contains(given.first ?? "") { TaskPool.install() }
    Supervision.follow()
    LogFormat.choose(arguments: given, environment: ProcessInfo.processInfo.environment)
    // `store` sets up logging itself, because its flags choose the log outputs.
    if given.first != "store" { LoggingSystem.bootstrap(LogLines.standardError.handler) }
    do {
      try checkArguments(given)
      let arguments = try CtlArguments.normalise(StoreFlags.normalise(normalise(given)))
      var command = try root.parseAsRoot(arguments)
      if var asynchronous = command as? any AsyncParsableCommand {
        try await asynchronous.run()
      } else {
        try command.run()
      }
    } catch let failure as CtlFailure {
      CtlOutput.complain("Error: \(failure)")
      exit(failure.status)
    } catch let failure as UsageFailure {
      complain(failure.description)
      exit(ExitStatus.usage.rawValue)
    } catch let failures as UsageFailures {
      failures.lines.forEach(complain)
      exit(ExitStatus.usage.rawValue)
    } catch let failure as StartFailure {
      complain(failure.description)
      exit(ExitStatus.failure.rawValue)
    } catch {
      let code = root.exitCode(for: error)
      guard code != .success else { root.exit(withError: error) }
      // `ctl` reports errors with etcdctl's wording and on the same output stream.
      let isCtl = given.first == "ctl"
      let isUsage: Bool = code == .validationFailure && !isCtl
      let message: String =
        (isUsage ? CommandSuggestion.message(for: given, of: root) : nil) ?? root.message(for: error)
      if isCtl, !message.isEmpty {
        CtlOutput.complain("Error: \(GoText.flagError(message))")
      } else if !message.isEmpty {
        complain(message)
      }
      exit((isUsage ? ExitStatus.usage : .failure).rawValue)
    }
  }

  /// The command-line arguments. If the program was started under the name of an etcd or Kubernetes control plane
  /// program, such as through a symlink, the matching subcommand is prepended.
  private static func givenArguments() -> [String] {
    // Read the raw bytes: Swift repairs invalid UTF-8, so a command would write a different key than the user gave.
    let given = (1..<max(1, Int(CommandLine.argc))).compactMap { CommandLine.unsafeArgv[$0] }.map { argument in
      String(argumentBytes: Array(UnsafeRawBufferPointer(start: argument, count: strlen(argument))))
    }
    let parts = [
      "etcd": "store", "etcdctl": "ctl", "etcdutl": "util", "kube-apiserver": "apiserver",
      "kube-scheduler": "scheduler", "kube-controller-manager": "controllers",
    ]
    guard let name = CommandLine.arguments.first?.split(separator: "/").last,
      let part = parts[String(name)]
    else { return given }
    return [part] + given
  }

  /// Rejects arguments that aren't UTF-8, except for `ctl`, which accepts arbitrary bytes and checks its own arguments.
  private static func checkArguments(_ given: [String]) throws(UsageFailure) {
    guard given.first != "ctl", let position = given.firstIndex(where: \.hasStandIns) else { return }
    throw UsageFailure("argument \(position + 1) is not UTF-8")
  }

  private static func complain(_ message: String) {
    let line = ConnectionFailureText.plain(message).split(separator: "\n").joined(separator: " ")
    guard LogFormat.current == .text else {
      return Logger(label: "martlet", factory: LogLines.standardError.handler)
        .critical("exiting", metadata: ["error": "\(line)"])
    }
    let text = Array("martlet: \(LogLines.escaped(line))\n".utf8)
    _ = write(STDERR_FILENO, text, text.count)
  }
}
