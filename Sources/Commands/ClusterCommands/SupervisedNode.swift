import Machines

/// `martlet node --join … --supervise`, which is `martlet up --join …` with the flags of `martlet node`.
enum SupervisedNode {
  /// Flags with a value that `martlet up` takes, and its names for them.
  private static let valued: [String: String] = [
    "--join": "--join", "--token": "--token", "--ca-cert-hash": "--ca-cert-hash", "--data-dir": "--data-dir",
    "--node-name": "--node-name", "--address": "--advertise-address", "--advertise-address": "--advertise-address",
    "--preload-image": "--preload-image", "--extra-config": "--extra-config", "--token-file": "--token-file",
    "--logging-format": "--logging-format", "--log-format": "--logging-format", "--node-ip": "--advertise-address",
    "--cluster-cidr": "--cluster-cidr", "--node-external-ip": "--node-external-ip",
  ]

  /// Returns other command lines as they are.
  ///
  /// - Parameter machineHasNode: asked only for a node with a bridge of its own. Beside another node it runs alone: a
  ///   network namespace has one proxy.
  static func normalise(_ given: [String], machineHasNode: () -> Bool) -> [String] {
    guard given.first == "node", given.contains("--supervise") else { return given }
    let words = given.dropFirst().filter { $0 != "--supervise" }
    let hasOwnBridge = words.contains { $0 == "--bridge" || $0.hasPrefix("--bridge=") }
    if words.contains("--help") || words.contains("-h") || hasOwnBridge && machineHasNode() { return ["node"] + words }
    // Later flags replace earlier ones. As with the agent alone, SIGTERM leaves the pods running.
    var arguments = ["up", "--data-dir", DataDirectory.localNode]
    if !words.contains("--stop-pods-on-exit") { arguments.append("--keep-pods") }
    var rest = words[...]
    while let word = rest.popFirst() {
      let name = String(word.prefix { $0 != "=" })
      if let own = valued[name] {
        arguments.append(own + word.dropFirst(name.count))
        if name == word, let value = rest.popFirst() { arguments.append(value) }
      } else if ["--service", "--no-ingress", "--no-proxy", "--no-network-policy", "--expose-metrics"].contains(word) {
        arguments.append(word)
      } else if !["--keep-pods", "--stop-pods-on-exit"].contains(word) {
        arguments += ["--node-argument", word]
      }
    }
    return arguments
  }
}
