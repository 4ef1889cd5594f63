import ArgumentParser
import Machines

/// How a command finds its cluster, and acts as its administrator.
struct AdministratorFlags: ParsableArguments {
  @Option(help: "Kubeconfig of an administrator (default: $KUBECONFIG, or the data directory's).")
  var kubeconfig: String?

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func find() throws -> (directory: String, kubeconfig: String) {
    try DataDirectory.administrator(dataDir: dataDir, kubeconfig: kubeconfig)
  }
}
