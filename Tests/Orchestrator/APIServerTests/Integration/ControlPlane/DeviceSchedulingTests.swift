import Foundation
import KubeAPI
import KubeClient
import Logging
import Scheduler
import TestKit
import Testing

/// The scheduler alone, with its own rights, and one node with one device.
@Suite("The scheduler's writes", .timeLimit(.minutes(2)), .needs("curl"))
struct DeviceSchedulingTests {
  private let usesClaim: Value = ["resourceClaims": [["name": "gpu", "resourceClaimName": "gpu"]]]

  private func rbac(_ kind: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: "rbac.authorization.k8s.io", version: "v1", kind: kind), plural: kind.lowercased() + "s",
      isNamespaced: false)
  }

  private func role(for groups: Value) -> Value {
    ["metadata": ["name": "limited"], "rules": [["apiGroups": groups, "resources": ["*"], "verbs": ["*"]]]]
  }

  /// A token for a service account that has no permissions in resource.k8s.io.
  private func limitedToken(_ api: APIClient) async throws -> String {
    try await api.create(rbac("ClusterRole"), role(for: ["", "policy", "storage.k8s.io", "coordination.k8s.io"]))
    let binding: Value = [
      "metadata": ["name": "limited"], "roleRef": ["kind": "ClusterRole", "name": "limited"],
      "subjects": [["kind": "ServiceAccount", "namespace": "default", "name": "default"]],
    ]
    try await api.create(rbac("ClusterRoleBinding"), binding)
    let answer = try await api.create(
      .serviceAccounts, namespace: "default", ["spec": [:]], name: "default", subresource: "token")
    return try #require(answer["status"]["token"].string)
  }

  private func withScheduler(isLimited: Bool = false, _ body: (APIClient) async throws -> Void) async throws {
    try await ServerFixture.with(MemoryStore(), version: .newest) { server, api in
      _ = try? await api.create(.serviceAccounts, namespace: "default", ["metadata": ["name": "default"]])
      let client =
        try await isLimited ? server.client(token: limitedToken(api)) : server.client(of: "scheduler.kubeconfig")
      client.servedVersion.current = .newest
      var log = Logger(label: "test")
      log.logLevel = .critical
      let scheduler = PodScheduler(client: client, identity: "test", log: log)
      let task = Task { await scheduler.run() }
      defer { task.cancel() }
      try await api.create(
        .nodes, ["metadata": ["name": "one"], "status": ["allocatable": ["pods": "99", "example.com/nic": "1"]]])
      let pool: Value = ["name": "one", "generation": 1, "resourceSliceCount": 1]
      let slice: Value = ["driver": "gpu.test", "nodeName": "one", "pool": pool, "devices": [["name": "a"]]]
      try await create(.resourceSlices, "one", slice, api)
      try await create(.deviceClasses, "gpu", ["extendedResourceName": "example.com/gpu"], api)
      try await create(
        .resourceClaims, "gpu", ["devices": ["requests": [["name": "r", "exactly": ["deviceClassName": "gpu"]]]]], api)
      try await body(api)
    }
  }

  private func create(_ type: ResourceType, _ name: String, _ spec: Value, _ api: APIClient) async throws {
    try await api.create(
      type, namespace: type.isNamespaced ? "default" : nil, ["metadata": ["name": Value(name)], "spec": spec])
  }

  private func createPod(_ name: String, _ fields: Value = [:], limits: Value = [:], _ api: APIClient) async throws {
    var spec = fields
    spec["containers"] = [["name": "main", "image": "none", "resources": ["limits": limits]]]
    spec["tolerations"] = [["operator": "Exists"]]
    try await create(.pods, name, spec, api)
  }

  private func wait(for pod: String, toShow text: String = #""nodeName":"one""#, _ api: APIClient) async throws {
    try await waitFor("\(text) in \(pod)") {
      try await api.get(.pods, namespace: "default", name: pod).jsonString.contains(text)
    }
  }

  @Test func `a claim on a node that is gone is allocated again, and reserved for all its pods`() async throws {
    try await withScheduler { api in
      let term: Value = ["matchFields": [["key": "metadata.name", "operator": "In", "values": ["gone"]]]]
      let status: Value = ["status": ["allocation": ["nodeSelector": ["nodeSelectorTerms": [term]]]]]
      try await api.patch(.resourceClaims, namespace: "default", name: "gpu", .merge, status, subresource: "status")
      for index in 0..<20 { try await createPod("p\(index)", usesClaim, api) }
      for index in 0..<20 { try await wait(for: "p\(index)", api) }
      let claim = ResourceClaimView(try await api.get(.resourceClaims, namespace: "default", name: "gpu"))
      #expect(claim.heldDevices.map(\.description) == ["gpu.test/one/a"])
      #expect(claim.reservedFor.count == 20)
    }
  }

  @Test func `an extended resource gets a claim that its pod owns`() async throws {
    try await withScheduler { api in
      try await createPod("first", limits: ["example.com/gpu": "1"], api)
      try await wait(for: "first", api)
      let pod = PodView(try await api.get(.pods, namespace: "default", name: "first"))
      let name = try #require(pod.extendedResourceClaimName)
      let claim = ResourceClaimView(try await api.get(.resourceClaims, namespace: "default", name: name))
      #expect(claim.controllerUID == pod.uid && claim.isReserved(for: pod) && claim.isForExtendedResources)
      try await createPod("second", usesClaim, api)
      let reason = "cannot allocate all claims (request r of gpu: matching devices are in use)"
      try await wait(for: "second", toShow: reason, api)
      try await waitFor("the event") { try await api.list(.events).jsonString.contains(reason) }
    }
  }

  @Test func `without the right to list claims, only pods with claims wait`() async throws {
    try await withScheduler(isLimited: true) { api in
      try await createPod("claim", usesClaim, api)
      try await wait(for: "claim", toShow: "cannot list the objects of resource.k8s.io/v1", api)
      try await createPod("plugin", limits: ["example.com/nic": "1"], api)
      try await wait(for: "plugin", api)
      try await api.patch(rbac("ClusterRole"), name: "limited", .merge, role(for: ["*"]))
      try await wait(for: "claim", api)
    }
  }

  @Test func `a pod that waits for its volume shows its node`() async throws {
    try await withScheduler { api in
      try await api.create(
        .storageClasses,
        ["metadata": ["name": "slow"], "provisioner": "example.com/slow", "volumeBindingMode": "WaitForFirstConsumer"])
      let spec: Value = [
        "storageClassName": "slow", "accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]],
      ]
      try await create(.volumeClaims, "data", spec, api)
      try await createPod("db", ["volumes": [["name": "data", "persistentVolumeClaim": ["claimName": "data"]]]], api)
      try await wait(for: "db", toShow: #""nominatedNodeName":"one""#, api)
    }
  }
}
