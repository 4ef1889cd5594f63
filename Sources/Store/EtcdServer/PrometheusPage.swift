import Prometheus
import Replica

/// Writes metrics as etcd does: a family without samples is left out, and bounds are spelled as in Go.
struct PrometheusPage {
  private var page = PrometheusText()

  var text: String { page.text }

  mutating func gauge(_ name: String, _ help: String, _ value: some BinaryInteger) {
    plain(name, "gauge", help, "\(value)")
  }

  mutating func counter(_ name: String, _ help: String, _ value: UInt64) {
    plain(name, "counter", help, "\(value)")
  }

  private mutating func plain(_ name: String, _ type: String, _ help: String, _ value: String) {
    page.family(name, type, help)
    page.sample(name, "", value)
  }

  static func escaped(_ value: String) -> String { PrometheusText.escaped(value) }

  /// One value for each set of labels; nothing where there are none.
  mutating func labelled(
    _ name: String, _ type: String, _ help: String, _ values: [(labels: String, value: UInt64)]
  ) {
    if values.isEmpty { return }
    page.family(name, type, help)
    for value in values { page.sample(name, value.labels, "\(value.value)") }
  }

  /// One histogram for each set of labels, which may be empty.
  mutating func histogram(
    _ name: String, _ help: String, _ values: [(labels: String, value: DurationHistogram)]
  ) {
    histogram(
      name, help, bounds: DurationHistogram.bounds, values.map { ($0, $1.counts, $1.sum) })
  }

  /// Writes histograms with custom buckets. `counts` has one element per bound, and one for values above the last
  /// bound.
  mutating func histogram(
    _ name: String, _ help: String, bounds: [Double],
    _ values: [(labels: String, counts: [UInt64], sum: Double)]
  ) {
    if values.isEmpty { return }
    page.family(name, "histogram", help)
    for (labels, counts, sum) in values {
      page.histogram(name, labels, bounds: bounds, counts: counts, sum: sum, spell: Self.number)
    }
  }

  /// A number as Go writes it: a whole one without a fraction, and from a million on with an exponent.
  private static func number(_ value: Double) -> String {
    let text = "\(value)"
    guard text.hasSuffix(".0") else { return text }
    let digits = text.dropLast(2)
    guard digits.count > 6 else { return String(digits) }
    let exponent = digits.count - 1
    var fraction = digits.dropFirst()
    while fraction.last == "0" { fraction.removeLast() }
    return "\(digits.prefix(1))\(fraction.isEmpty ? "" : ".")\(fraction)e+\(exponent < 10 ? "0" : "")\(exponent)"
  }

  /// Adds the standard process metrics, under the names that all Prometheus clients use.
  mutating func addProcess() {
    plain("process_cpu_seconds_total", "counter", "CPU time of the process.", "\(ProcessStatistics.cpuSeconds)")
    plain(
      "process_start_time_seconds", "gauge", "Process start time in Unix seconds.", "\(ProcessStatistics.startTime)")
    if let bytes = ProcessStatistics.memoryBytes {
      gauge("process_virtual_memory_bytes", "Memory mapped.", bytes.virtual)
      gauge("process_resident_memory_bytes", "Memory resident.", bytes.resident)
    }
    if let limit = ProcessStatistics.virtualMemoryLimitBytes {
      gauge("process_virtual_memory_max_bytes", "Maximum virtual memory.", limit)
    }
    if let limit = ProcessStatistics.descriptorLimit {
      gauge("process_max_fds", "Maximum open file descriptors.", limit)
      gauge("os_fd_limit", "Maximum open file descriptors.", limit)
    }
    if let bytes = ProcessStatistics.networkBytes {
      counter("process_network_receive_bytes_total", "Bytes received over the network.", bytes.received)
      counter("process_network_transmit_bytes_total", "Bytes sent over the network.", bytes.sent)
    }
    if let count = ProcessStatistics.openDescriptors {
      gauge("process_open_fds", "Open file descriptors.", count)
      gauge("os_fd_used", "Open file descriptors.", count)
    }
  }
}
