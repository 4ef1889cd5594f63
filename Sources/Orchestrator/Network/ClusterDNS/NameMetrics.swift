import DNS
import KubeClient
import Prometheus
import Synchronization

/// The metrics of this process's DNS server, under CoreDNS's metric names.
///
/// The kernel spreads a node's queries over the agent and `martlet dns`. So that one scrape has them all, the agent's page
/// includes the other's samples, which differ by the label `server`.
public enum NameMetrics {
  private static let types: [UInt16: String] = [
    1: "A", 2: "NS", 5: "CNAME", 6: "SOA", 12: "PTR", 15: "MX", 16: "TXT", 28: "AAAA", 33: "SRV", 65: "HTTPS",
    255: "ANY",
  ]
  private static let codes: [String] = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"]
  private static let noSizes: MetricHistogram = MetricHistogram(bounds: [100, 200, 300, 400, 511, 1_023, 2_047, 4_095])

  private struct Transport {
    var requestsByType: [String: Int] = ["A": 0]
    var requestSizes: MetricHistogram = noSizes
    var responseSizes: MetricHistogram = noSizes
  }

  private struct State {
    var transports: [String: Transport] = ["udp": Transport()]
    var responsesByCode: [String: Int] = [:]
    var durations: MetricHistogram = MetricHistogram(
      bounds: [0.000_25, 0.000_5] + MetricHistogram.durations.prefix(14))
    var cacheHits: [String: Int] = ["success": 0, "denial": 0]
    var cacheMisses: Int = 0
  }
  private static let state: Mutex<State> = Mutex(State())

  /// - Parameter type: nil for a malformed query.
  static func count(
    _ query: [UInt8], type: DomainNameQuery.RecordType?, response: [UInt8], isStream: Bool, after duration: Duration
  ) {
    let (transport, type) = (isStream ? "tcp" : "udp", type.flatMap { types[$0.rawValue] } ?? "other")
    state.withLock { state in
      state.transports[transport, default: Transport()].requestsByType[type, default: 0] += 1
      state.transports[transport]?.requestSizes.add(Double(query.count))
      state.transports[transport]?.responseSizes.add(Double(response.count))
      state.responsesByCode[code(of: response), default: 0] += 1
      state.durations.add(duration)
    }
  }

  static func countCacheLookUp(found response: [UInt8]?) {
    state.withLock { state in
      guard let response else {
        state.cacheMisses += 1
        return
      }
      let hasAnswers = response.dropFirst(6).prefix(2) != [0, 0]
      state.cacheHits[hasAnswers ? "success" : "denial", default: 0] += 1
    }
  }

  private static func code(of response: [UInt8]) -> String {
    response.dropFirst(3).first.flatMap { codes.dropFirst(Int($0 & 0x0F)).first } ?? "other"
  }

  /// - Parameter other: the output of this function in the node's other DNS process.
  public static func write(to page: inout PrometheusText, server: String, merging other: String = "") {
    let state = state.withLock { $0 }
    let transports = state.transports.sorted { $0.key < $1.key }
    let common = "server=\"\(server)\",zone=\".\""
    var name = ""
    func begin(_ suffix: String, _ help: String) {
      name = "coredns_" + suffix
      page.family(name, name.hasSuffix("_total") ? "counter" : "histogram", help)
      for line in other.split(separator: "\n") where line.hasPrefix(name) {
        let words = line.split(separator: " ")
        if words.count == 2 { page.sample(String(words[0]), "", String(words[1])) }
      }
    }
    func add(_ counts: [String: Int], by label: String) {
      for (key, count) in counts.sorted(by: <) { page.sample(name, "\(common),\(label)=\"\(key)\"", "\(count)") }
    }
    begin("dns_requests_total", "Queries by transport and type.")
    for (proto, one) in transports { add(one.requestsByType, by: "proto=\"\(proto)\",type") }
    begin("dns_request_size_bytes", "Sizes of queries.")
    for (proto, one) in transports { one.requestSizes.write(name, "\(common),proto=\"\(proto)\"", to: &page) }
    begin("dns_response_size_bytes", "Sizes of responses.")
    for (proto, one) in transports { one.responseSizes.write(name, "\(common),proto=\"\(proto)\"", to: &page) }
    begin("dns_responses_total", "Responses by their code.")
    add(state.responsesByCode, by: "rcode")
    begin("dns_request_duration_seconds", "Time to answer a query.")
    state.durations.write(name, common, to: &page)
    begin("cache_hits_total", "Names outside the cluster that the cache had.")
    add(state.cacheHits, by: "type")
    begin("cache_misses_total", "Names outside the cluster that were forwarded.")
    page.sample(name, common, "\(state.cacheMisses)")
  }
}
