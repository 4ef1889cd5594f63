import DeclaredFlags
import Machines
import OrchestratorCommands

/// `martlet node --join … --supervise`, which is `martlet up --join …` with the flags of `martlet node`.
enum SupervisedNode {
  /// Other names of flags of `martlet up`.
  private static let aliases: [String: String] = [
    "address": "advertise-address", "node-ip": "advertise-address", "log-format": "logging-format",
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
    var takesValue: [String: Bool] = UpCommand.declaredFlags.mapValues { $0 != .nothing }
    // The agent's flag overrides the cluster's range, which `martlet up` would refuse.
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
