import Glibc

/// What the user reads.
extension LocalCluster {
  func greeting(after duration: Duration) async -> String {
    let time = rounded(duration / .seconds(1))
    let ending =
      "Logs are in \(shape.directory)/logs. "
      + (shape.options.keepsPods ? "'martlet down'" : "Ctrl-C")
      + " stops \(shape.isWorker || shape.sharesStore ? "this machine's part" : "the cluster"); its data stays."
    guard !shape.isWorker else { return "\nThe node is ready (\(time) s). \(ending)" }
    var lines = [
      "", "The cluster is ready (\(time) s). In another terminal:", "", "  export KUBECONFIG=\(shape.kubeconfig)",
      "  kubectl get nodes",
    ]
    let example = "Docs/Examples/hello.yaml"
    if !shape.nodes.isEmpty, access(example, R_OK) == 0 {
      lines += ["  kubectl apply -f \(example)", "  kubectl get pods -w"]
    }
    lines += [
      "", "  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=\(shape.endpoints)", "  etcdctl put hello world",
      "  etcdctl endpoint status -w table", "", await UICommand.invitation(kubeconfig: shape.kubeconfig),
    ]
    if shape.isReachable {
      lines.append("To add a machine: martlet token create --kubeconfig \(shape.kubeconfig) --print-join-command")
    }
    if state.store?.peers.count == 1 {
      lines.append("With two control-plane machines the cluster needs both. Add a third, and any one may fail.")
    }
    if !shape.options.overrides("--encryption-provider-config", of: "apiserver"),
      access(shape.directory + "/pki/encryption-config.yaml", F_OK) != 0
    {
      lines.append("Secrets are not encrypted at rest; see 'martlet secrets-encrypt --help'.")
    }
    return (lines + [ending]).joined(separator: "\n")
  }
}

/// To a tenth.
func rounded(_ seconds: Double) -> String {
  let tenths = Int((seconds * 10).rounded())
  return "\(tenths / 10).\(tenths % 10)"
}
