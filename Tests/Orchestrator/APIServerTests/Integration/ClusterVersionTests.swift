import APICensus
import KubeAPI
import KubeClient
import KubeSchema
import Logging
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("The cluster's version", .timeLimit(.minutes(3)), .needs("curl"))
struct ClusterVersionTests {
  private let store = MemoryStore()

  /// What a server that starts now serves, or why it stops.
  private func start(emulating version: KubernetesVersion? = nil) async -> String {
    let keeper = VersionKeeper(emulated: version, store: store, schemes: SchemeSource(), logger: Logger(label: "test"))
    do { try await keeper.load() } catch { return "\(error)" }
    return keeper.current.description
  }

  private func status(runtime: Value = "crun://1", newest: Value) -> Value {
    ["nodeInfo": ["containerRuntimeVersion": runtime, "kubeProxyVersion": newest]]
  }

  @Test(arguments: [nil, KubernetesVersion.v134, .v135])
  func `is chosen at the first start, and stays`(flag: KubernetesVersion?) async throws {
    store.loseAnswer(below: VersionSetting().key)
    let wanted = (flag ?? .newest).description
    #expect(await start(emulating: flag) == wanted)
    try await store.set("/registry/namespaces/default", "{}")
    #expect(await start() == wanted)
  }

  @Test func `stops a server that would serve another`() async throws {
    try await store.set(VersionSetting().key, #"{"version":"1.35"}"#)
    #expect(await start(emulating: .v134).hasSuffix("can't be lowered"))
    #expect(await start(emulating: .v136).hasSuffix("'martlet version raise'"))
    try await store.set(VersionSetting().key, #"{"version":"1.99"}"#)
    #expect(await start().hasSuffix("install a newer build"))
    try await store.set(VersionSetting().key, "{")
    #expect(await start().contains("is damaged"))
  }

  @Test func `waits for every machine that has not reported a new build`() {
    let builds = ClusterBuilds(
      servers: [
        "new": ["newestVersion": "1.99", "storeMember": "https://10.0.0.1:2380"], "old": ["port": 6443],
        "pinned": ["newestVersion": "1.36", "emulatedVersion": "1.34"],
      ],
      members: [
        ["peerURLs": ["https://10.0.0.1:2380"]], ["peerURLs": ["http://127.0.0.1:2380"]],
        ["peerURLs": ["https://10.0.0.2:2380"]],
      ],
      nodes: [
        NodeView(["metadata": ["name": "silent"]]), NodeView(["status": status(newest: "v1.36.0")]),
        NodeView(["status": status(runtime: "containerd://2", newest: "")]),
      ])
    let expected = [
      "old runs an older", "pinned has --emulated", "10.0.0.2:2380 is down", "silent has never",
    ]
    let found = builds.obstacles(to: .v136)
    #expect(found.count == expected.count && zip(found, expected).allSatisfy { $0.contains($1) }, "\(found)")
  }

  @Test func `waits with 1.37 for the machines of a release that knows 1.36`() {
    let builds: ClusterBuilds = ClusterBuilds(
      servers: ["new": ["newestVersion": "1.37"], "released": ["newestVersion": "1.36"]], members: [],
      nodes: ["v1.36.0", "v1.37.0"].map { (newest: Value) in
        NodeView(["metadata": ["name": newest], "status": status(newest: newest)])
      })
    #expect(builds.obstacles(to: .v136) == [])
    #expect(
      builds.obstacles(to: .v137).map { $0.prefix { $0 != ":" } }
        == ["the API server released runs an older build", "the node v1.36.0 runs an older build"])
  }

  @Test func `does not hide a custom resource behind a new built-in one`() {
    let names = ["storageversionmigrations.storagemigration.k8s.io", "storageversionmigrations.migration.k8s.io"]
    let builds = ClusterBuilds(
      servers: [:], members: [], nodes: [], customResources: Set(names.map { GroupResource(qualified: $0) }))
    #expect(builds.obstacles(to: .v136) == [])
    #expect(builds.obstacles(to: .v137).map { $0.prefix { $0 != ":" } } == ["Kubernetes 1.37 has \(names[0]) built in"])
  }

  @Test func `rises on all servers while they run, and then keeps older builds out`() async throws {
    try await ServerFixture.with(store) { _, admin in
      let refusal = try await statusOfRefusal { try await admin.post("/martlet/version?to=1.36") }
      #expect(refusal?.message.contains("has --emulated-version=1.34") == true)
    }
    let other = try await ServerFixture(store: store, isTimeless: false, version: nil) {
      $0.makesStandardObjects = true
    }
    do { try await ServerFixture.with(store, version: nil) { try await raise($0, $1, beside: other) } } catch {
      Issue.record(error)
    }
    await other.stop()
  }

  private func raise(_ server: ServerFixture, _ admin: APIClient, beside other: ServerFixture) async throws {
    func raise(to version: String, by client: APIClient) async throws -> Int? {
      try await statusOfRefusal { try await client.post("/martlet/version?to=" + version) }?.code
    }
    func hasNewKinds() async throws -> Bool {
      try await other.ask("/openapi/v3/apis/admissionregistration.k8s.io/v1").text.contains("mutatingadmissionpolicies")
    }
    let node = try server.client(of: "node-node-1.kubeconfig")
    func isTainted(after newest: Value) async throws -> Bool {
      try await node.patch(.nodes, name: "node-1", .merge, ["status": status(newest: newest)], subresource: "status")[
        "spec"]["taints"].elements.contains { $0["key"].string == OlderBuild.taintKey }
    }
    try await node.create(.nodes, ["metadata": ["name": "node-1"]])
    #expect(try await !isTainted(after: "v1.34.0"))
    #expect(try await raise(to: "1.36", by: admin) == 409)
    #expect(try await !isTainted(after: "v1.36.0"))
    try await store.set("/registry/masterleases/10.0.0.9", "k8s")
    #expect(try await raise(to: "1.36", by: admin) == 409)
    try await store.set("/registry/masterleases/10.0.0.9", nil)
    #expect(try await raise(to: "1.36", by: node) == 403)
    #expect(try await !hasNewKinds())
    #expect(try await other.ask("/statusz").status == 404)

    #expect(try await raise(to: "1.36", by: admin) == nil)
    try await waitFor("the other server adds the new roles") {
      try await other.ask("/apis/rbac.authorization.k8s.io/v1/clusterroles/system:monitoring").text.contains("/flagz")
    }
    #expect(try await hasNewKinds())
    #expect(try await raise(to: "1.36", by: admin) == nil)
    #expect(try await raise(to: "1.35", by: admin) == 400)
    for limit in [KubernetesVersion.v135, .v136] {
      let component = try other.client(of: "scheduler.kubeconfig")
      component.followServedVersion(atMost: limit).cancel()
      _ = try await component.list(.pods)
      #expect(component.servedVersion.current == limit)
    }

    #expect(try await isTainted(after: "v1.34.0"))
    #expect(try await !isTainted(after: "v1.36.0"))
    let joining =
      "-H 'Impersonate-User: system:bootstrap:abcdef' -H 'Impersonate-Group: system:bootstrappers' -A martlet-join"
    // No role lets a joining machine read this ConfigMap, and older builds take a 403 to mean that it isn't set.
    #expect(try await server.ask("/api/v1/namespaces/kube-system/configmaps/martlet-network", joining).status == 400)
    #expect(try await server.ask("/api/v1/nodes/node-1", joining + "/1.36").status == 200)

    // The other server gets the first object of a new kind, whether it has learned of the version by then or not.
    let rules = "/apis/resource.k8s.io/v1/devicetaintrules"
    #expect(try await other.ask(rules).status == 404)
    #expect(try await !isTainted(after: "v1.37.0"))
    #expect(try await raise(to: "1.37", by: admin) == nil)
    try await admin.create(
      .deviceTaintRules, ["metadata": ["name": "first"], "spec": ["taint": ["key": "broken", "effect": "NoSchedule"]]])
    try await waitFor("the other server lists the new kind") { try await other.ask(rules).text.contains("broken") }
    try await waitFor("the new group has its APIService") {
      try await other.ask("/apis/apiregistration.k8s.io/v1/apiservices/v1.storagemigration.k8s.io").status == 200
    }
  }
}
