import Compression
import EtcdProto
import Foundation
import HTTP2
import NIOCore
import SwiftProtobuf
import Testing

@testable import EtcdServer
@testable import Replica

/// The metrics that `Docs/Reference/EtcdCompatibility.md` lists, which are those of etcd's dashboard and alerts, are served.
@Suite struct MetricsTests {
  /// A front whose members and timings are there to be shown.
  private func page() -> String {
    var page = PrometheusPage()
    var histogram = DurationHistogram()
    histogram.record(seconds: 0.0015)
    histogram.record(seconds: 100)
    page.histogram("h", "Help.", [("To=\"a\"", histogram)])
    return page.text
  }

  @Test("A histogram's buckets add up, and its sum and count are there")
  func histogram() {
    let text = page()
    #expect(text.hasPrefix("# HELP h Help.\n# TYPE h histogram\n"))
    #expect(text.contains("h_bucket{To=\"a\",le=\"0.001\"} 0\n"))
    #expect(text.contains("h_bucket{To=\"a\",le=\"0.002\"} 1\n"))
    #expect(text.contains("h_bucket{To=\"a\",le=\"8.192\"} 1\n"))
    #expect(text.contains("h_bucket{To=\"a\",le=\"+Inf\"} 2\n"))
    #expect(text.contains("h_sum{To=\"a\"} 100.0015\n"))
    #expect(text.contains("h_count{To=\"a\"} 2\n"))
  }

  @Test("Large bounds are written as Go writes them, so that dashboards find their buckets")
  func largeBounds() {
    var page = PrometheusPage()
    page.histogram("h", "Help.", bounds: [524_288, 1_048_576, 2_000_000], [("", [1, 0, 0, 2], 1)])
    #expect(page.text.contains("h_bucket{le=\"524288\"} 1\n"))
    #expect(page.text.contains("h_bucket{le=\"1.048576e+06\"} 1\n"))
    #expect(page.text.contains("h_bucket{le=\"2e+06\"} 1\n"))
    #expect(page.text.contains("h_bucket{le=\"+Inf\"} 3\n"))
  }

