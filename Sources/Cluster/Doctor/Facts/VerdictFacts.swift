import KubeAPI

/// The cluster's verdict, as an API server gives it to `martlet status`. A worker gets only its headlines.
struct VerdictFacts {
  let status: Value

  var findings: [Finding] {
    let headline: String = status["headlines"].strings.joined(separator: ". ")
    if status["verdict"] == "healthy" || status["verdict"] == "starting" {
      let unchecked: [String] = status["notChecked"].elements.compactMap { $0["what"].string }
      return [].orOK(headline + (unchecked.isEmpty ? "" : ". Not checked: " + unchecked.listed))
    }
    let causes: [String] = status["faults"].elements.prefix(3).compactMap { $0["cause"].string }
    return [
      .warning(
        status["verdict"] == "failing" ? "ClusterFailing" : "ClusterUnknown",
        ([headline] + causes).joined(separator: ". "),
        remedy: "run 'martlet status' on a control-plane machine")
    ]
  }
}
