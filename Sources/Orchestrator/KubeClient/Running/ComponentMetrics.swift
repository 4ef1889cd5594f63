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

  /// Upper bounds of durations, in seconds: a millisecond, and doubled.
  private static let bounds = (0..<15).map { Double(1 << $0) / 1_000 }

  private struct Histogram {
    var counts = Array(repeating: 0, count: ComponentMetrics.bounds.count + 1)
    var sum = 0.0

    mutating func add(_ seconds: Double, at place: Int) {
      counts[place] += 1
      sum += seconds
    }
  }

  private struct State {
    var counters: [Family: [String: Int]] = [:]
    var histograms: [Family: [String: Histogram]] = [:]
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
    let seconds = duration / .seconds(1)
    let place = Self.bounds.firstIndex { seconds <= $0 } ?? Self.bounds.count
    state.withLock { state in
      state.histograms[family, default: [:]][labels, default: Histogram()].add(seconds, at: place)
    }
  }

  /// Has a number read whenever the page is made; the last one that is given for the same labels counts.
  public func follow(
    _ family: Family, _ labels: [(String, String)] = [], _ read: @escaping @Sendable () -> Int
  ) {
    let labels = Self.labels(labels)
    state.withLock { $0.followed[family, default: [:]][labels] = read }
  }

  /// All metrics, and the process's own.
  public var page: PrometheusText {
    let state = state.withLock { $0 }
    var page = PrometheusText()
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
        page.histogram(
          family.name, labels, bounds: Self.bounds, counts: value.counts, sum: value.sum)
      }
    }
    page.process()
    return page
  }
}
