import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema
import Prometheus
import Synchronization

/// Counts requests for `/metrics`, under the names of Kubernetes' API server.
///
/// A series is a combination of labels. Anybody can invent a path, so its parts become labels only if the scheme has
/// them or the request succeeded, as with an aggregated API. All else, and what exceeds `Limits.series`, is counted
/// under the resource `other`.
/// Source: Kubernetes, "Kubernetes Metrics Reference"; Prometheus, "Text-based format".
final class RequestMetrics: Sendable {
  enum Limits {
    static let series = 2_000
  }

  /// Upper bounds in seconds, a part of Kubernetes' own. The usual objectives are 1, 5 and 30.
  static let bounds = [0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 5, 15, 30, 60]

  struct Key: Hashable, Sendable {
    /// As Kubernetes writes them: GET, LIST, WATCH, POST.
    var verb: String
    var group = ""
    var version = ""
    var resource = ""
    var subresource = ""
    /// `cluster`, `namespace` or `resource`; empty for paths that name no resource.
    var scope = ""

    init(_ info: RequestInfo) {
      verb = Self.verbs[info.verb] ?? "other"
      guard info.isResource else { return }
      (group, version) = (info.group, info.version)
      (resource, subresource) = (info.resource, info.subresource)
      scope = !info.name.isEmpty ? "resource" : info.namespace.isEmpty ? "cluster" : "namespace"
    }

    private static let verbs = [
      "get": "GET", "head": "HEAD", "list": "LIST", "watch": "WATCH", "create": "POST",
      "update": "PUT", "patch": "PATCH", "delete": "DELETE",
      "deletecollection": "DELETECOLLECTION", "post": "POST", "put": "PUT",
    ]

    fileprivate var labels: String {
      PrometheusText.labels([
        ("verb", verb), ("group", group), ("version", version), ("resource", resource),
        ("subresource", subresource), ("scope", scope), ("component", "apiserver"),
      ])
    }

    fileprivate func isServed(by scheme: Scheme) -> Bool {
      if scope.isEmpty { return true }
      guard let definition = scheme.resource(GroupVersion(group: group, version: version), resource) else {
        return false
      }
      return subresource.isEmpty || definition.subresource(subresource) != nil
    }

    /// Streams, whose duration says nothing about the server.
    var isLongRunning: Bool {
      verb == "WATCH" || !subresource.isEmpty && RequestRouter.streams.contains(subresource)
    }
    var isMutating: Bool { verb != "GET" && verb != "HEAD" && verb != "LIST" && verb != "WATCH" }
  }

  struct Histogram {
    var counts = Array(repeating: 0, count: RequestMetrics.bounds.count + 1)
    var sum = 0.0

    mutating func add(_ seconds: Double) {
      let place = RequestMetrics.bounds.firstIndex { seconds <= $0 } ?? RequestMetrics.bounds.count
      counts[place] += 1
      sum += seconds
    }
  }

  private struct Series {
    var totalsByCode: [Int: Int] = [:]
    /// Stays empty for streams.
    var durations = Histogram()

    mutating func count(code: Int, seconds: Double?) {
      totalsByCode[code, default: 0] += 1
      if let seconds { durations.add(seconds) }
    }
  }

  private struct State {
    var series: [Key: Series] = [:]
    var longRunning: [Key: Int] = [:]
    var inFlight = (mutating: 0, readOnly: 0)

    mutating func addInFlight(_ count: Int, _ key: Key) {
      if key.isMutating { inFlight.mutating += count } else { inFlight.readOnly += count }
    }
  }
  private let state = Mutex(State())

  // MARK: Counting

  func begin(_ key: Key) {
    if !key.isLongRunning { state.withLock { $0.addInFlight(1, key) } }
  }

  /// - Returns: the series under which the request was counted.
  func end(_ key: Key, code: Int, after duration: Duration, scheme: () -> Scheme) -> Key {
    let isKnown = code < 300 || key.isServed(by: scheme())
    return state.withLock { state in
      var series = key
      if !isKnown || state.series.count >= Limits.series && state.series[key] == nil {
        (series.group, series.version, series.resource, series.subresource) = ("", "", "other", "")
      }
      let seconds = key.isLongRunning ? nil : duration / .seconds(1)
      state.series[series, default: Series()].count(code: code, seconds: seconds)
      if seconds != nil { state.addInFlight(-1, key) }
      return series
    }
  }

