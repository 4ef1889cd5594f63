import KubeAPI
import Primitives

/// The cluster's verdict, as an API server gives it to `martlet status`. A worker gets only the headlines, and its own
/// faults.
struct VerdictFacts {
  let status: Value
  /// This machine's name in the verdict.
  let machine: String

  var findings: [Finding] {
    let headline: String = status["headlines"].strings.joined(separator: ". ")
    if status["verdict"] == "healthy" || status["verdict"] == "starting" {
      let unchecked: [String] = status["notChecked"].elements.compactMap { $0["what"].string }
      return [].orOK(headline + (unchecked.isEmpty ? "" : ". Not checked: " + unchecked.listed))
    }
    let own: [Value] = status["faults"].elements.filter { $0["machine"].string == machine }
    let causes: [String] = (own.isEmpty ? status["faults"].elements : own).compactMap { $0["cause"].string }
    let applications: [String] = status["applications"]["items"].elements.filter { $0["failing"] == true }.map {
      let name: String = [$0["namespace"], $0["name"]].compactMap { $0.string?.nilIfEmpty }.joined(separator: "/")
      return "\($0["kind"].string ?? "") \(name): \($0["summary"].string ?? "")"
    }
    return [
      Finding(
        status: own.isEmpty ? .warning : .failure,
        reason: status["verdict"] == "failing" ? "ClusterFailing" : "ClusterUnknown",
        cause: ([headline] + (causes + applications).prefix(3)).joined(separator: ". "),
        remedy: "run 'martlet status' on a control-plane machine")
    ]
  }
}
