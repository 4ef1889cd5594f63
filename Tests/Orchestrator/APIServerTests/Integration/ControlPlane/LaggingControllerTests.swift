import HostEnvironment
import KubeAPI
import Logging
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient

/// Real controllers and a real API server. The shared informers don't run, so they hold what a test puts into them.
@Suite("A controller whose caches lag", .timeLimit(.minutes(3)), .needs("curl"))
struct LaggingControllerTests {
  private let store = MemoryStore()

  func withContext(
    version: KubernetesVersion = .oldest, _ body: (ControllerContext, APIClient) async throws -> Void
  ) async throws {
    try await ServerFixture.with(store, version: version) { _, api in
      var log = Logger(label: "test")
      log.logLevel = .critical
      try await body(ControllerContext(client: api, log: log), api)
    }
  }

  func run(_ work: [@Sendable () async -> Void], until isDone: () async throws -> Bool) async throws {
    let tasks = work.map { Task(operation: $0) }
    defer { for task in tasks { task.cancel() } }
    try await waitFor("the controller's decision", isDone)
  }

  func pod(_ metadata: Value, node: String? = nil) -> Value {
    ["metadata": metadata, "spec": ["nodeName": Value(node), "containers": [["name": "c", "image": "busybox"]]]]
  }

  private func defineWidgets(_ api: APIClient) async throws -> ResourceType {
    let definition = try Value(
      json: """
        {"metadata": {"name": "widgets.a.test"}, "spec": {"group": "a.test", "scope": "Namespaced",
          "names": {"plural": "widgets", "kind": "Widget"},
          "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}]}}
        """)
    return ResourceType(CustomResourceDefinitionView(try await api.create(.customResourceDefinitions, definition)))
  }

  private func widget(_ metadata: Value) -> Value {
    ["apiVersion": "a.test/v1", "kind": "Widget", "metadata": metadata]
  }

  @Test("orphans the dependents that no cache shows")
  func orphaning() async throws {
    try await withContext { context, api in
      let widgets = try await defineWidgets(api)
      let owner = try await api.create(.configMaps, namespace: "default", ["metadata": ["name": "owner"]])
      let metadata: Value = ["name": "owned", "ownerReferences": [OwnerReference(controller: owner).value]]
      try await api.create(widgets, namespace: "default", widget(metadata))
      try await api.create(.pods, namespace: "default", pod(metadata))
      try await api.delete(.configMaps, namespace: "default", name: "owner", propagation: "Orphan")
      for type in [ResourceType.pods, .customResourceDefinitions] { context.informer(type).replaceAll(by: []) }
      let collector = GarbageCollector(context)
      try await run([collector.runInformers, collector.run]) {
        try await api.find(.configMaps, namespace: "default", name: "owner") == nil
      }
      for type in [widgets, .pods] {
        #expect(try await api.listMetadata(type).map(\.ownerReferences.count) == [0])
      }
    }
  }

  @Test("collects whatever an object is called, and keeps what names an owner that can't be looked up")
  func oddOwners() async throws {
    try await withContext { context, api in
      let roles = ResourceType(
        GroupVersionKind(group: "rbac.authorization.k8s.io", version: "v1", kind: "Role"), plural: "roles",
        isNamespaced: true)
      func add(_ name: String, owner: String, version: Value = "v1", uid: Value = "1") async throws {
        let reference: Value = [
          "apiVersion": version, "kind": "ConfigMap", "name": Value(owner), "uid": uid, "blockOwnerDeletion": true,
        ]
        try await api.create(
          roles, namespace: "default", ["metadata": ["name": Value(name), "ownerReferences": [reference]]])
      }
      let foreign = try await api.create(.configMaps, namespace: "kube-system", ["metadata": ["name": "foreign"]])
      let impossible = [".", "..", "a/b", "a/\u{301}", "%61", String(repeating: "a", count: 100_000)]
      for (index, name) in impossible.enumerated() { try await add("kept-\(index)", owner: name) }
      try await add("kept-version", owner: "absent", version: "example.com")
      try await add("kept-blocker", owner: "..", uid: foreign["metadata"]["uid"])
      for name in ["read only", "?watch=true", "a#b", "\u{E9}", "e\u{301}"] { try await add(name, owner: name) }
      try await api.delete(.configMaps, namespace: "kube-system", name: "foreign", propagation: "Foreground")
      context.informer(.customResourceDefinitions).replaceAll(by: [])
      context.informer(.namespaces).replaceAll(by: [])
      let collector = GarbageCollector(context)
      try await run([collector.runInformers, collector.run]) {
        guard try await api.find(.configMaps, namespace: "kube-system", name: "foreign") == nil else { return false }
        return try await api.listMetadata(roles, namespace: "default").allSatisfy { $0.name.hasPrefix("kept-") }
      }
      #expect(try await api.listMetadata(roles, namespace: "default").count == impossible.count + 2)
    }
  }

