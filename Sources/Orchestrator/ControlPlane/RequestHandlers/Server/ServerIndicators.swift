import HTTPServer
import KubeAPI
import KubeClient
import KubeKinds
import Prometheus
import Synchronization

// Metrics that are computed when they are scraped.

extension HealthChecks {
  /// `/metrics/slis`.
  var indicators: HTTPResponse {
    let results = ["healthz", "livez", "readyz"].flatMap { type in
      checks(type).map { (name: $0.name, type: type, isHealthy: $0.failure == nil) }
    }
    return HTTPResponse(
      status: 200, fields: ["Content-Type": PrometheusText.contentType],
      body: .bytes(Array(PrometheusText.healthIndicators(results).text.utf8)))
  }
}

/// Which APIServices are unavailable, and how often this server has seen each become so.
package final class AvailabilityMetrics: Sendable {
  private struct History {
    var isAvailable: Bool = true
    var outagesByReason: [String: Int] = [:]
  }
  /// By the APIService's name.
  private let histories: Mutex<[String: History]> = Mutex([:])

  package func note(_ found: APIServiceView.Availability, of name: String) {
    histories.withLock { histories in
      var history = histories[name] ?? History()
      if history.isAvailable, !found.isAvailable { history.outagesByReason[found.reason, default: 0] += 1 }
      history.isAvailable = found.isAvailable
      histories[name] = history
    }
  }

  package func forgetAll(but names: [String]) { histories.withLock { $0 = $0.filter { names.contains($0.key) } } }

  func add(to page: inout PrometheusText, cache: WatchCache) {
    let name = "aggregator_unavailable_apiservice"
    let histories = histories.withLock { $0 }
    page.family(name, "gauge", "1 if the APIService is unavailable.")
    for service in cache.list(prefix: Aggregation.prefix, namespace: nil).objects {
      let isDown = histories[service.name]?.isAvailable == false
      page.sample(name, PrometheusText.labels([("name", service.name)]), isDown ? "1" : "0")
    }
    page.family(name + "_total", "counter", "How often the APIService has become unavailable.")
    for (service, history) in histories.sorted(by: { $0.key < $1.key }) {
      for (reason, count) in history.outagesByReason.sorted(by: <) {
        page.sample(name + "_total", PrometheusText.labels([("name", service), ("reason", reason)]), "\(count)")
      }
    }
  }
}
