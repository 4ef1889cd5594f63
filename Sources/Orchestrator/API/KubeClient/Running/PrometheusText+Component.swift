import KubeAPI
import Prometheus

/// What every component of Kubernetes reports.
extension PrometheusText {
  public mutating func buildInfo(_ served: KubernetesVersion = ServedVersion.ofProcess.current) {
    #if arch(arm64)
      let platform = "linux/arm64"
    #else
      let platform = "linux/amd64"
    #endif
    family("kubernetes_build_info", "gauge", "The version of Kubernetes whose behaviour this component has.")
    let version = [("git_version", served.gitVersion), ("major", "1"), ("minor", String(served.minor))]
    sample("kubernetes_build_info", Self.labels([("compiler", "swift")] + version + [("platform", platform)]), "1")
  }

  /// The page `/metrics/slis`, for checks that were made just now. Each call counts as one run of the checks.
  ///
  /// - Parameter checks: `type` is the endpoint, such as `readyz`.
  public static func healthIndicators(_ checks: [(name: String, type: String, isHealthy: Bool)]) -> PrometheusText {
    for (name, type, isHealthy) in checks {
      healthChecks.set(
        .init("kubernetes_healthcheck", "1 if the check passes."), [("name", name), ("type", type)],
        to: isHealthy ? 1 : 0)
      healthChecks.count(
        .init("kubernetes_healthchecks_total", "Results of the check."),
        [("name", name), ("status", isHealthy ? "success" : "error"), ("type", type)])
    }
    var page = PrometheusText()
    healthChecks.write(to: &page)
    return page
  }

  private static let healthChecks: ComponentMetrics = ComponentMetrics()
}
