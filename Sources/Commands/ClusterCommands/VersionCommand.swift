import APIServer
import ArgumentParser
import Diagnostics
import KubeAPI
import KubeClient
import Linux
import Machines
import OrchestratorCommands
import Primitives
import StoreMember

/// `martlet version`: shows and raises the cluster's version of Kubernetes.
struct VersionCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "version",
    abstract: "Show the cluster's versions, raise its Kubernetes version, or finalize an upgrade.",
    subcommands: [Show.self, Raise.self, Finalize.self], defaultSubcommand: Show.self)

  struct Show: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "show",
      abstract: "Print Martlet's version, the cluster's Kubernetes version, and the machines that need an upgrade.")

    @OptionGroup var cluster: KubeconfigFlags

    func run() async throws {
      printNow(Martlet.configuration.version)
      // A worker has no administrator's credentials, and a fresh machine no cluster.
      let isNamed: Bool = cluster.kubeconfig ?? cluster.dataDir != nil
      guard isNamed || (try? Disk.exists(cluster.findAdministrator().kubeconfig)) == true else { return }
      // The store's status comes first: it needs no API server, which a failed upgrade may have cost.
      if let upgrade: UpgradeStatus = UpgradeStatus.read(in: try cluster.findAdministrator().directory) {
        printNow("Upgrade: \(upgrade.summary).")
      }
      let report: Value = try await ask(cluster, "cannot read the cluster's version") {
        try await $0.get(VersionEndpoint.path)
      }
      let (served, newest): (String, String) = (report["version"].string ?? "", report["newestVersion"].string ?? "")
      print("The cluster serves Kubernetes \(served).")
      if !report["obstacles"].isEmpty {
        let title: String = served == newest ? "Not all machines are known to serve it:" : "Not ready for \(newest):"
        print(([title] + report["obstacles"].strings).joined(separator: "\n  "))
      } else if served != newest {
        print("All machines can serve \(newest): run 'martlet version raise'.")
      }
    }
  }

  struct Raise: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "raise", abstract: "Raise the Kubernetes version that the cluster serves. Nothing restarts.",
      discussion: """
        Upgrade all machines first: this fails if one runs an older build, or a control-plane machine is down. A \
        version can't be lowered, so save a snapshot first.
        """)

    @Argument(help: "The new Kubernetes version.")
    var version: String = KubernetesVersion.newest.description

    @OptionGroup var cluster: KubeconfigFlags

    func run() async throws {
      let version: KubernetesVersion = try EmulationFlags.parse(version, as: "the version")
      var former: String?
      let answer: Value = try await ask(cluster, "cannot raise the version to \(version)") {
        former = try? await $0.get("/version")["gitVersion"].string
        return try await $0.post("\(VersionEndpoint.path)?to=\(version)")
      }
      let served: String = answer["version"].string ?? ""
      printNow(
        former == version.gitVersion
          ? "The cluster already serves Kubernetes \(served)."
          : "The cluster serves Kubernetes \(served). Running nodes follow within 20 seconds.")
    }
  }

  struct Finalize: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "finalize",
      abstract: "Make an upgrade final now, so that the store uses the new release's formats. This can't be undone.",
      discussion: "Run it on a control-plane machine, after you have upgraded all control-plane machines. Without this "
        + "command, the upgrade becomes final when the time of --upgrade-hold has passed.")

    @Option(help: ArgumentHelp(DataDirectory.help))
    var dataDir: String?

    func run() async throws { print(try await UpgradeStatus.finalize(in: DataDirectory.find(dataDir))) }
  }

  private static func ask(
    _ cluster: KubeconfigFlags, _ failure: String, _ request: (APIClient) async throws -> Value
  ) async throws -> Value {
    let client: APIClient = try TokenCommand.connect(cluster.findAdministrator().kubeconfig).0
    do { return try await request(client) } catch let error as StatusError where [404, 405].contains(error.code) {
      throw StartFailure("\(failure): the API server runs an older build, or is not Martlet's")
    } catch { throw StartFailure(failure, cause: error) }
  }
}
