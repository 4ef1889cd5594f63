import HTTPServer
import KubeAPI
import Logging
import Synchronization
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient
@testable import RequestHandlers

@Suite("Objects of an aggregated API server", .timeLimit(.minutes(2)), .needs("curl"))
struct AggregatedKindTests {
  @Test("go with their owner and their namespace, which waits for that server but not for metrics")
  func deletion() async throws {
    let discovery = try Value(
      json: """
        {"kind": "APIResourceList", "groupVersion": "a.test/v1",
          "resources": [{"name": "notes", "kind": "Note", "namespaced": true, "verbs": ["list", "watch", "delete"]}]}
        """)
    let notes = Mutex(
      try Value(
        json: """
          [{"metadata": {"name": "left", "namespace": "ending", "uid": "1"}},
           {"metadata": {"name": "kept", "namespace": "default", "uid": "2"}},
           {"metadata": {"name": "owned", "namespace": "default", "uid": "3",
             "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "4"}]}}]
          """
      ).elements.map(AnyObjectView.init))
    let isUp = Mutex(false)
    let store = MemoryStore()
    try await ServerFixture.with(store) { server, api in
      let ca = try ClusterPKI(directory: server.directory.path).frontProxy().authorityPEM
      let other = try await ExtensionFixture(clientAuthority: ca) { request in
        let path = request.target.segments
        guard isUp.withLock({ $0 }), path.contains("a.test"), request.target.value(of: "watch") == nil else {
          return .none
        }
        if path.count == 3 { return discovery }
        if request.method == "DELETE" { notes.withLock { $0.removeAll { $0.name == path.last } } }
        let items = notes.withLock { $0.filter { path.count == 4 || path[4] == $0.namespace }.map(\.object) }
        return ["metadata": ["resourceVersion": "1"], "items": .array(items)]
      }
      defer { Task { await other.stop() } }
      var spec: Value = ["version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1]
      (spec["caBundle"], spec["service"]) = (Value(other.authority), try await other.makeService(api, store))
      for group in ["a.test", "custom.metrics.k8s.io"] {
        spec["group"] = Value(group)
        try await api.create(AggregatedKinds.apiServices, ["metadata": ["name": Value("v1.\(group)")], "spec": spec])
      }
      var log = Logger(label: "test")
      log.logLevel = .critical
      let context = ControllerContext(client: api, log: log)
      context.informer(.customResourceDefinitions).replaceAll(by: [])
      try await api.create(.namespaces, ["metadata": ["name": "ending"]])
      let work = [NamespaceController(context).run, { @Sendable in await context.informer(.namespaces).run() }]
      let collector = GarbageCollector(context)
      try await api.delete(.namespaces, name: "ending")
      try await LaggingControllerTests().run(work + [collector.runInformers, collector.run]) {
        guard let namespace = try await api.find(.namespaces, name: "ending") else {
          return notes.withLock { $0.map(\.name) } == ["kept"]
        }
        if NamespaceRemains.awaitsDiscovery(namespace) { isUp.withLock { $0 = true } }
        return false
      }
    }
  }
}
