import Prometheus
import Synchronization

/// Numbers that a component tells of itself, under the names that those of Kubernetes' components have.
///
/// What counts something names it and its labels; the page is made when somebody asks for it. Source: Kubernetes,
/// "Kubernetes Metrics Reference".
public final class ComponentMetrics: Sendable {
  /// Those of this process.
  public static let shared = ComponentMetrics()

  /// What a metric is called, and what it tells.
  public struct Family: Sendable, Hashable {
    public var name: String
    public var help: String
    public init(_ name: String, _ help: String) {
      self.name = name
      self.help = help
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(name) }
  }

  private struct State {
    var counters: [Family: [String: Int]] = [:]
    var histograms: [Family: [String: MetricHistogram]] = [:]
    var followedHistograms: [Family: [String: @Sendable () -> MetricHistogram]] = [:]
    var collectors: [String: @Sendable (inout PrometheusText) -> Void] = [:]
    var followed: [Family: [String: @Sendable () -> Int]] = [:]
  }
  private let state = Mutex(State())

  public init() {}

  private static func labels(_ labels: [(String, String)]) -> String {
    PrometheusText.labels(labels.map { (name: $0.0, value: $0.1) })
  }

  public func count(_ family: Family, _ labels: [(String, String)] = [], by amount: Int = 1) {
    let labels = Self.labels(labels)
    state.withLock { $0.counters[family, default: [:]][labels, default: 0] += amount }
  }

  public func observe(_ family: Family, _ labels: [(String, String)] = [], _ duration: Duration) {
    let labels = Self.labels(labels)
    state.withLock { $0.histograms[family, default: [:]][labels, default: MetricHistogram()].add(duration) }
  }

  public func set(_ family: Family, _ labels: [(String, String)] = [], to value: Int) {
    follow(family, labels) { value }
  }

  /// Has a number read whenever the page is made; the last one that is given for the same labels counts.
  public func follow(
    _ family: Family, _ labels: [(String, String)] = [], _ read: @escaping @Sendable () -> Int
  ) {
    let labels = Self.labels(labels)
    state.withLock { $0.followed[family, default: [:]][labels] = read }
  }

  /// Removes a series that was set or followed.
  package func forget(_ family: Family, _ labels: [(String, String)] = []) {
    let labels: String = Self.labels(labels)
    state.withLock { $0.followed[family]?[labels] = nil }
  }

  /// As `follow`, for a histogram.
  public func followHistogram(
    _ family: Family, _ labels: [(String, String)] = [], _ read: @escaping @Sendable () -> MetricHistogram
  ) {
    let labels = Self.labels(labels)
    state.withLock { $0.followedHistograms[family, default: [:]][labels] = read }
  }

  /// Lets a part write whole families whenever the page is made; the last collector of a name counts.
  public func collect(_ name: String, _ write: @escaping @Sendable (inout PrometheusText) -> Void) {
    state.withLock { $0.collectors[name] = write }
  }

  /// All metrics, and the process's own.
  public var page: PrometheusText {
    var page = PrometheusText()
    write(to: &page)
    ClientMetrics.write(to: &page)
    page.buildInfo()
    page.process()
    return page
  }

  /// Adds only what was counted here.
  public func write(to page: inout PrometheusText) {
    var state = state.withLock { $0 }
    for (family, readers) in state.followedHistograms { state.histograms[family] = readers.mapValues { $0() } }
    for (family, values) in state.counters.sorted(by: { $0.key.name < $1.key.name }) {
      page.family(family.name, "counter", family.help)
      for (labels, value) in values.sorted(by: { $0.key < $1.key }) {
        page.sample(family.name, labels, "\(value)")
      }
    }
    for (family, values) in state.followed.sorted(by: { $0.key.name < $1.key.name }) {
      page.family(family.name, family.name.hasSuffix("_total") ? "counter" : "gauge", family.help)
      for (labels, read) in values.sorted(by: { $0.key < $1.key }) {
        page.sample(family.name, labels, "\(read())")
      }
    }
    for (family, values) in state.histograms.sorted(by: { $0.key.name < $1.key.name }) {
      page.family(family.name, "histogram", family.help)
      for (labels, value) in values.sorted(by: { $0.key < $1.key }) {
        value.write(family.name, labels, to: &page)
      }
    }
    for (_, collect) in state.collectors.sorted(by: { $0.key < $1.key }) { collect(&page) }
  }
}
