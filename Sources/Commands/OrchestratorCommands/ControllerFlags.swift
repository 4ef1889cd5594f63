import ArgumentParser
import KubeClient
import Primitives

/// kube-controller-manager's flags that say which controllers run, and as whom.
struct ControllerFlags: ParsableArguments {
  @Option(help: "Whether each controller acts as its own service account, with its standard Kubernetes RBAC role.")
  var useServiceAccountCredentials = false

  @Option(help: "Root CA bundle (PEM) given to pods (default: the kubeconfig's).")
  var rootCaFile: String?

  // All controllers run; the API server signs every token; the cluster's name is for cloud providers.
  @Option(help: .hidden) var controllers: [String] = ["*"]
  @Option(help: .hidden) var serviceAccountPrivateKeyFile: String?
  @Option(help: .hidden) var clusterName: String?

  func validate() throws {
    let names = controllers.flatMap { $0.split(separator: ",") }
    guard names.contains("*"), !names.contains(where: { $0.hasPrefix("-") }) else {
      let given = controllers.joined(separator: ",")
      throw UsageFailure("--controllers \(given): controllers can't be disabled; give * and no -NAME entries")
    }
  }

  /// What pods are to trust when they call the API server, in PEM: by default what this process trusts.
  func rootCertificates(kubeconfig: String?) throws -> String? {
    guard let rootCaFile else {
      return kubeconfig.flatMap { try? Kubeconfig(path: $0).authorityPEM }.map { String(decoding: $0, as: UTF8.self) }
    }
    let text = try readPEMFile(rootCaFile, flag: "--root-ca-file")
    guard text.contains("-----BEGIN CERTIFICATE-----") else {
      throw StartFailure("--root-ca-file: can't read a certificate from \(rootCaFile)")
    }
    return text
  }
}