  /// A stream that lasts until `endStream`, under the series that `end` returned.
  func beginStream(_ key: Key) { state.withLock { $0.longRunning[key, default: 0] += 1 } }
  func endStream(_ key: Key) { state.withLock { $0.longRunning[key, default: 0] -= 1 } }

  /// Drops the series of deleted custom resources and APIServices, which would otherwise use up `Limits.series`.
  func forgetResources(outside scheme: Scheme, aggregated: Set<GroupVersion>) {
    func isCurrent(_ key: Key) -> Bool {
      key.group.isEmpty || key.isServed(by: scheme)
        || aggregated.contains(GroupVersion(group: key.group, version: key.version))
    }
    state.withLock { state in
      state.series = state.series.filter { isCurrent($0.key) }
      state.longRunning = state.longRunning.filter { $0.value != 0 || isCurrent($0.key) }
    }
  }

  // MARK: The page

  /// - Parameters:
  ///   - objects: how many objects the cache holds, by resource.
  ///   - others: adds what other parts count.
  func page(
    objects: [(resource: String, count: Int)], adding others: (inout PrometheusText) -> Void = { _ in }
  ) -> HTTPResponse {
    let state = state.withLock { $0 }
    var page = PrometheusText()
    page.family("apiserver_request_total", "counter", "Requests by verb, resource and code.")
    let all = state.series.sorted { $0.key.labels < $1.key.labels }
    for (key, series) in all {
      for (code, count) in series.totalsByCode.sorted(by: { $0.key < $1.key }) {
        page.sample("apiserver_request_total", "\(key.labels),code=\"\(code)\"", "\(count)")
      }
    }
    let duration = "apiserver_request_duration_seconds"
    page.family(duration, "histogram", "Request duration, excluding streams.")
    for (key, series) in all where series.durations.counts.contains(where: { $0 > 0 }) {
      page.histogram(
        duration, key.labels, bounds: Self.bounds, counts: series.durations.counts, sum: series.durations.sum)
    }
    let indicator = "apiserver_request_sli_duration_seconds"
    page.family(indicator, "histogram", "Request duration, for service level objectives.")
    for (key, series) in all where series.durations.counts.contains(where: { $0 > 0 }) {
      page.histogram(
        indicator, key.labels, bounds: Self.bounds, counts: series.durations.counts, sum: series.durations.sum,
        spell: MetricHistogram.spell)
    }
    let terminations = "apiserver_request_terminations_total"
    page.family(terminations, "counter", "Requests that were turned away under load, or timed out.")
    // A disruption budget refuses an eviction with 429, too.
    for (key, series) in all where key.subresource != "eviction" {
      for code in [429, 504] {
        guard let count = series.totalsByCode[code] else { continue }
        page.sample(terminations, "\(key.labels),code=\"\(code)\"", "\(count)")
      }
    }
    let inFlight = "apiserver_current_inflight_requests"
    page.family(inFlight, "gauge", "Requests in flight.")
    page.sample(inFlight, "request_kind=\"mutating\"", "\(state.inFlight.mutating)")
    page.sample(inFlight, "request_kind=\"readOnly\"", "\(state.inFlight.readOnly)")
    page.family("apiserver_longrunning_requests", "gauge", "Watches and other streams.")
    for (key, count) in state.longRunning.sorted(by: { $0.key.labels < $1.key.labels }) {
      page.sample("apiserver_longrunning_requests", key.labels, "\(count)")
    }
    page.family("apiserver_storage_objects", "gauge", "Objects in the store, by resource.")
    for (resource, count) in objects.sorted(by: { $0.resource < $1.resource }) {
      page.sample(
        "apiserver_storage_objects", PrometheusText.labels([("resource", resource)]), "\(count)")
    }
    others(&page)
    page.process()
    return HTTPResponse(
      status: 200, fields: ["Content-Type": PrometheusText.contentType],
      body: .bytes(Array(page.text.utf8)))
  }
}
