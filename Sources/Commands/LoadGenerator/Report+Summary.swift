import Foundation

/// What `martlet bench` prints.
extension Report {
  /// The width of the longest bar, in columns.
  private static let barWidth: Int = 40

  private var unit: String { command == "put" ? "puts/s" : "requests/s" }

  /// Throughput, latency and errors of a run.
  package var summary: String {
    var lines = [
      "\(label): \(Self.grouped(requestsPerSecond)) \(unit) "
        + "(\(Self.grouped(Double(requests))) in \(String(format: "%.2f", seconds)) s)"
    ]
    if requests > 0 {
      let percentiles = [("p50", latency.p50), ("p90", latency.p90), ("p99", latency.p99), ("max", latency.max)]
      lines.append("  latency " + percentiles.map { "\($0) \(Self.milliseconds($1))" }.joined(separator: ", "))
    }
    let most = Double(histogram.map(\.count).max() ?? 1)
    for bucket in histogram {
      let bar = String(repeating: "█", count: Int((Double(bucket.count) / most * Double(Self.barWidth)).rounded()))
      let numbers = Self.row(
        String(format: "  ≤ %6g ms", bucket.upToMilliseconds), [Self.grouped(Double(bucket.count))])
      lines.append(bar.isEmpty ? numbers : "\(numbers)  \(bar)")
    }
    for (error, count) in errors.sorted(by: { $0.value > $1.value }) { lines.append("  \(count) failed: \(error)") }
    return lines.joined(separator: "\n")
  }

  /// This run beside another of the same load, with the ratio of each figure.
  package func comparison(with other: Report) -> String {
    func row(_ name: String, _ figure: (Report) -> Double, _ text: (Double) -> String) -> String {
      let ratio = figure(other) > 0 ? String(format: "%.2f", figure(self) / figure(other)) : "-"
      return Self.row(name, [text(figure(self)), text(figure(other)), ratio])
    }
    return [
      Self.row("", [label, other.label, "ratio"]), row(unit, \.requestsPerSecond, Self.grouped),
      row("p50", \.latency.p50, Self.milliseconds), row("p99", \.latency.p99, Self.milliseconds),
    ].joined(separator: "\n")
  }

  private static func row(_ name: String, _ cells: [String]) -> String {
    func padding(_ text: String) -> String { String(repeating: " ", count: max(1, 14 - text.count)) }
    return name + padding(name) + cells.map { padding($0) + $0 }.joined()
  }

  private static func milliseconds(_ value: Double) -> String { String(format: "%.2f ms", value) }

  private static func grouped(_ value: Double) -> String {
    let number = UInt64(value.rounded())
    return number < 1_000 ? "\(number)" : grouped(Double(number / 1_000)) + String(format: ",%03d", Int(number % 1_000))
  }
}
