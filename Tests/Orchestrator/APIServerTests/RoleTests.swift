import KubeAPI
import KubeSchema
import Logging
import Primitives
import Testing

@testable import RequestHandlers

/// What the roles in the cache allow.
@Suite("Roles", .timeLimit(.minutes(1)))
struct RoleTests {
  private let store = MemoryStore()

  private func set(_ resource: String, _ name: String, _ content: Value) async throws {
    var object = content
    object["metadata"]["name"] = Value(name)
    try await store.set("/registry/\(resource)/\(name)", String(decoding: object.json, as: UTF8.self))
  }

  private func rules(_ verb: String) -> Value { [["apiGroups": [""], "resources": ["birds"], "verbs": [Value(verb)]]] }

  @Test("give a node what its pods name, but nothing by a mirror pod, which it makes itself")
  func podReferences() {
    var pod: Value = ["metadata": ["name": "p"]]
    pod["spec"]["volumes"] = [
      ["name": "a", "csi": ["nodePublishSecretRef": ["name": "mount"]]], ["name": "b", "ephemeral": [:]],
    ]
    pod["spec"]["resourceClaims"] = [["resourceClaimName": "gpu"]]
    #expect(NodeAuthorizer.names(of: "secrets", in: pod) == ["mount"])
    #expect(NodeAuthorizer.names(of: "persistentvolumeclaims", in: pod) == ["p-b"])
    #expect(NodeAuthorizer.names(of: "resourceclaims", in: pod) == ["gpu"])
    pod["metadata"]["annotations"][ServiceAccountAdmission.mirrorAnnotation] = "hash"
    #expect(NodeAuthorizer.names(of: "secrets", in: pod).isEmpty)
  }

  private func makeCache() -> WatchCache {
    let prefixes = ["clusterroles", "clusterrolebindings", "roles", "rolebindings"].map { "/registry/\($0)/" }
    return WatchCache(
      store: store, layout: { StorageLayout(prefixes: prefixes) }, fieldIndex: { _, _ in [:] },
      now: { Timestamp(secondsSinceEpoch: 0) }, logger: Logger(label: "test"))
  }

  @Test func `the index agrees with a scan, and parses only what changed`() async throws {
    let cache = makeCache()
    let running = Task { await cache.run() }
    defer { running.cancel() }
    #expect(await cache.wait(for: try await store.currentRevision(), atMost: .seconds(60)))
    var (index, random, objects) = (RoleIndex(cache: cache), RandomSource(seed: 1), [String: Value]())
    var allowed = 0
    for step in 0..<600 {
      let (namespace, name, user) = ("n\(random.below(20))", "\(random.below(3))", "u\(random.below(2))")
      let key = "/registry/\(random.below(2) == 0 ? "roles" : "rolebindings")/\(namespace)/\(name)"
      let object: Value = [
        "metadata": ["namespace": Value(namespace), "name": Value(name)], "rules": rules("v\(step)"),
        "roleRef": ["kind": "Role", "name": Value("\(random.below(3))")],
        "subjects": [["kind": "User", "name": Value("u\(random.below(2))")]],
      ]
      if objects[key] != nil, random.below(3) == 0 { objects.removeValue(forKey: key) } else { objects[key] = object }
      try await store.set(key, objects[key]?.jsonString)
      #expect(await cache.wait(for: try await store.currentRevision(), atMost: .seconds(60)))
      let bindings = (0..<3).compactMap { objects["/registry/rolebindings/\(namespace)/\($0)"] }
      let expected = bindings.filter { $0["subjects"].elements[0]["name"].string == user }
        .compactMap { objects["/registry/roles/\(namespace)/\($0["roleRef"]["name"].string ?? "")"] }
        .flatMap { $0["rules"].elements[0]["verbs"].strings }
      let before = index.steps
      #expect(index.grants(of: UserInfo(name: user), in: namespace).flatMap(\.rules).flatMap(\.verbs) == expected)
      #expect(index.steps - before <= 5)
      #expect(index.grants(of: UserInfo(name: user), in: "").isEmpty)
      allowed += expected.count
    }
    #expect(allowed > 100)
  }

  @Test("count as they are now, whichever of them has changed")
  func changes() async throws {
    let cache = makeCache()
    let running = Task { await cache.run() }
    let roles = RoleAuthorizer(cache: cache)
    func verbs(of user: String) async throws -> [String] {
      #expect(await cache.wait(for: try await store.currentRevision(), atMost: .seconds(60)))
      let rules = roles.rules(of: UserInfo(name: user), in: "team").filter { $0.resources == ["birds"] }
      return rules.flatMap(\.verbs).sorted()
    }
    let selector: Value = ["matchLabels": ["for": "keepers"]]
    let keeper: Value = ["rules": rules("get"), "aggregationRule": ["clusterRoleSelectors": [selector]]]
    let role: Value = ["kind": "ClusterRole", "name": "keeper"]
    try await set("clusterroles", "keeper", keeper)
    try await set("clusterrolebindings", "ann", ["roleRef": role, "subjects": [["kind": "User", "name": "ann"]]])
    #expect(try await verbs(of: "ann") == ["get"])
    for verb in ["feed", "ring"] {
      let gathered: Value = ["metadata": ["labels": ["for": "keepers"]], "rules": rules(verb)]
      try await set("clusterroles", "gathered", gathered)
      #expect(try await verbs(of: "ann") == [verb, "get"].sorted())
    }
    try await set("clusterrolebindings", "ann", ["roleRef": role, "subjects": [["kind": "User", "name": "bob"]]])
    #expect(try await verbs(of: "ann") == [])
    #expect(try await verbs(of: "bob") == ["get", "ring"])
    for (name, left) in [("gathered", ["get"]), ("keeper", [])] {
      try await store.set("/registry/clusterroles/\(name)", nil)
      #expect(try await verbs(of: "bob") == left)
    }
    running.cancel()
    await running.value
  }
}
