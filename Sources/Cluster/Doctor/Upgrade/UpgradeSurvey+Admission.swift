import KubeAPI
import KubeClient

extension UpgradeSurvey {
  /// A server without an admission file starts to enforce that of another server, and may refuse what it admits today.
  func admissionFiles() async throws -> [Finding] {
    guard isServer else { return [] }
    // The running release shows its servers' rules only in this sentence.
    let warnings: [String] = try await api.get("/ui/data/status")["warnings"].strings
    return warnings.filter { $0.hasPrefix("The API servers have different admission rules") && $0.contains("(none)") }
      .map { warning in
        Finding.failure(
          "AdmissionFileMissing", "a server without an admission file will enforce that of another. \(warning)",
          remedy: "give every control-plane machine the same admission file first, or remove it from all")
      }
  }
}
