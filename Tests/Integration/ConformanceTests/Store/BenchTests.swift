import Foundation
import TestKit
import Testing

extension StoreConformance {
  @Suite(.serialized, .needs("openssl")) struct Bench {
    private let small = ["--connections", "3", "--outstanding", "4"]

    private func run(_ arguments: [String], environment: [String: String] = [:]) throws -> Program.Outcome {
      try #require(Peers.martlet).run(arguments, environment: environment, seconds: 120)
    }

    private func keys(_ cluster: StoreCluster, _ flags: [String] = []) throws -> [Substring] {
      try run(["ctl", "--endpoints", cluster.endpoints, "get", "", "--from-key", "--keys-only"] + flags)
        .output.split(separator: "\n")
    }

    @Test func printsAHistogramAndLeavesOnlyOthersKeys() throws {
      let cluster = try StoreCluster(members: 3)
      let environment = ["ETCDCTL_ENDPOINTS": cluster.endpoints]
      #expect(try run(["ctl", "put", "martlet-bench/mine", "kept"], environment: environment).status == 0)
      let outcome = try run(["bench", "--total", "1500"] + small, environment: environment)
      try #require(outcome.status == 0, "\(outcome.errors)")
      #expect(outcome.errors.contains("3 members"))
      #expect(outcome.output.contains("puts/s (1,500 in ") && outcome.output.contains("█"))
      let bars = outcome.output.matches(of: /≤ +[\d.]+ ms +([\d,]+)/).compactMap { Int($0.1.replacing(",", with: "")) }
      #expect(bars.reduce(0, +) == 1_500)
      #expect(try keys(cluster) == ["martlet-bench/mine"])
      // The store's own count: one revision at the start, then the put above, the load and its removal.
      let status = try run(["ctl", "get", "martlet-bench/mine", "-w", "json"], environment: environment)
      #expect(status.output.contains(#""revision":1503"#))
    }

    @Test(.needs("etcd")) func comparesWithARealEtcd() throws {
      let (cluster, folder) = (try StoreCluster(), TestFolder())
      let path = URL(fileURLWithPath: try #require(Peers.etcd).path).deletingLastPathComponent().path
      let bench = try #require(Peers.martlet).start(
        ["bench", "--endpoints", cluster.endpoints, "--total", "200", "--compare-etcd", "--json"] + small,
        environment: ["PATH": path], directory: folder.path)
      try #require(bench.waitUntilExit(seconds: 120) && bench.status == 0, "\(bench.errors)")
      let results = try #require(
        JSONSerialization.jsonObject(with: Data(bench.output.utf8)) as? [String: [String: Any]])
      #expect(results.mapValues { $0["requests"] as? Int } == ["store": 200, "etcd": 200])
      #expect((results["etcd"]?["label"] as? String)?.hasPrefix("etcd 3.5.") == true)
      #expect(try FileManager.default.contentsOfDirectory(atPath: folder.path).isEmpty)
    }

    @Test(.needs("etcd")) func comparesTheKubernetesWorkloadUnderTLS() throws {
      let (certificates, folder) = (try TestCertificates(), TestFolder())
      try certificates.issueAuthority("ca")
      try certificates.issue("one", by: "ca")
      let (ca, certificate, key) = (
        certificates.path("ca.crt"), certificates.path("one.crt"), certificates.path("one.key")
      )
      let flags = ["cert-file=\(certificate)", "key-file=\(key)", "trusted-ca-file=\(ca)", "client-cert-auth"]
      let cluster = try StoreCluster(flags: flags.flatMap { ["--" + $0, "--peer-" + $0] }, secured: .both)
      let connection = [
        "--endpoints=https://\(cluster.endpoints)", "--cacert=\(ca)", "--cert=\(certificate)", "--key=\(key)",
      ]
      try #require(try run(["ctl"] + connection + ["put", "mine", "kept"]).status == 0)
      let path = URL(fileURLWithPath: try #require(Peers.etcd).path).deletingLastPathComponent().path
      let bench = try #require(Peers.martlet).start(
        ["bench", "--workload=kubernetes", "--total=400", "--value-size=500", "--compare-etcd"] + connection + small,
        environment: ["PATH": path], directory: folder.path)
      try #require(bench.waitUntilExit(seconds: 120) && bench.status == 0, "\(bench.errors)\(bench.output)")
      #expect(bench.output.ranges(of: "requests/s (400 in ").count == 2 && bench.errors.contains("No compaction"))
      #expect(try run(["ctl"] + connection + ["get", "", "--from-key"]).output == "mine\nkept\n")
    }

    @Test func logsInAndCleansUpAfterAnInterrupt() throws {
      let cluster = try StoreCluster()
      let endpoints = ["--endpoints", cluster.endpoints]
      for command in [["user", "add", "root:secret"], ["user", "grant-role", "root", "root"], ["auth", "enable"]] {
        try #require(try run(["ctl"] + endpoints + command).status == 0)
      }
      #expect(try run(["bench"] + endpoints).status != 0)
      let user = ["--user", "root:secret"]
      let bench = try #require(Peers.martlet).start(
        ["bench", "--duration", "600", "--rate", "100"] + endpoints + user + small)
      try #require(try waitUntil(seconds: 60) { try bench.errors.contains("p99") && !keys(cluster, user).isEmpty })
      bench.signal(SIGINT)
      #expect(bench.waitUntilExit(seconds: 60) && bench.status == 5, "\(bench.errors)")
      #expect(try keys(cluster, user).isEmpty)
    }

    @Test func failedPutsFailTheRun() throws {
      let cluster = try StoreCluster(flags: ["--max-request-bytes", "1000"])
      let outcome = try run(["bench", "--endpoints", cluster.endpoints, "--total", "12", "--value-size", "5000"])
      #expect(outcome.status == 1 && outcome.output.contains("12 failed"), "\(outcome.output)\(outcome.errors)")
    }
  }
}