  @Test("Calls are counted by their clients' versions, of which there may be only so many")
  func clientVersions() {
    var first = ClientRequests()
    var second = ClientRequests()
    second.unary[second.number(of: "3.6".utf8)] += 1
    second.unary[second.number(of: "3.5".utf8)] += 2
    second.streams[second.number(of: "3.5".utf8)] += 4
    first.unary[first.number(of: "3.5".utf8)] += 8
    first.unary[first.number(of: "no\nversion".utf8)] += 16
    first.add(second)
    #expect(
      first.series.map { "\($0.labels) \($0.value)" } == [
        "client_api_version=\"unknown\",type=\"unary\" 16", "client_api_version=\"3.5\",type=\"stream\" 4",
        "client_api_version=\"3.5\",type=\"unary\" 10", "client_api_version=\"3.6\",type=\"unary\" 1",
      ])
    for number in 0..<100 { _ = first.number(of: "v\(number)".utf8) }
    #expect(first.versions.count == ClientRequests.limit)
    #expect(first.number(of: "v99".utf8) == 0)
  }

  @Test("Of a stream that ended with an error nothing is left that could end once more when the member stops")
  func brokenStream() async throws {
    try await World.with { world, client in
      let call = try await client.open("/etcdserverpb.Lease/LeaseKeepAlive")
      // Where a range has its key, which is bytes, a renewal has a lease's number.
      var range = Etcdserverpb_RangeRequest()
      range.key = Data("a".utf8)
      try await call.send(range)
      await #expect(throws: GRPCStatus.self) { for try await _ in call.messages {} }
      await world.server.shutdown()
      let metrics = try await world.server.collectMetrics().get()
      #expect(metrics.handled.reduce(0, +) == 1)
    }
  }

  /// Dashboards subtract the one from the other.
  @Test("What was started and is not handled is under way, however calls end", .timeLimit(.minutes(5)))
  func underWay() async throws {
    try await World.with { world, client in
      func underWay() async throws -> [String: Int] {
        let metrics = try await world.server.collectMetrics().get()
        let counts = EtcdMethod.allCases.map { method in
          let codes = metrics.handled[(method.rawValue * LoopMetrics.codes)...].prefix(LoopMetrics.codes)
          return (method.path, Int(metrics.started[method.rawValue]) - Int(codes.reduce(0, +)))
        }
        return Dictionary(uniqueKeysWithValues: counts.filter { $0.1 != 0 })
      }
      func expect(_ expected: [String: Int]) async throws {
        for _ in 0..<1_000 {
          if try await underWay() == expected { return }
          try await Task.sleep(for: .milliseconds(5))
        }
        #expect(try await underWay() == expected)
      }
      var range = Etcdserverpb_RangeRequest()
      range.key = Data("a".utf8)
      func ask(_ client: WireClient) async throws -> WireClient.Call {
        let call = try await client.open("/etcdserverpb.KV/Range")
        try await call.send(range)
        try await call.endSending()
        return call
      }
      let other = try await WireClient(port: world.port)
      try await client.put("a", "1")
      world.front.holdReads()
      let calls = [try await ask(client), try await ask(client), try await ask(other)]
      _ = try await other.open("/etcdserverpb.Watch/Watch")
      _ = try await other.open("/etcdserverpb.Lease/LeaseKeepAlive")
      // Its request never ends, so there is no call.
      try await other.open("/etcdserverpb.KV/Put").send(range)
      try await expect([
        "/etcdserverpb.KV/Range": 3, "/etcdserverpb.Watch/Watch": 1, "/etcdserverpb.Lease/LeaseKeepAlive": 1,
      ])
      try await calls[0].cancel()
      await other.close()
      try await expect(["/etcdserverpb.KV/Range": 1])
      // The answers to those that left count no more.
      world.front.releaseReads()
      try await expect([:])
      let metrics = try await world.server.collectMetrics().get()
      let cancelled = EtcdMethod.range.rawValue * LoopMetrics.codes + GRPCStatus.Code.cancelled.rawValue
      #expect(metrics.handled[cancelled] == 2 && metrics.succeeded(.range) == 1)
    }
  }

  @Test("A quota without a bound is -1, by which alerts can divide")
  func unlimitedQuota() {
    let page = MetricsPage.render(LoopMetrics(), SynchronousFront())
    #expect(page.contains("\netcd_server_quota_backend_bytes -1\n"))
  }

  @Test("Each duration is counted below the first bound that it doesn't exceed")
  func durationBounds() throws {
    var table = DurationTable(series: 2, firstBound: .milliseconds(1), bounds: 14)
    #expect(table.histogram(of: 1) == nil)
    let cases: [(UInt64, Int)] = [
      (0, 0), (1_000_000, 0), (1_000_001, 1), (2_000_000, 1), (2_000_001, 2), (4_000_000, 2), (8_192_000_000, 13),
      (8_192_000_001, 14), (.max, 14),
    ]
    for (nanoseconds, bucket) in cases {
      var own = table
      own.record(1, nanoseconds: nanoseconds, times: 3)
      let counts = try #require(own.histogram(of: 1)).counts
      #expect(counts[bucket] == 3 && counts.reduce(0, +) == 3, "\(nanoseconds)")
    }
    table.record(0, nanoseconds: 1_500_000_000, times: 2)
    #expect(table.histogram(of: 0)?.sum == 3)
    #expect(table.upperBounds == DurationHistogram.bounds)
  }

  @Test("Requests are timed by what they did, and whether they succeeded")
  func requestTimes() async throws {
    try await World.with { world, client in
      try await client.put("a", "1")
      _ = try await client.range("a")
      _ = try await client.range("a") { $0.serializable = true }
      await #expect(throws: GRPCStatus.self) { try await client.range("a") { $0.revision = 100 } }
      var count = Etcdserverpb_TxnRequest()
      count.success = [.with { $0.requestRange.key = Data("a".utf8) }]
      let _: Etcdserverpb_TxnResponse = try await client.call("KV/Txn", count)
      let page = MetricsPage.render(try await world.server.collectMetrics().get(), world.front)
      for line in [
        #"request_duration_seconds_count{success="true",type="Put"} 1"#,
        #"request_duration_seconds_count{success="true",type="Range"} 2"#,
        #"request_duration_seconds_count{success="false",type="Range"} 1"#,
        #"request_duration_seconds_count{success="true",type="ReadonlyTxn"} 1"#,
        #"range_duration_seconds_count{success="true"} 2"#, #"range_duration_seconds_count{success="false"} 1"#,
      ] { #expect(page.contains("\netcd_server_\(line)\n"), "\(line)") }
    }
  }

  @Test(
    "Who would rather have gzip gets it",
    arguments: [
      ("gzip", true), ("GZIP", true), ("deflate, gzip;q=0.5", true), ("identity;q=0.5, gzip", true),
      ("gzip;q=1.0,deflate;q=0.6,identity;q=0.3", true), ("identity;q=0, *", true), ("gzip, *;q=0", true),
      ("", false), ("*", false), ("identity", false), ("gzip;q=0", false), ("gzip; q=0.0", false), ("br, zstd", false),
      ("gzip;q=0.1, identity", false), ("gzip;q=x", false), ("*, gzip;q=0", false),
    ])
  func acceptedEncodings(_ field: String, _ expected: Bool) {
    #expect(AcceptEncoding.prefersGzip([field]) == expected)
    #expect(AcceptEncoding.prefersGzip(field.split(separator: ",").map(String.init)) == expected)
  }

  @Test("A connection that ends takes its own calls with it, and nobody else's", .timeLimit(.minutes(5)))
  func endedConnection() async throws {
    try await World.with(loops: 1) { world, client in
      let other = try await WireClient(port: world.port)
      var watches: [WatchCall] = []
      for owner in [client, other, client, other] {
        var watch = try await WatchCall(owner, metadata: [HeaderField("hasleader", "true")])
        try await watch.create("a")
        #expect(try await watch.next().created)
        watches.append(watch)
      }
      await other.close()
      while try await world.server.collectMetrics().get().watchers != 2 { try await Task.sleep(for: .milliseconds(5)) }
      #expect(try await world.server.collectMetrics().get().watchStreams == 2)
      try await client.put("a", "1")
      for index in [0, 2] { #expect(try await watches[index].next().events.count == 1) }
    }
  }

  @Test("The process describes itself")
  func process() {
    var page = PrometheusPage()
    page.addProcess()
    for name in [
      "process_cpu_seconds_total", "process_start_time_seconds", "process_resident_memory_bytes",
      "process_virtual_memory_bytes", "process_open_fds", "process_max_fds",
    ] {
      let line = page.text.split(separator: "\n").first { $0.hasPrefix(name + " ") }
      let value = line.flatMap { Double($0.split(separator: " ")[1]) } ?? 0
      #expect(value > 0, "\(name)")
    }
  }
}
