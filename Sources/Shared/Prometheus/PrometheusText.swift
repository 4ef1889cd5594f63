/// A component's metrics in Prometheus' text form. Source: Prometheus, "Exposition formats", text version 0.0.4.
public struct PrometheusText: Sendable {
  public static let contentType = "text/plain; version=0.0.4; charset=utf-8"

  public private(set) var text = ""

  public init() {}

  /// Begins a metric, whose samples follow.
  ///
  /// - Parameter type: `counter`, `gauge` or `histogram`.
  public mutating func family(_ name: String, _ type: String, _ help: String) {
    text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
  }

  /// - Parameters:
  ///   - labels: as `labels` makes them; empty for none.
  ///   - milliseconds: when the value was measured, since 1970; nil for the time of the scrape.
  public mutating func sample(_ name: String, _ labels: String, _ value: String, at milliseconds: Int64? = nil) {
    text += labels.isEmpty ? "\(name) \(value)" : "\(name){\(labels)} \(value)"
    text += milliseconds.map { " \($0)\n" } ?? "\n"
  }

  /// One histogram's samples.
  ///
  /// - Parameters:
  ///   - bounds: upper ones.
  ///   - counts: one for each bound, not summed up, and one for what is above the last.
  ///   - spell: writes a bound. Queries match the label `le` as text, so a metric must keep its spelling.
  public mutating func histogram<Count: BinaryInteger>(
    _ name: String, _ labels: String, bounds: [Double], counts: [Count], sum: Double,
    spell: (Double) -> String = { "\($0)" }
  ) {
    let prefix = labels.isEmpty ? "" : labels + ","
    var total: Count = 0
    for (bound, count) in zip(bounds.map(spell) + ["+Inf"], counts) {
      total += count
      sample("\(name)_bucket", "\(prefix)le=\"\(bound)\"", "\(total)")
    }
    sample("\(name)_sum", labels, "\(sum)")
    sample("\(name)_count", labels, "\(total)")
  }

  public static func labels(_ labels: [(name: String, value: String)]) -> String {
    labels.map { "\($0.name)=\"\(escaped($0.value))\"" }.joined(separator: ",")
  }

  /// A label's value: backslashes, quotes and line feeds escaped.
  public static func escaped(_ value: String) -> String {
    guard value.utf8.contains(where: { $0 == 0x5C || $0 == 0x22 || $0 == 0x0A }) else { return value }
    // By bytes: CR LF is one `Character`, and so is a quote with a combining mark behind it.
    var bytes: [UInt8] = []
    for byte in value.utf8 {
      switch byte {
      case 0x0A: bytes += [0x5C, 0x6E]
      case 0x22, 0x5C: bytes += [0x5C, byte]
      default: bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// What every process tells of itself, and dashboards look for.
  public mutating func process() {
    family("process_cpu_seconds_total", "counter", "User and system time.")
    sample("process_cpu_seconds_total", "", "\(ProcessStatistics.cpuSeconds)")
    family("process_start_time_seconds", "gauge", "When the process started.")
    sample("process_start_time_seconds", "", "\(Int(ProcessStatistics.startTime))")
    family("process_resident_memory_bytes", "gauge", "Resident memory.")
    sample("process_resident_memory_bytes", "", "\(ProcessStatistics.memoryBytes?.resident ?? 0)")
  }
}
