import Foundation
import HTTPServer
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import ServiceProxy

@Suite(.timeLimit(.minutes(1))) struct RouterTests {
  private static let service = """
    {"kind":"Service","metadata":{"name":"s","namespace":"n","uid":"1","resourceVersion":"1"},"spec":{
    "clusterIP":"10.96.0.9","externalIPs":["192.0.2.1"],"healthCheckNodePort":30001,"ports":[{"port":80}]}}
    """

  private struct Keeper: RuleKeeper {
    let steps: AsyncStream<String>.Continuation
    func apply(_ rules: RuleSet, after _: RuleSet?) {
      steps.yield("rules " + rules.ports.values.flatMap(\.externalAddresses).joined())
    }
    func remove() {}
  }

  @Test func `a new proxy serves old external IPs, then answers health checks, and reports a taken port`() async throws
  {
    let (steps, sink) = AsyncStream<String>.makeStream()
    let tls = TLSSettings(
      certificateChain: UntrustedServer.certificate, privateKey: UntrustedServer.key, clientRoots: "",
      clientCertificates: .ignored)
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: tls) { request in
      if request.target.path.hasSuffix("/events") {
        sink.yield((try? Value(json: request.body))?["reason"].string ?? "")
      }
      if request.target.value(of: "watch") != nil { try? await Task.sleep(for: .seconds(60)) }
      let items = request.target.path.hasSuffix("/services") ? Self.service : ""
      return .text(200, #"{"metadata":{"resourceVersion":"1"},"status":{"allowed":true},"items":[\#(items)]}"#)
    }
    let port = try await listener.bind()
    let configuration = """
      current-context: x
      contexts: [{name: x, context: {cluster: c, user: u}}]
      clusters: [{name: c, cluster: {server: "https://127.0.0.1:\(port)", insecure-skip-tls-verify: true}}]
      users: [{name: u, user: {}}]
      """
    var settings = ServiceRouter.Settings(nodeName: "a")
    settings.followsPaths = false
    settings.healthChecksChanged = { sink.yield("checks \($0.map(\.port))") }
    let client = try APIClient(Kubeconfig(text: configuration, directory: ""), userAgent: "test")
    let router = ServiceRouter(settings, client: client, keeper: Keeper(steps: sink), log: Logger(label: "test"))
    let tasks = [Task { _ = try? await listener.run() }, Task { await router.run() }]
    defer { for task in tasks { task.cancel() } }
    let check = HealthCheck(try Value(json: Array(Self.service.utf8)), [], node: "a")!
    var seen: [String] = []
    for await step in steps where step != seen.last {
      seen.append(step)
      if seen.count == 2 { router.healthCheckFailed(check, CancellationError()) }
      if seen.count == 3 { break }
    }
    #expect(seen == ["rules 192.0.2.1", "checks [30001]", "FailedToStartServiceHealthcheck"])
  }

  /// A result lists the addresses that pass, and `+` if a wait has begun.
  @Test func `new external IPs wait for their verdict, or for a timeout`() throws {
    let steps: [(seconds: Int, addresses: [String], change: String, result: String)] = [
      (0, ["a"], "", "+"), (4, ["a"], "", ""), (5, ["a", "b"], "", "a+"), (10, ["a", "b"], "", "ab"),
      (10, ["a"], "uid", "+"), (10, ["a"], "verdict", "a"), (20, [], "", ""), (20, ["a"], "", "+"),
      // The controllers don't judge a Service that no rule leads to, so its time doesn't count.
      (30, ["a"], "label", "a"), (40, ["a"], "", "+"), (50, ["a"], "headless", "a"), (60, ["a"], "", "+"),
    ]
    var hold = ExternalIPHold()
    for step in steps {
      var object = try Value(json: Array(Self.service.utf8))
      object["spec"]["externalIPs"] = Value(step.addresses)
      switch step.change {
      case "uid": object["metadata"]["uid"] = "2"
      case "verdict": object["status"]["conditions"] = [["type": "ExternalIPs"]]
      case "label": object["metadata"]["labels"]["service.kubernetes.io/service-proxy-name"] = "other"
      case "headless": object["spec"]["clusterIP"] = "None"
      default: break
      }
      var service: Value? = object
      let waits = hold.apply(to: &service, ObjectKey(object), now: .seconds(step.seconds), wasServed: false)
      let result: String = service!["spec"]["externalIPs"].strings.joined() + (waits ? "+" : "")
      #expect(result == step.result, "\(step)")
    }
  }
}
