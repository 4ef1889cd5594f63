import KubeAPI
import Testing

@testable import Controllers
@testable import KubeClient
@testable import Scheduler

extension LaggingControllerTests {
  @Test func `repeats a binding until the cache shows it`() async throws {
    try await withContext { context, api in
      let loop = SchedulingLoop(client: api, volumeWait: .seconds(600), log: context.log)
      let key = ObjectKey(namespace: "default", name: "web")
      loop.nodes.store(["metadata": ["name": "n"]])
      loop.pods.store(try await api.create(.pods, namespace: "default", pod(["name": "web"])))
      try await loop.schedule(key, reports: false)
      try await loop.bind(key)
      await #expect(throws: StatusError.self) { try await loop.bind(key) }
      loop.pods.store(try await api.get(.pods, namespace: "default", name: "web"))
      try await loop.bind(key)
    }
  }

  @Test func `reports no timeout when a node leaves while its volume is made`() async throws {
    try await withContext { context, api in
      let loop = SchedulingLoop(client: api, volumeWait: .seconds(600), log: context.log)
      let (key, node): (ObjectKey, Value) = (ObjectKey(namespace: "default", name: "web"), ["metadata": ["name": "n"]])
      let spec: Value = [
        "storageClassName": "slow", "accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]],
      ]
      let objects: [ResourceType: Value] = [
        .volumeClaims: try await api.create(
          .volumeClaims, namespace: "default", ["metadata": ["name": "data"], "spec": spec]),
        .storageClasses: [
          "metadata": ["name": "slow"], "provisioner": "a.test", "volumeBindingMode": "WaitForFirstConsumer",
        ],
      ]
      for informer in loop.volumes.informers { objects[informer.type].map(informer.store) }
      var user = pod(["name": "web"])
      user["spec"]["volumes"] = [["name": "data", "persistentVolumeClaim": ["claimName": "data"]]]
      loop.nodes.store(node)
      loop.pods.store(try await api.create(.pods, namespace: "default", user))
      try await loop.schedule(key, reports: false)
      loop.nodes.remove(node)
      try await loop.bind(key)
      #expect(VolumeClaimView(try await api.get(.volumeClaims, namespace: "default", name: "data")).selectedNode == "n")
      #expect(PodView(try await api.get(.pods, namespace: "default", name: "web")).conditions.isEmpty)
    }
  }
}
