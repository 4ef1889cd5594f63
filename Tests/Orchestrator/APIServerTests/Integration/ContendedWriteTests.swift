import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("Writes that meet other writes", .timeLimit(.minutes(2)), .needs("curl"))
struct ContendedWriteTests {
  private let store: MemoryStore = MemoryStore()

  private func together(_ count: Int, _ work: @escaping @Sendable (Int) async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for number in 0..<count { group.addTask { try await work(number) } }
      try await group.waitForAll()
    }
  }

  private func service(_ name: String, _ spec: Value) -> Value {
    var service: Value = ["metadata": ["name": Value(name)], "spec": spec]
    service["spec"]["ports"] = [["port": 80]]
    return service
  }

  @Test func `no patch or deletion is refused, and none is lost`() async throws {
    try await ServerFixture.with(store) { _, api in
      try await api.create(.configMaps, namespace: "default", ["metadata": ["name": "c", "finalizers": ["a.b/c"]]])
      try await together(40) { number in
        for round in 0..<3 {
          var patch: Value = [:]
          patch["data"]["k\(number)-\(round)"] = "v"
          try await api.patch(.configMaps, namespace: "default", name: "c", .merge, patch)
          if number % 10 == 0 { try await api.delete(.configMaps, namespace: "default", name: "c") }
        }
      }
      #expect(try await api.get(.configMaps, namespace: "default", name: "c")["data"].members.count == 120)
    }
  }

  @Test func `an update creates a missing object where its kind allows that, unless it names a UID`() async throws {
    try await ServerFixture.with(store) { _, api in
      let absent: Value = ["metadata": ["name": "e", "namespace": "default"]]
      try await together(20) { _ in try await api.update(.endpoints, absent) }
      var old: Value = try await api.get(.endpoints, namespace: "default", name: "e")
      try await api.delete(.endpoints, namespace: "default", name: "e")
      #expect(try await statusOfRefusal { try await api.update(.endpoints, old) }?.code == 409)
      old["metadata"].remove("uid")
      try await api.update(.endpoints, old)
      #expect(try await api.find(.endpoints, namespace: "default", name: "e") != nil)
    }
  }

  @Test func `concurrent evictions spend a budget exactly, and mark pending pods too`() async throws {
    try await ServerFixture.with(store) { _, api in
      let spec: Value = ["nodeName": "node-1", "containers": [["name": "c", "image": "i"]]]
      let running: Value = ["status": ["phase": "Running", "conditions": [["type": "Ready", "status": "True"]]]]
      try await together(31) { number in
        try await api.create(.pods, namespace: "default", ["metadata": ["name": Value("p\(number)")], "spec": spec])
        if number == 30 { return }
        try await api.patch(.pods, namespace: "default", name: "p\(number)", .merge, running, subresource: "status")
      }
      try await api.create(
        .disruptionBudgets, namespace: "default", ["metadata": ["name": "b"], "spec": ["selector": [:]]])
      @Sendable func evict(_ number: Int) async throws {
        let name: String = "p\(number)"
        try await api.create(
          .pods, namespace: "default", ["metadata": ["name": Value(name)]], name: name, subresource: "eviction")
      }
      #expect(try await statusOfRefusal { try await evict(0) }?.details?.retryAfterSeconds == 10)
      try await api.patch(
        .disruptionBudgets, namespace: "default", name: "b", .merge,
        ["status": ["observedGeneration": 1, "disruptionsAllowed": 30]], subresource: "status")
      try await together(31, evict)
      let budget: Value = try await api.get(.disruptionBudgets, namespace: "default", name: "b")
      #expect(budget["status"]["disruptionsAllowed"] == 0 && budget["status"]["disruptedPods"].members.count == 30)
      #expect(AnyObjectView(budget).condition("DisruptionAllowed")?["reason"] == "InsufficientPods")
      let pending: Value = try await api.get(.pods, namespace: "default", name: "p30")
      #expect(AnyObjectView(pending).condition("DisruptionTarget")?["status"] == "True")
    }
  }

  @Test func `a repeated deletion that changes neither grace period nor finalizers writes nothing`() async throws {
    try await ServerFixture.with(store) { _, api in
      let spec: Value = ["nodeName": "node-1", "containers": [["name": "c", "image": "i"]]]
      try await api.create(.pods, namespace: "default", ["metadata": ["name": "a"], "spec": spec])
      try await api.create(
        .configMaps, namespace: "default", ["metadata": ["name": "a", "finalizers": ["foregroundDeletion", "a.b/c"]]])
      for type in [ResourceType.pods, .configMaps] {
        try await api.delete(type, namespace: "default", name: "a")
        let marked: Value = try await api.get(type, namespace: "default", name: "a")
        try await api.delete(type, namespace: "default", name: "a", propagation: "Foreground")
        #expect(try await api.get(type, namespace: "default", name: "a") == marked)
      }
    }
  }

  @Test func `node ports come from the lower band last, and a health check port needs no others`() async throws {
    let server: ServerFixture = try await ServerFixture(store: store, isTimeless: false) {
      $0.servicePorts = 30_000...30_039
    }
    let api: APIClient = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
    func ports(after numbers: Range<Int>) async throws -> [Int64] {
      try await together(numbers.count) {
        try await api.create(
          .services, namespace: "default", service("s\(numbers.lowerBound + $0)", ["type": "NodePort"]))
      }
      return try await api.list(.services)["items"].elements.flatMap { ServiceView($0).nodePorts }.sorted()
    }
    #expect(try await ports(after: 0..<24) == Array(30_016...30_039))
    let spec: Value = [
      "type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "externalTrafficPolicy": "Local",
    ]
    let balancer: Value = try await api.create(.services, namespace: "default", service("balancer", spec))["spec"]
    #expect(balancer["healthCheckNodePort"].integer != nil && balancer["ports"][0]["nodePort"].isEmpty)
    #expect(try await ports(after: 24..<39) == Array(30_000...30_039))
    await server.stop()
  }

  @Test func `an object that fits only without managedFields is stored without them`() async throws {
    try await ServerFixture.with(store) { _, api in
      var map: Value = ["metadata": ["name": "c"]]
      for number in 0..<4_000 { map["data"]["\(number)" + String(repeating: "k", count: 220)] = "v" }
      let created: Value = try await api.create(.configMaps, namespace: "default", map)
      #expect(created["data"].members.count == 4_000)
      #expect(try await !api.text("/api/v1/namespaces/default/configmaps/c").text.contains("managedFields"))
    }
  }

  @Test func `a streaming list waits for a cache that lags, but not for keys that are not cached`() async throws {
    try await ServerFixture.with(store) { _, api in
      let path: String =
        "/api/v1/configmaps?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&timeoutSeconds=1"
      store.holdWatches()
      defer { store.letWatchesGo() }
      try await store.set("/elsewhere", "1")
      #expect(try await api.text(path).status == 200)
      try await api.create(.configMaps, namespace: "default", ["metadata": ["name": "new"]])
      #expect(try await api.text(path).status == 504)
    }
  }
}