  @Test("lets a dead conversion webhook hold up only the owners of its kind, and says why")
  func deadConversion() async throws {
    try await withContext { context, api in
      let widgets = try await defineWidgets(api)
      let owner = try await api.create(.configMaps, namespace: "default", ["metadata": ["name": "owner"]])
      try await api.create(.configMaps, namespace: "default", ["metadata": ["name": "unrelated"]])
      let metadata: Value = ["name": "owned", "ownerReferences": [OwnerReference(controller: owner).value]]
      try await api.create(widgets, namespace: "default", widget(metadata))
      let change = try Value(
        json: """
          {"spec": {"versions": [
            {"name": "v1", "served": false, "storage": false, "schema": {"openAPIV3Schema": {"type": "object"}}},
            {"name": "v2", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
            "conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"],
              "clientConfig": {"service": {"namespace": "gone", "name": "operator"}}}}}}
          """)
      try await api.patch(.customResourceDefinitions, name: "widgets.a.test", .merge, change)
      for name in ["owner", "unrelated"] {
        try await api.delete(.configMaps, namespace: "default", name: name, propagation: "Orphan")
      }
      for type in [ResourceType.pods, .customResourceDefinitions] { context.informer(type).replaceAll(by: []) }
      let collector = GarbageCollector(context)
      func waiting() async throws -> [Value] {
        try await api.list(.events, namespace: "default")["items"].elements.filter {
          $0["reason"] == "DependentsUnknown"
        }
      }
      try await run([collector.runInformers, collector.run]) {
        try await api.find(.configMaps, namespace: "default", name: "unrelated") == nil ? !waiting().isEmpty : false
      }
      let events = try await waiting()
      #expect(events.allSatisfy { $0["involvedObject"]["name"] == "owner" })
      #expect(events.first?["message"].string?.contains("until widgets can be listed") == true)
      #expect(try await api.find(.configMaps, namespace: "default", name: "owner") != nil)
    }
  }

  @Test("empties a namespace of a custom resource that it hasn't heard of")
  func namespace() async throws {
    try await withContext { context, api in
      let widgets = try await defineWidgets(api)
      try await api.create(.namespaces, ["metadata": ["name": "ending"]])
      try await api.create(widgets, namespace: "ending", widget(["name": "left"]))
      context.informer(.namespaces).replaceAll(by: [try await api.delete(.namespaces, name: "ending")])
      try await run([NamespaceController(context).run]) { try await api.find(.namespaces, name: "ending") == nil }
      #expect(try await api.listMetadata(widgets).isEmpty)
    }
  }

  @Test("counts terminating pods only where the cluster's version has the field", arguments: KubernetesVersion.allCases)
  func terminatingReplicas(version: KubernetesVersion) async throws {
    try await withContext(version: version) { context, api in
      api.servedVersion.current = version
      let labels: Value = ["app": "web"]
      let template = pod(["labels": labels], node: "n")
      try await api.create(
        .deployments, namespace: "default",
        ["metadata": ["name": "web"], "spec": ["selector": ["matchLabels": labels], "template": template]])
      let informers = [.pods, .replicaSets, .deployments].map { context.informer($0) }
      let (sets, deployments) = (ReplicaSetController(context, informers[1]), DeploymentController(context))
      let watches = informers.map { informer in Task { await informer.run() } }
      defer { for watch in watches { watch.cancel() } }
      try await run([sets.run, deployments.run]) {
        let pods = try await api.listMetadata(.pods)
        if pods.count == 1 { try await api.delete(.pods, namespace: "default", name: pods[0].name) }
        let status = try await api.get(.deployments, namespace: "default", name: "web")["status"]
        return pods.count == 2 && status["replicas"] == 1
          && status["terminatingReplicas"] == (version == .oldest ? nil : 1)
      }
    }
  }

  @Test("spares a new pod that has the name of the one it judged")
  func sameName() async throws {
    try await withContext { context, api in
      let old = try await api.create(.pods, namespace: "default", pod(["name": "db-0"]))
      try await api.delete(.pods, unchanged: old)
      let new = try await api.create(.pods, namespace: "default", pod(["name": "db-0"]))
      let status = try await statusOfRefusal {
        try await PodCreation.delete(["db-0"], among: [PodView(old)], of: old, ObjectKey(old), context, Expectations())
      }
      #expect(status?.code == 409)
      #expect(try await api.find(.pods, namespace: "default", name: "db-0") == new)
    }
  }

  @Test("waits for a pod that it made, however long, and also after a lost answer", arguments: [false, true])
  func expectations(isLost: Bool) async throws {
    try await withContext { context, api in
      let (expectations, key) = (Expectations(), ObjectKey(namespace: "default", name: "web"))
      if isLost {
        // Without its watch the API server can't find out what became of the write.
        store.holdWatches()
        store.loseAnswer(below: "/registry/pods/")
      }
      let made = try? await expectations.create(pod(["generateName": "web-"]), .pods, for: key, api)
      #expect((made == nil) == isLost)
      store.letWatchesGo()
      let cache = context.informer(.pods)
      for delay in [Duration.zero, .seconds(3_600)] {
        #expect(try await !expectations.areMet(key, in: cache, selector: "", api, now: .now + delay))
      }
      cache.replaceAll(by: try await api.list(.pods)["items"].elements)
      #expect(try await expectations.areMet(key, in: cache, selector: "", api))
    }
  }

  @Test("evicts neither for a taint that is gone nor for time that it didn't watch")
  func eviction() async throws {
    try await withContext { context, api in
      func tainted(_ key: String) -> Value {
        ["taints": [["key": Value(key), "effect": "NoExecute", "timeAdded": "2020-01-01T00:00:00Z"]]]
      }
      // Pods tolerate an unreachable node for five minutes.
      for (name, key) in [("back", "broken"), ("off", "node.kubernetes.io/unreachable"), ("tainted", "broken")] {
        context.informer(.nodes).store(
          try await api.create(.nodes, ["metadata": ["name": Value(name)], "spec": tainted(key)]))
        context.informer(.pods).store(
          try await api.create(.pods, namespace: "default", pod(["name": Value(name)], node: name)))
      }
      try await api.patch(.nodes, name: "back", .merge, ["spec": ["taints": []]])
      func evicted() async throws -> [String] { try await api.listMetadata(.pods) { $0.isBeingDeleted }.map(\.name) }
      try await run([TaintEvictionController(context).run]) { try await evicted().contains("tainted") }
      #expect(try await evicted() == ["tainted"])
    }
  }
}
