import KubeAPI

/// Compares what the API servers say in their leases about their admission files, which each machine has for itself.
enum AdmissionReports {
  /// The warnings for `martlet status`.
  static func warnings(_ reports: [Value]) -> [String] {
    func name(_ report: Value) -> String { report["machine"].string ?? report["address"].string ?? "this machine" }
    var warnings: [String] = reports.compactMap { report in
      report["admissionError"].string.map {
        "The API server on \(name(report)) keeps its previous admission manifests, and could not start again: \($0)"
      }
    }
    let byRules: [String: [Value]] = Dictionary(grouping: reports) { $0["admissionRules"].string ?? "" }
    guard byRules.count > 1 else { return warnings }
    let groups: [String] = byRules.map { rules, reports in
      "\(reports.map(name).sorted().joined(separator: ", ")) (\(rules.isEmpty ? "none" : String(rules.prefix(15))))"
    }
    warnings.append(
      "The API servers have different admission rules, so a request that one refuses may pass at another: "
        + "\(groups.sorted().joined(separator: "; ")). Give all the same --admission-control-config-file and manifests."
    )
    return warnings
  }
}
