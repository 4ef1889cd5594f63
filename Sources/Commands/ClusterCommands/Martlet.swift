import ArgumentParser
import Diagnostics
import EtcdTools
import KubeAPI
import OrchestratorCommands
import StoreCommands
import StoreMember
import Supervisor

#if canImport(Glibc)
  import Glibc
#endif

/// The one binary: each part of a cluster is a subcommand, and `up` runs them all.
struct Martlet: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "martlet",
    abstract: "A replicated store with etcd's API, and a Kubernetes cluster on top of it.",
    discussion: """
      Start with a whole cluster on this machine:

        martlet up

      then talk to the store with etcdctl and to the cluster with kubectl, using the commands it prints. Each \
      component can also run separately, as a subcommand.
      """,
    version:
      "martlet \(Version.martlet) (etcd API \(Version.etcd), Kubernetes API \(KubernetesVersion.newest))",
    subcommands: cluster + Orchestrator.tools + EntryPoint.storeCommands + [CheckMachineRestartCommand.self]
      + Orchestrator.parts)

  private static let cluster: [any ParsableCommand.Type] = [
    UpCommand.self, StatusCommand.self, UICommand.self, DoctorCommand.self, DownCommand.self, TokenCommand.self,
    LeaveCommand.self, RemoveCommand.self, RejoinCommand.self, ReinstateCommand.self,
    ClusterSnapshotCommand.self, GetCommand.self, HistoryCommand.self, UndeleteCommand.self, TrashCommand.self,
    VolumePathsCommand.self, SecretsEncryptCommand.self,
    NodeSpaceCommand.self, ServiceCommand.self, ListDeletedCommand.self,
    CertificateCommand.self, VersionCommand.self,
  ]
}

@MainActor public func runMartlet() async {
  EntryPoint.nameProcess("martlet")
  Orchestrator.runShimIfAsked(Array(CommandLine.arguments.dropFirst()))
  await EntryPoint.run(Martlet.self) {
    try ServiceFlags.adoptStored($0)
    let arguments: [String] = try UpConfigFile.expand(SupervisedNode.normalise($0) { MachineNetwork.hasNode })
    return S3Flags.normalise(Orchestrator.normalise(arguments))
  }
}
