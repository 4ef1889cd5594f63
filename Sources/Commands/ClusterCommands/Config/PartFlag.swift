import ArgumentParser
import DeclaredFlags
import OrchestratorCommands
import Primitives
import StoreCommands
import Supervisor

/// A flag for one part of `martlet up`: from `--extra-config`, a `*-arg` of k3s, or kubeadm's configuration.
struct PartFlag: Equatable {
  let part: String
  let name: String
  let value: String

  /// What the part is given for a flag.
  enum Meaning: Equatable {
    /// Empty for a flag that restates what the part always does.
    case arguments([String])
    case withoutEffect(String)
    case refused(String)
  }

  var title: String { "\(part).\(name)" }

  /// The same for flags that need each other, so that the refusal of one doesn't bring a complaint about its absence.
  var family: String {
    let families: [String: String] = [
      "audit-policy-file": "audit-log-path", "oidc-issuer-url": "oidc-client-id",
      "tls-cert-file": "tls-private-key-file", "kubelet-client-certificate": "kubelet-client-key",
      "etcd-certfile": "etcd-keyfile", "proxy-client-cert-file": "requestheader-client-ca-file",
      "proxy-client-key-file": "requestheader-client-ca-file", "cert-file": "key-file",
      "peer-cert-file": "peer-key-file", "peer-client-cert-file": "peer-client-key-file",
      "image-credential-provider-config": "image-credential-provider-bin-dir",
    ]
    return "\(part).\(families[name] ?? name)"
  }

  var meaning: Meaning {
    if let meaning: Meaning = KubernetesFlags.meaning(of: self) { return meaning }
    // The store reads all of Go's spellings itself.
    guard part != "store" else { return .arguments(["--\(name)=\(value)"]) }
    let (kind, isOn): (FlagValue?, Bool?) = (Self.declared(by: part)[name], Self.booleans[value.lowercased()])
    if kind == .nothing, let isOn { return .arguments(isOn ? ["--" + name] : []) }
    if kind == .boolean, let isOn { return .arguments(["--\(name)=\(isOn)"]) }
    return .arguments(value.isEmpty ? ["--" + name, ""] : ["--\(name)=\(value)"])
  }

  var arguments: [String] { if case .arguments(let words) = meaning { words } else { [] } }

  private static let booleans: [String: Bool] = ["true": true, "1": true, "false": false, "0": false]

  static func command(of part: String) -> (any ParsableCommand.Type)? {
    (Orchestrator.parts + EntryPoint.storeCommands).first { $0.configuration.commandName == part }
  }

  private static func declared(by part: String) -> [String: FlagValue] { command(of: part)?.declaredFlags ?? [:] }
}

extension PartFlag {
  /// Reads a value of `--extra-config`.
  init(_ text: String) throws {
    let halves: [Substring] = text.split(separator: ".", maxSplits: 1)
    guard halves.count == 2, ClusterShape.parts.contains(String(halves[0])), !halves[1].hasPrefix("-"),
      let sign: Substring.Index = halves[1].firstIndex(of: "="), sign != halves[1].startIndex
    else {
      throw UsageFailure(
        "--extra-config must be PART.FLAG=VALUE, such as controllers.node-monitor-period=1s, not '\(text)'; parts are "
          + ClusterShape.parts.joined(separator: ", "))
    }
    // Kubernetes reads an underscore in a flag's name as a dash.
    self.init(
      part: String(halves[0]), name: String(halves[1][..<sign]).replacing("_", with: "-"),
      value: String(halves[1][sign...].dropFirst()))
  }
}
