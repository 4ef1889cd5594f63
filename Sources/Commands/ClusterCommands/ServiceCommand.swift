import ArgumentParser
import Foundation
import Linux
import Machines
import Primitives
import Supervisor

/// `martlet service`: what the systemd unit and the package's scripts call. Operators type `martlet up --service`.
struct ServiceCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "service", abstract: "Helpers for the systemd unit and the Debian package.", shouldDisplay: false,
    subcommands: [Run.self, PrintUnit.self, PrintDataDirectory.self])

  struct Run: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "run", abstract: "Execute the command that 'martlet up --service' saved.")

    func run() throws {
      let settings = try ServiceSettings.load() ?? .standard
      settings.restoreEnvironment()
      // The wait must end at SIGTERM, and the new program inherits the mask. A pool's threads block all signals.
      var none = sigset_t()
      sigemptyset(&none)
      pthread_sigmask(SIG_SETMASK, &none, nil)
      try ServiceDisk.wait(for: settings.dataDirectory)
      // Most command lines have no relative path, and must start even if the working directory is gone. But with a
      // relative data directory, that would start an empty cluster somewhere else.
      let directory = settings.workingDirectory ?? "/"
      if chdir(directory) != 0, settings.hasRelativeDataDirectory {
        throw StartFailure("cannot access \(settings.dataDirectory): \(errorText(errno))")
      }
      // Every user can read a process's arguments.
      let (arguments, secrets) = JoinCredential.extract(from: settings.arguments)
      for (credential, value) in secrets { setenv(credential.variable, value, 1) }
      SystemService.exemptFromNeedrestart()
      if secrets[.token] == nil { SystemService.waitWhileStoodDown(in: settings.dataDirectory) }
      try LastStart.execute(arguments)
    }
  }

  struct PrintUnit: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "unit", abstract: "Print the systemd unit.")

    @Option(help: "Where the program is installed.")
    var executable = "/usr/bin/martlet"

    func run() throws { print(try ServiceUnit.text(executable: executable), terminator: "") }
  }

  struct PrintDataDirectory: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "data-dir", abstract: "Print the data directory of the service.")

    func run() throws { print((try ServiceSettings.load() ?? .standard).dataDirectory) }
  }
}
