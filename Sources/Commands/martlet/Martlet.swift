import ArgumentParser
import Foundation
import Logging
import Primitives
import TransportSecurity

#if canImport(Glibc)
  import Glibc
#endif

/// The one binary: each part of a cluster is a subcommand, and `up` runs them all.
struct Martlet: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "martlet",
    abstract: "A replicated store that speaks etcd's API, and an orchestrator on top of it.",
    discussion: """
      Start with a whole cluster on this machine:

        martlet up

      then talk to the store with etcdctl and to the orchestrator with kubectl, using the commands it prints. Each \
      component can also run separately, as a subcommand.
      """,
    version:
      "martlet \(Version.martlet) (etcd API \(Version.etcd), Kubernetes API \(Version.kubernetes))",
    subcommands: [
      UpCommand.self, UICommand.self, DownCommand.self, TokenCommand.self, LeaveCommand.self, RemoveCommand.self,
      ClusterSnapshotCommand.self, SecretsEncryptCommand.self, ImageCommand.self, ExplainCommand.self,
      BenchCommand.self, StoreCommand.self, CtlCommand.self, UtilCommand.self, APIServerCommand.self,
      SchedulerCommand.self, ControllersCommand.self, NodeCommand.self, ProxyCommand.self, DNSCommand.self,
      IngressCommand.self, ShimCommand.self, NodeSpaceCommand.self, ServiceCommand.self,
    ])
}

@main
enum EntryPoint {
  static func main() async {
    // A peer that went away must be an error of that connection, never a signal to the process.
    signal(SIGPIPE, SIG_IGN)
    let given = givenArguments()
    if given.first == "store" { Allocator.shareHeap() }
    Supervision.follow()
    LogFormat.choose(arguments: given, environment: ProcessInfo.processInfo.environment)
    // A member's flags say where its log goes.
    if given.first != "store" { LoggingSystem.bootstrap(LogLines.standardError.handler) }
    do {
      try checkArguments(given)
      #if PLANTED_BUGS
        try PlantedBug.plantNamed()
      #endif
      let expanded = SupervisedNode.normalise(given) { MachineNetwork.hasNode }
      let arguments = try CtlArguments.normalise(ElectionOptions.normalise(try StoreFlags.normalise(expanded)))
      var command = try Martlet.parseAsRoot(arguments)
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
      exit(2)
    } catch let failure as StartFailure {
      complain(failure.description)
      exit(1)
    } catch {
      let code = Martlet.exitCode(for: error)
      guard code != .success else { Martlet.exit(withError: error) }
      let message = Martlet.message(for: error)
      // As etcdctl says it, where etcdctl's users look.
      let isCtl = given.first == "ctl"
      if isCtl, !message.isEmpty {
        CtlOutput.complain("Error: \(GoText.flagError(message))")
      } else if !message.isEmpty {
        complain(message)
      }
      exit(code == .validationFailure && !isCtl ? 2 : 1)
    }
  }

  /// What the process is to do. Started by the name of one of etcd's programs or of Kubernetes' control plane, as
  /// through a link, it does that one's work.
  private static func givenArguments() -> [String] {
    // Swift repairs text that is no UTF-8: another key would be written than the one that was meant.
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

  /// Only `ctl` has arguments of any bytes, and looks at its own.
  private static func checkArguments(_ given: [String]) throws(UsageFailure) {
    guard given.first != "ctl", let position = given.firstIndex(where: \.hasStandIns) else { return }
    throw UsageFailure("argument \(position + 1) is not UTF-8")
  }

  private static func complain(_ message: String) {
    let line = TLSFailure.plain(message).split(separator: "\n").joined(separator: " ")
    guard LogFormat.current == .text else {
      return Logger(label: "martlet", factory: LogLines.standardError.handler)
        .critical("exiting", metadata: ["error": "\(line)"])
    }
    let text = Array("martlet: \(LogLines.escaped(line))\n".utf8)
    _ = write(STDERR_FILENO, text, text.count)
  }
}

/// Why a part could not start: one sentence that says what to do about it.
struct StartFailure: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// A flag whose value makes no sense: one sentence that says what it should be.
struct UsageFailure: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}
