import Foundation
import TestKit
import Testing

/// Real packets between namespaces, routed and filtered by real proxies that run with their nodes' permissions.
@Suite(.needs("iptables", "root", "martlet", "nftables"))
struct PacketTests {
  /// - Parameter families: the cluster's IP families; the packets use the last one. The script also accepts `6`.
  @Test(arguments: ["4", "4,6"])
  func `policies, node ports and load balancers hold for every pair of ends`(families: String) throws {
    let folder = TestFolder()
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/network_lab.py"
    let martlet = try #require(Peers.martlet)
    let outcome = try Program(path: "/usr/bin/unshare").run(
      ["--net", "--mount", "/usr/bin/python3", script, martlet.path, folder.path, families], seconds: 300)
    #expect(outcome.status == 0 && outcome.output.hasSuffix("cleanup\n"), "\(outcome.output)\(outcome.errors)")
  }

  @Test(arguments: [
    ["proxy", "--healthz-bind-address", "localhost"], ["proxy", "--healthz-bind-address", "0.0.0.0:70000"],
    ["proxy", "--reserved-ports", "22,ssh"], ["controllers", "--load-balancer-reserved-ports", "0"],
    ["proxy", "--cluster-cidr", "fd00::/56,fd01::/56"],
  ])
  func `a bad flag is named`(arguments: [String]) throws {
    let outcome = try #require(Peers.martlet).run(arguments)
    #expect(outcome.status != 0 && outcome.errors.contains(arguments[1] + " must"), "\(outcome.errors)")
  }
}
