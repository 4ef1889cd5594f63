import ArgumentParser
import KubeClient
import Machines

/// How a command finds its cluster, and acts as the kubeconfig's user.
struct KubeconfigFlags: ParsableArguments {
  @Option(help: ArgumentHelp(Kubeconfig.searchHelp))
  var kubeconfig: String?

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func find() throws -> Kubeconfig { try .find(kubeconfig, dataDir: dataDir) }
}
