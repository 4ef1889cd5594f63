import Foundation
import TestKit
import Testing

/// What an operator turns on by flags and commands, with real processes.
@Suite("Encryption, audit log and manifests", .needs("martlet", "kubectl"))
struct ControlPlaneFlagTests {
  @Test("A component is alive, and not ready, until it reaches an API server", arguments: ["scheduler", "controllers"])
  func readiness(part: String) throws {
    let martlet = try #require(Peers.martlet)
    let (folder, store) = (TestFolder(), try StoreCluster(.ofOrchestrator))
    defer { withExtendedLifetime((folder, store)) {} }
    let server = try martlet.start([
      "apiserver", "--etcd-servers", "http://\(store.members[0].endpoint)", "--data-dir", folder.path,
      "--secure-port", "\(try Loopback.freePort())",
    ])
    defer { server.kill() }
    let (kubeconfig, port) = (folder.path + "/kubeconfig", try Loopback.freePort())
    try #require(waitUntil(seconds: 30) { FileManager.default.fileExists(atPath: kubeconfig) }, "\(server.errors)")
    server.signal(SIGSTOP)
    let component = try martlet.start([part, "--kubeconfig", kubeconfig, "--metrics-bind-address=127.0.0.1:\(port)"])
    defer { component.kill() }
    func isOK(_ path: String) -> Bool { Loopback.get(port: port, path: path)?.contains("200 OK") == true }
    try #require(waitUntil(seconds: 30) { isOK("/livez") }, "\(component.errors)")
    #expect(!isOK("/readyz"))
    server.signal(SIGCONT)
    #expect(waitUntil(seconds: 60) { isOK("/readyz") }, "\(component.errors)")
  }

  @Test("a Secret from the folder is audited, and encrypted while the cluster runs")
  func together() throws {
    let (martlet, kubectl) = (try #require(Peers.martlet), try #require(Peers.kubectl))
    let (folder, store) = (TestFolder(), try StoreCluster(.ofOrchestrator))
    defer { withExtendedLifetime((folder, store)) {} }
    let data = folder.path
    let endpoint = "http://\(store.members[0].endpoint)"
    try FileManager.default.createDirectory(atPath: data + "/manifests", withIntermediateDirectories: true)
    try FileManager.default.createDirectory(atPath: data + "/audit", withIntermediateDirectories: true)
    let files = [
      "policy.yaml": "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}",
      "manifests/s.yaml": "{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {password: x}}",
      // Full, so that the first event rotates it.
      "audit/audit.log": String(repeating: "\n", count: 1 << 20),
    ]
    for (name, text) in files { try Data(text.utf8).write(to: URL(fileURLWithPath: "\(data)/\(name)")) }
    let server = try martlet.start([
      "apiserver", "--etcd-servers", endpoint, "--data-dir", data, "--secure-port", "\(try Loopback.freePort())",
      "--audit-policy-file", data + "/policy.yaml", "--audit-log-path", data + "/audit/audit.log",
      "--audit-log-maxsize=1", "--audit-log-compress",
    ])
    defer { server.kill() }
    let isReady = try waitUntil(seconds: 30, every: 0.1) {
      try kubectl.run(["--kubeconfig", data + "/kubeconfig", "get", "--raw", "/readyz"]).output == "ok"
    }
    try #require(isReady, "\(server.errors)")
    #expect((server.errors + server.output).contains("encryption at rest is off"))

    let controllers = try martlet.start([
      "controllers", "--kubeconfig", data + "/controller-manager.kubeconfig", "--manifests-dir", data + "/manifests",
    ])
    defer { controllers.kill() }
    func stored() throws -> String {
      try martlet.run(["ctl", "--endpoints", endpoint, "get", "/registry/secrets/default/s"]).output
    }
    try #require(try waitUntil(seconds: 30, every: 0.1) { try stored().contains("password") }, "\(controllers.errors)")

    let enabling = try martlet.run(["secrets-encrypt", "enable", "--data-dir", data], seconds: 120)
    #expect(enabling.status == 0, "\(enabling.errors)")
    #expect(try stored().contains("k8s:enc:aescbc:v1:key-"))
    #expect(try !stored().contains("password"))

    server.signal(SIGTERM)
    #expect(server.waitUntilExit(seconds: 30))
    let log = try String(contentsOfFile: data + "/audit/audit.log", encoding: .utf8)
    #expect(log.contains("martlet-secrets-encrypt"))
    let names = try FileManager.default.contentsOfDirectory(atPath: data + "/audit")
    #expect(names.count == 2 && names.contains { $0.hasSuffix(".log.gz") })
    for name in names.map({ "audit/" + $0 }) + ["pki/encryption-config.yaml"] {
      #expect(try FileManager.default.attributesOfItem(atPath: "\(data)/\(name)")[.posixPermissions] as? Int == 0o600)
    }
  }

  @Test("a file that is missing stops the start, and is named")
  func refusals() throws {
    let (martlet, folder) = (try #require(Peers.martlet), TestFolder())
    let cases = [
      (["--encryption-provider-config", "none"], "--encryption-provider-config none: No such file"),
      (["--audit-policy-file", "none", "--audit-log-path", "-"], "--audit-policy-file none: No such file"),
      (["--audit-log-path", "-"], "--audit-policy-file and --audit-log-path must be given together"),
    ]
    for (flags, message) in cases {
      let outcome = try martlet.run(["apiserver", "--data-dir", folder.path] + flags)
      #expect(outcome.status != 0 && outcome.errors.contains(message), "\(outcome.errors)")
    }
  }
}
