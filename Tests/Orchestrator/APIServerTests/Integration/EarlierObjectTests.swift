import EtcdTransport
import KubeAPI
import KubeClient
import Primitives
import TestKit
import Testing

@testable import RequestHandlers

/// Earlier releases stored zeros that mean nothing, and filled in less. What they stored must not look changed.
@Suite("An object of an earlier release", .timeLimit(.minutes(1)), .needs("curl"))
struct EarlierObjectTests {
  @Test("can be labelled and scaled, and its template stays what it was")
  func labelledAndScaled() async throws {
    let store = MemoryStore()
    let server = try await ServerFixture(store: store)
    let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
    let labels: Value = ["app": "s"]
    let claim: Value = [
      "metadata": ["name": "data"],
      "spec": ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]],
    ]
    try await client.create(
      .statefulSets, namespace: "default",
      [
        "metadata": ["name": "s"],
        "spec": [
          "serviceName": "s", "selector": ["matchLabels": labels], "volumeClaimTemplates": [claim],
          "template": [
            "metadata": ["labels": labels],
            "spec": ["containers": [["name": "a", "image": "a"]]],
          ],
        ],
      ])
    let key = "/registry/statefulsets/default/s"
    let record = try #require(try await store.get(key).record)
    var old = try Value(json: record.value)
    old["spec"]["volumeClaimTemplates"] = [claim]
    old["spec"]["volumeClaimTemplates"][0]["spec"]["volumeName"] = ""
    old["spec"]["template"]["spec"]["hostNetwork"] = false
    _ = try await store.swap(
      StoreSwap(key: record.key, expected: record.modRevision, change: .put(value: old.json, lease: .none)))

    var changed = try await client.patch(
      .statefulSets, namespace: "default", name: "s", .merge, ["metadata": ["labels": labels]])
    #expect(changed["metadata"]["generation"] == 1)
    try await client.patch(
      .statefulSets, namespace: "default", name: "s", .merge, ["spec": ["replicas": 3]], subresource: "scale")
    changed = try await client.get(.statefulSets, namespace: "default", name: "s")
    #expect(changed["metadata"]["generation"] == 2 && changed["spec"]["replicas"] == 3)
    await server.stop()
  }
}
