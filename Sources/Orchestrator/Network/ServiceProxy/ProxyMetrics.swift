import HostEnvironment
import KubeAPI
import KubeClient

/// What the proxy counts, under kube-proxy's names.
enum ProxyMetrics {
  private static let metrics: ComponentMetrics = .shared

  /// - Parameter notice: when the first change of this sync came from the API; nil if none did.
  static func synced(since start: MonotonicTime, notice: MonotonicTime?, now: Timestamp) {
    metrics.observe(
      .init("kubeproxy_sync_proxy_rules_duration_seconds", "Time to compute and write rules."), [], .now - start)
    metrics.set(
      .init("kubeproxy_sync_proxy_rules_last_timestamp_seconds", "When rules were last written."),
      to: Int(now.secondsSinceEpoch))
    countFailures(0)
    guard let notice else { return }
    metrics.observe(
      .init("kubeproxy_network_programming_duration_seconds", "Time from receiving a change until it is in effect."),
      [], .now - notice)
  }

  static func countFailures(_ count: Int) {
    metrics.count(
      .init("kubeproxy_sync_proxy_rules_nftables_sync_failures_total", "Failed writes of rules."), by: count)
  }
}
