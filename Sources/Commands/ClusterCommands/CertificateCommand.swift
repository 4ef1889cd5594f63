import ArgumentParser
import ClusterPlan
import Foundation
import Machines
import Primitives
import Supervisor

/// `martlet certificate`: lists and replaces certificates, CAs and the administrator's credentials.
struct CertificateCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "certificate",
    abstract: "List and replace certificates, the CA and the administrator's credentials.",
    discussion: """
      Run 'rotate' or 'rotate-ca' on one control-plane machine while the cluster runs; it acts on all machines. The \
      control-plane machines restart one at a time, and pods keep running. You can interrupt either command and run it \
      again.
      """,
    subcommands: [Check.self, Rotate.self, RotateCA.self, RenewCA.self])

  struct RotationFlags: ParsableArguments {
    @OptionGroup var place: SecretsEncryptCommand.Place

    @Option(
      help: ArgumentHelp(
        "Give up after this many seconds without progress, and report what the rotation is waiting for.",
        valueName: "seconds"))
    var timeout: Int = 180

    @Option(
      help: ArgumentHelp(
        "Don't wait for NAME, which is a worker, an API server's address or kube-root-ca.crt, as the command "
          + "prints it while waiting. After 'rotate-ca', a skipped worker has to join again. May be repeated.",
        valueName: "name"))
    var skip: [String] = []

    func rotate(to goal: RotationPlan.Step) async throws {
      guard (1...86_400).contains(timeout) else { throw UsageFailure("--timeout must be from 1 to 86400 seconds") }
      let rotation = try CertificateRotation(directory: place.directory)
      (rotation.timeout, rotation.skipped) = (.seconds(timeout), skip)
      try await rotation.run(to: goal)
      print("The administrator's new credentials are in \(place.directory)/kubeconfig: replace your copies of it.")
      guard !skip.isEmpty else { return }
      let advice = goal == .drop ? " A skipped worker is locked out: run 'martlet leave' there, and join it again." : ""
      print("Skipped: \(skip.joined(separator: ", ")).\(advice)")
    }
  }

  struct Check: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "check",
      abstract: "List this machine's certificates and when they expire. Fails if one is expired or not yet valid.")

    @Option(help: ArgumentHelp(DataDirectory.help))
    var dataDir: String?

    func run() async throws {
      let directory = try dataDir.map(DataDirectory.tidied) ?? DataDirectory.find(nil)
      let (inventory, now) = (CertificateInventory(directory: directory), Date())
      var problems = inventory.unreadable.map { "\($0) can't be read" }
      if inventory.entries.isEmpty, problems.isEmpty { throw StartFailure("\(directory) has no certificates") }
      var rows = [["FILE", "EXPIRES", "DAYS LEFT", "SUBJECT"]]
      for entry in inventory.entries {
        let left = entry.end > now ? "\(Int(entry.end.timeIntervalSince(now) / 86_400))" : "expired"
        rows.append([entry.path, String("\(entry.end)".prefix(10)), left, entry.subject])
        if entry.start > now { problems.append("\(entry.path) is not valid before \(entry.start): check the clock") }
        guard entry.end <= now else { continue }
        problems.append("\(entry.path) has expired" + (entry.isCA ? ": see 'martlet certificate renew-ca --help'" : ""))
      }
      let width = rows.map(\.[0].count).max() ?? 0
      for row in rows { print(row[0].padded(to: width + 1), row[1].padded(to: 11), row[2].padded(to: 10), row[3]) }
      if let command = try? await CertificateRotation(directory: directory).unfinished() {
        print("A rotation is not finished: run 'martlet certificate \(command)'.")
      }
      guard problems.isEmpty else { throw StartFailure(problems.joined(separator: "; ")) }
    }
  }

  struct Rotate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rotate",
      abstract: "Issue new certificates, and revoke the administrator's certificate and token and all join tokens.")
    @OptionGroup var flags: RotationFlags

    func run() async throws { try await flags.rotate(to: .renew) }
  }

  struct RotateCA: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rotate-ca",
      abstract:
        "Do what 'rotate' does, and also replace the CAs and keys. This revokes all earlier certificates and tokens.",
      discussion: """
        Running pods get a new ca.crt and new tokens. If a program reads these files only at its start, it can't reach \
        the API after the rotation until it restarts. To avoid that, run this command with --prepare, restart such \
        pods, and then run the command without --prepare.
        """)
    @OptionGroup var flags: RotationFlags

    @Flag(help: "Stop the rotation once the new CAs are trusted everywhere, before they sign any certificate.")
    var prepare: Bool = false

    func run() async throws {
      try await flags.rotate(to: prepare ? .trust : .drop)
      print(
        prepare
          ? "Restart the pods that read ca.crt or their token only once, then run 'martlet certificate rotate-ca'."
          : "The CAs and keys are replaced. Restart the pods that read ca.crt or their token only at their start.")
    }
  }

  struct RenewCA: ParsableCommand {
    private static let nextSteps: String = """
      If the cluster is running, run 'martlet certificate rotate' afterwards to send the renewed CAs to all machines. \
      If a CA had expired, run 'renew-ca' on every control-plane machine and restart 'martlet up' there; then start \
      each worker with a new join command.
      """
    static let configuration = CommandConfiguration(
      commandName: "renew-ca",
      abstract: "Renew this machine's CAs for ten years with the same keys, even if they have expired.",
      discussion: nextSteps)
    @OptionGroup var place: SecretsEncryptCommand.Place

    func run() throws {
      for path in try RotatingKeys(directory: place.directory).extendAuthorities(in: place.directory) {
        print("Renewed \(path).")
      }
      print(Self.nextSteps)
    }
  }
}
