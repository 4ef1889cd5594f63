import Foundation
import TestKit
import Testing

/// These parts work without root: the store, the control plane, `ctl`, `bench` and the client library.
@Suite(.needs("martlet", "kubectl"))
struct OrdinaryUserTests {
  /// Root's tests run the programs as `nobody`.
  static let launcher =
    geteuid() == 0 ? ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] : []

  @Test func theStoreAndTheControlPlaneServeTheirUser() throws {
    let folder = TestFolder()
    try #require(chmod(folder.path, 0o777) == 0)
    // The checkout may lie where only its owner can look.
    let (built, martlet) = (try #require(Peers.martlet).path, folder.path + "/martlet")
    let original = URL(fileURLWithPath: built).resolvingSymlinksInPath().path
    if link(original, martlet) != 0 { try FileManager.default.copyItem(atPath: original, toPath: martlet) }
    let env = Program(path: "/usr/bin/env")
    func run(_ command: [String]) throws -> String {
      let outcome = try env.run(Self.launcher + command, seconds: 120)
      try #require(outcome.status == 0, "\(command): \(outcome.output)\(outcome.errors)")
      return outcome.output
    }

    let ports = try (0..<3).map { _ in try Loopback.freePorts(inARow: 2) }
    let up = try env.start(
      Self.launcher + [
        martlet, "up", "--no-node", "--data-dir", folder.path + "/data", "--api-port", "\(try Loopback.freePort())",
        "--store-ports", ports.map(String.init).joined(separator: ","), "--logging-format=json",
      ], directory: folder.path)
    _ = waitUntil(seconds: 120) { up.output.contains("The cluster is ready") || !up.isRunning }
    try #require(up.output.contains("The cluster is ready"), "\(up.output)\(up.errors)")

    let endpoints = ["--endpoints", ports.map { "127.0.0.1:\($0)" }.joined(separator: ",")]
    #expect(try run([martlet, "ctl"] + endpoints + ["put", "settings/greeting", "Hello"]) == "OK\n")
    #expect(try run([martlet, "ctl"] + endpoints + ["put", "jobs/1", "Ada"]) == "OK\n")
    #expect(try run([martlet, "ctl"] + endpoints + ["member", "list"]).split(separator: "\n").count == 3)
    #expect(try run([martlet, "bench", "--total", "300", "--connections", "3"] + endpoints).contains("(300 in "))

    // The library's example is linked with the toolchain's libraries, so it may read wherever those are.
    let readsAll = Self.launcher.isEmpty ? [] : ["--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
    let example = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath().deletingLastPathComponent()
    let worker = try run(readsAll + [example.path + "/martlet-client-example", "w1", "http://127.0.0.1:\(ports[0])"])
    #expect(worker.contains("Hello, Ada"))

    // The controllers and the API server reach the store: a Deployment gets its pod.
    let kubectl = try #require(Peers.kubectl)
    let access = ["--kubeconfig", folder.path + "/data/kubeconfig", "--cache-dir", folder.path + "/cache"]
    let created = try kubectl.run(access + ["create", "deployment", "web", "--image", "busybox"])
    try #require(created.status == 0, "\(created.errors)")
    #expect(try waitUntil(seconds: 60) { try kubectl.run(access + ["get", "pods"]).output.contains("web-") })

    up.signal(SIGTERM)
    #expect(up.waitUntilExit(seconds: 60) && up.status == 0, "\(up.output)\(up.errors)")

    // One flag made every line of every part JSON.
    #expect(try JSONLog(up.output + up.errors)["The cluster is ready"].first?["kubeconfig"] == access[1])
    let logs = try FileManager.default.contentsOfDirectory(atPath: folder.path + "/data/logs")
    #expect(logs.count >= 6)
    for name in logs {
      let log = try JSONLog(String(contentsOfFile: "\(folder.path)/data/logs/\(name)", encoding: .utf8))
      #expect(log.entries.allSatisfy { ($0["ts"] is String) == name.hasPrefix("store") }, "\(name)")
    }
  }
}
