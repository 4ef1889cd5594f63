import Foundation
import TestKit
import Testing

/// Images from a real registry, the distribution project's own, that asks for a password.
@Suite(.serialized, .needs("cluster", "registry"))
struct ImagePullTests {
  private static func pod(_ name: String, _ image: String, _ more: String = "") -> String {
    """
    apiVersion: v1
    kind: Pod
    metadata: {name: \(name)}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {name: main, image: "\(image)", command: [sleep, "1000"]}
    \(more)

    """
  }

  @Test("A pod's image is pulled with the password that the pod names, and only with it")
  func pulling() throws {
    let folder = TestFolder()
    let port = try Loopback.freePort()
    let place = "127.0.0.1:\(port)"
    // bcrypt, which is all that the registry takes.
    let hash = try Program(path: "/usr/bin/python3").run([
      "-W", "ignore", "-c", "import crypt; print(crypt.crypt('secret', crypt.mksalt(crypt.METHOD_BLOWFISH)), end='')",
    ]).output
    try "ann:\(hash)\n".write(toFile: folder.path + "/users", atomically: true, encoding: .utf8)
    try """
    version: 0.1
    log: {level: error}
    storage: {filesystem: {rootdirectory: \(folder.path)/images}}
    http: {addr: "0.0.0.0:\(port)"}
    auth: {htpasswd: {realm: tests, path: \(folder.path)/users}}
    """.write(toFile: folder.path + "/config.yaml", atomically: true, encoding: .utf8)
    let registry = try Peers.imageRegistry!.start(["serve", folder.path + "/config.yaml"])
    defer { registry.kill() }
    try #require(
      waitUntil(seconds: 10) { Loopback.get(port: port, path: "/v2/") != nil }, "\(registry.errors)")
    let pushed = try Program(path: "/usr/bin/python3").run([
      Peers.repository + "/Tests/EndToEnd/Orchestrator/push-image.py",
      Peers.repository + "/.build/images/busybox", place, "team/tool", "v1", "ann", "secret",
    ])
    let digest = pushed.output.trimmingCharacters(in: .whitespacesAndNewlines)
    try #require(pushed.status == 0, "\(pushed.errors)")

    let cluster = try LocalClusterFixture(extra: ["node.insecure-registry=\(place)"])
    defer { cluster.stop() }
    try cluster.apply(Self.pod("stranger", "\(place)/team/tool:v1"))
    try cluster.eventually("the registry's refusal is told") {
      try cluster.kubectl("describe", "pod", "stranger")
        .contains(PrivateContainerd.isWanted ? "authoriz" : "pull access denied")
    }
    try cluster.kubectl(
      "create", "secret", "docker-registry", "pull", "--docker-server=\(place)", "--docker-username=ann",
      "--docker-password=secret")
    try cluster.apply(Self.pod("guest", "\(place)/team/tool:v1", "  imagePullSecrets: [{name: pull}]"))
    try cluster.kubectl("wait", "--for=condition=Ready", "pod/guest", "--timeout=60s")
    #expect(
      try cluster.kubectl("get", "pod", "guest", "-o", "jsonpath={.status.containerStatuses[0].imageID}")
        == "\(place)/team/tool@\(digest)")
    try cluster.apply(
      Self.pod("lost", "\(place)/team/tool:v2", "  imagePullSecrets: [{name: pull}]"))
    try cluster.eventually("a tag that isn't there is told") {
      try cluster.kubectl("describe", "pod", "lost").replacing("\"", with: "").contains("/team/tool:v2: not found")
    }
  }
}
