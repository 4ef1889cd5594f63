import ArgumentParser
import NodeAgent
import Primitives

/// Flags of `node` and `up`, by the names of both kubelet and k3s.
public struct RegistrationFlags: ParsableArguments, Sendable {
  @Option(
    name: [.long, .customLong("node-label")],
    help: ArgumentHelp("Labels of the node, separated by commas. May be repeated.", valueName: "key=value"))
  var nodeLabels: [String] = []

  @Option(
    name: [.long, .customLong("node-taint")],
    help: ArgumentHelp("Taints of a new node, separated by commas. May be repeated.", valueName: "key=value:effect"))
  var registerWithTaints: [String] = []

  @Option(help: "Maximum number of pods on the node (default: 110).")
  var maxPods: Int?

  public init() {}

  private var labels: [String] { nodeLabels.flatMap(\.commaSeparated) }
  private var taints: [String] { registerWithTaints.flatMap(\.commaSeparated) }

  /// The same flags for a child process, checked.
  public func arguments() throws -> [String] {
    _ = try registration()
    let lists: [String] = labels.map { "--node-labels=\($0)" } + taints.map { "--register-with-taints=\($0)" }
    return lists + (maxPods.map { ["--max-pods=\($0)"] } ?? [])
  }

  func registration() throws -> NodeRegistration {
    try NodeRegistration(labels: labels, taints: taints, maxPods: maxPods)
  }
}
