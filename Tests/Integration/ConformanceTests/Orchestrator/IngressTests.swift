import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet ingress` between real clients and backends, with a node's rights at a real API server.
@Suite(.needs("martlet", "curl", "openssl", "nghttp2", "nftables", "kubectl")) struct IngressConformanceTests {
  @Test(
    "serves what Ingresses say, through changes of endpoints, certificates and its own process",
    .needs("python-clients", "root"))
  func everything() throws {
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/ingress.py"
    // With its own process ids, nothing outlives the script.
    let outcome = try Program(path: "/usr/bin/unshare").run(
      ["--net", "--pid", "--mount-proc", "--kill-child", Peers.python!.path, script, try #require(Peers.martlet).path],
      environment: ["PYTHONDONTWRITEBYTECODE": "1"], seconds: 300)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
