import Diagnostics
import KubeAPI
import Linux
import Logging
import Primitives
import StoreMember

/// The rules for a node's name: an RFC 1123 subdomain that also fits into the label `kubernetes.io/hostname`.
public enum NodeName {
  private static let mostBytes: Int = 63

  public static func isValid(_ name: String) -> Bool {
    name.utf8.count <= mostBytes && Names.subdomainProblems(name).isEmpty
  }

  /// - Parameter origin: where the name comes from, as the beginning of a sentence.
  public static func check(_ name: String, origin: String) throws {
    guard !isValid(name) else { return }
    throw UsageFailure(
      "\(origin) '\(name)' is not a valid node name: give a --node-name of at most \(mostBytes) letters, digits, "
        + "'-' and '.', with a letter or digit at both ends and around each dot")
  }

  /// A machine's name in the verdict: its first node's, or else its host's name and its address.
  public static func ofMachine(firstNode: String?, address: String) -> String {
    firstNode ?? "\(Machine.hostname) (\(address))"
  }

  /// Why a worker doesn't start under a new name.
  public static func refusal(ofRenaming joined: String, to name: String, in directory: String) -> String {
    "this machine has joined as \(joined), not \(name). Start it with --node-name \(joined); or, to rename it, run "
      + "'martlet leave --data-dir \(directory.shellWord)' and join again"
  }

  /// The default name: the host name in lower case, with `-` for each character that a name can't have. Prints a notice
  /// if that changes more than the case.
  public static func ofThisMachine() throws -> String {
    let host = Machine.hostname
    let labels = host.lowercased().split(separator: ".").map { label in
      label.split { !$0.isASCII || !$0.isLetter && !$0.isNumber }.joined(separator: "-")
    }
    let name = isValid(host.lowercased()) ? host.lowercased() : labels.filter { !$0.isEmpty }.joined(separator: ".")
    try check(isValid(name) ? name : host, origin: "the host name")
    if name != host.lowercased() {
      say(
        "the host name '{host}' is not a valid node name, so the node is called {name}; --node-name chooses another",
        metadata: ["host": "\(host)", "name": "\(name)"])
    }
    return name
  }
}
