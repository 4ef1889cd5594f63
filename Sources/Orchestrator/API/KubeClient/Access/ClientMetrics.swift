import Prometheus
import Synchronization

/// Counts this process's requests to API servers, under client-go's names.
enum ClientMetrics {
  private struct Series {
    let host: String
    let port: Int
    let method: String
    /// By HTTP status; 0 for no response.
    var totals: [Int: Int] = [:]
    var durations: MetricHistogram = MetricHistogram()

    var hostLabel: String {
      PrometheusText.labels([("host", host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)")])
    }
  }

  /// One for each server and method: so few that a search is cheaper than a hash.
  private static let series: Mutex<[Series]> = Mutex([])

  /// - Parameter duration: until the response's head.
  static func count(_ method: String, host: String, port: Int, status: Int, after duration: Duration) {
    series.withLock { series in
      let index = series.firstIndex { $0.method == method && $0.port == port && $0.host == host } ?? series.count
      if index == series.count { series.append(Series(host: host, port: port, method: method)) }
      series[index].totals[status, default: 0] += 1
      series[index].durations.add(duration)
    }
  }

  static func write(to page: inout PrometheusText) {
    let all = series.withLock { $0 }
    page.family("rest_client_requests_total", "counter", "Requests to API servers, by status.")
    for one in all {
      for (status, count) in one.totals.sorted(by: { $0.key < $1.key }) {
        let labels = "code=\"\(status == 0 ? "<error>" : "\(status)")\",\(one.hostLabel),method=\"\(one.method)\""
        page.sample("rest_client_requests_total", labels, "\(count)")
      }
    }
    let duration = "rest_client_request_duration_seconds"
    page.family(duration, "histogram", "Time until an API server begins its response.")
    for one in all { one.durations.write(duration, "\(one.hostLabel),verb=\"\(one.method)\"", to: &page) }
  }
}
