import DeclaredFlags
import Machines
import OrchestratorCommands

/// `martlet node --join … --supervise`, which is `martlet up --join …` with the flags of `martlet node`.
enum SupervisedNode {
  /// Other names of flags of `martlet up`.
  private static let aliases: [String: String] = [
    "address": "advertise-address", "node-ip": "advertise-address", "log-format": "logging-format",
  ]

  /// Translates `node --supervise` to a command line of `martlet up`. Returns other command lines unchanged.
  ///
  /// - Parameter machineHasNode: called only for a node with its own `--bridge`. If the machine already has a node, the
  ///   new one runs without a supervisor, because a network namespace can have only one proxy.
  static func normalise(_ given: [String], machineHasNode: () -> Bool) -> [String] {
    guard given.first == "node", given.contains("--supervise") else { return given }
    let words = given.dropFirst().filter { $0 != "--supervise" }
    let hasOwnBridge = words.contains { $0 == "--bridge" || $0.hasPrefix("--bridge=") }
    if words.contains("--help") || words.contains("-h") || hasOwnBridge && machineHasNode() { return ["node"] + words }
    // Later flags replace earlier ones. As with the agent alone, SIGTERM leaves the pods running.
    var arguments = ["up", "--data-dir", DataDirectory.localNode]
    if !words.contains("--stop-pods-on-exit") { arguments.append("--keep-pods") }
    var takesValue: [String: Bool] = UpCommand.declaredFlags.mapValues { $0 != .nothing }
    // Pass `--service-cidr` to the agent, where it overrides the cluster's range. `martlet up` would refuse that.
    takesValue["service-cidr"] = nil
    var rest = words.filter { !["--keep-pods", "--stop-pods-on-exit"].contains($0) }[...]
    while let word = rest.popFirst() {
      let name = word.hasPrefix("--") ? String(word.dropFirst(2).prefix { $0 != "=" }) : ""
      guard case let own = aliases[name] ?? name, let hasValue = takesValue[own] else {
        arguments += ["--node-argument", word]
        continue
      }
      arguments.append("--" + own + word.dropFirst(name.count + 2))
      if hasValue, !word.contains("="), let value = rest.popFirst() { arguments.append(value) }
    }
    return arguments
  }
}
