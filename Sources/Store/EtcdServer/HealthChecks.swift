import Primitives

/// The results of the individual checks at `/livez` and `/readyz`.
struct HealthChecks: Sendable {
  private struct Check: Hashable, Comparable {
    /// `livez` or `readyz`.
    var type: String
    var name: String
    static func < (left: Check, right: Check) -> Bool { (left.name, left.type) < (right.name, right.type) }
  }

  private struct Results {
    var successes: UInt64 = 0
    var errors: UInt64 = 0
    var newest: (isOK: Bool, at: Instant) = (false, .origin)
  }

  private var results: [Check: Results] = [:]

  mutating func record(_ type: String, _ name: String, isOK: Bool, at now: Instant) {
    let check = Check(type: type, name: name)
    var sums = results[check] ?? Results()
    if isOK { sums.successes += 1 } else { sums.errors += 1 }
    sums.newest = (isOK, now)
    results[check] = sums
  }

  mutating func add(_ other: HealthChecks) {
    results.merge(other.results) { own, other in
      Results(
        successes: own.successes + other.successes, errors: own.errors + other.errors,
        newest: own.newest.at > other.newest.at ? own.newest : other.newest)
    }
  }

  func addMetrics(to page: inout PrometheusPage) {
    let sorted = results.sorted { $0.key < $1.key }
    page.labelled(
      "etcd_server_healthcheck", "gauge", "Whether the last health check succeeded.",
      sorted.map { ("name=\"\($0.name)\",type=\"\($0.type)\"", $1.newest.isOK ? 1 : 0) })
    page.labelled(
      "etcd_server_healthchecks_total", "counter", "Health checks.",
      sorted.flatMap { check, results in
        [("error", results.errors), ("success", results.successes)].filter { $0.1 > 0 }.map { status, count in
          ("name=\"\(check.name)\",status=\"\(status)\",type=\"\(check.type)\"", count)
        }
      })
  }
}
