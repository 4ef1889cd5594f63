import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// What a start of the server makes of the standard roles and bindings that are there.
@Suite("Standard roles", .timeLimit(.minutes(2)), .needs("curl"))
struct StandardRolesTests {
  private static let all = StandardRoles.objects(in: .oldest)

  private func standard(_ name: String, kind: String = "ClusterRole") throws -> Value {
    try #require(Self.all.first { $0["kind"].string == kind && $0["metadata"]["name"].string == name })
  }

  /// The object as it is to become; null where it stays, or is made anew.
  private func change(_ existing: Value, _ wanted: Value) -> Value {
    if case .change(let object) = StandardRoles.update(of: existing, to: wanted) { object } else { .null }
  }

  @Test("stay as they are when they are up to date")
  func current() {
    for object in Self.all {
      #expect(StandardRoles.update(of: object, to: object) == .unchanged)
      #expect(object["metadata"]["labels"]["kubernetes.io/bootstrapping"] == "rbac-defaults")
      #expect(object["metadata"]["annotations"][StandardRoles.updateAnnotation] == "true")
    }
  }

  @Test("get the rules that they lack, and keep those that others added")
  func rules() throws {
    let wanted = try standard("system:auth-delegator")
    var role = wanted
    let own: Value = ["apiGroups": ["example.org"], "resources": ["birds"], "verbs": ["get"]]
    role["rules"] = [own, wanted["rules"][0]]
    let changed = change(role, wanted)
    #expect(changed["rules"] == [own, wanted["rules"][0], wanted["rules"][1]])
    #expect(change(changed, wanted).isNull)
    // Larger rules have the smaller ones in them.
    role["rules"] = [["apiGroups": ["*"], "resources": ["*"], "verbs": ["create"]]]
    #expect(change(role, wanted).isNull)
  }

  @Test("get labels and annotations that they lack; others' values stay")
  func metadata() throws {
    let wanted = try standard("view")
    var role = wanted
    role["metadata"]["annotations"] = ["note": "ours"]
    role["metadata"]["labels"] = ["kubernetes.io/bootstrapping": "mine"]
    let metadata = change(role, wanted)["metadata"]
    #expect(metadata["annotations"] == ["note": "ours", StandardRoles.updateAnnotation: "true"])
    #expect(
      metadata["labels"] == [
        "kubernetes.io/bootstrapping": "mine", "rbac.authorization.k8s.io/aggregate-to-edit": "true",
      ])
  }

  @Test("gather the roles that they should, and no others")
  func aggregation() throws {
    let wanted = try standard("view")
    var role = wanted
    let own: Value = ["matchLabels": ["birds": "true"]]
    role["aggregationRule"]["clusterRoleSelectors"] = [own]
    let selectors = wanted["aggregationRule"]["clusterRoleSelectors"]
    #expect(change(role, wanted)["aggregationRule"]["clusterRoleSelectors"] == [own, selectors[0]])
    let alone = try standard("cluster-admin")
    role = alone
    role["aggregationRule"]["clusterRoleSelectors"] = [own]
    #expect(change(role, alone) == alone)
  }

  @Test("are bound to whom they should be, and to whom others bound them")
  func bindings() throws {
    let wanted = try standard("cluster-admin", kind: "ClusterRoleBinding")
    var binding = wanted
    let own: Value = ["apiGroup": Value(StandardRoles.group), "kind": "User", "name": "ann"]
    binding["subjects"] = [own]
    #expect(change(binding, wanted)["subjects"] == [own, wanted["subjects"][0]])
    binding["subjects"] = .null
    #expect(change(binding, wanted) == wanted)
    binding["roleRef"]["name"] = "view"
    #expect(StandardRoles.update(of: binding, to: wanted) == .renewal)
  }

  @Test("stay whatever they are where they say so")
  func kept() {
    for object in Self.all {
      var own = object
      own["metadata"]["annotations"][StandardRoles.updateAnnotation] = "false"
      own["rules"] = .null
      own["roleRef"]["name"] = "other"
      #expect(StandardRoles.update(of: own, to: object) == .unchanged)
    }
  }

  @Test("are brought up to date by a server that starts")
  func start() async throws {
    let roles = ResourceType(
      GroupVersionKind(group: StandardRoles.group, version: "v1", kind: "ClusterRole"), plural: "clusterroles",
      isNamespaced: false)
    let bindings = ResourceType(
      GroupVersionKind(group: StandardRoles.group, version: "v1", kind: "ClusterRoleBinding"),
      plural: "clusterrolebindings", isNamespaced: false)
    let store = MemoryStore()
    func withServer(_ body: (APIClient) async throws -> Void) async throws {
      let server = try await ServerFixture(store: store, isTimeless: false) { $0.makesStandardObjects = true }
      let result: Result<Void, any Error>
      do {
        try await body(APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test"))
        result = .success(())
      } catch { result = .failure(error) }
      await server.stop()
      try result.get()
    }
    let (name, view) = ("system:aggregate-to-view", try standard("system:aggregate-to-view"))
    let own: Value = ["apiGroups": ["example.org"], "resources": ["birds"], "verbs": ["get"]]
    try await withServer { (client) async throws in
      #expect(try await client.get(roles, name: name)["rules"] == view["rules"])
      try await client.patch(roles, name: name, .merge, ["rules": []])
      // As an earlier release left them, with a rule that somebody added.
      try await client.patch(roles, name: "admin", .merge, ["rules": [own]])
      for name in ["system:basic-user", "system:aggregate-to-admin", "system:aggregate-to-edit"] {
        try await client.delete(roles, name: name)
      }
      try await client.patch(
        roles, name: "edit", .merge,
        ["metadata": ["annotations": [StandardRoles.updateAnnotation: "false"]], "rules": []])
      var binding = try await client.get(bindings, name: "cluster-admin")
      try await client.delete(bindings, name: "cluster-admin")
      binding["roleRef"]["name"] = "view"
      binding["metadata"] = ["name": "cluster-admin"]
      try await client.create(bindings, binding)
    }
    try await withServer { (client) async throws in
      #expect(try await client.get(roles, name: name)["rules"] == view["rules"])
      #expect(try await client.get(roles, name: "edit")["rules"].isEmpty)
      #expect(try await client.get(roles, name: "system:aggregate-to-edit")["rules"].isEmpty)
      let moved = try await client.get(roles, name: "system:aggregate-to-admin")["rules"].elements
      #expect(moved == [own] + (try standard("system:aggregate-to-admin")["rules"].elements))
      #expect(try await client.get(bindings, name: "cluster-admin")["roleRef"]["name"] == "cluster-admin")
    }
  }
}
