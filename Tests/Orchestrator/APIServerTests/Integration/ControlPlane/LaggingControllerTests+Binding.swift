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

  @Test func `writes the conditions of a refused and a preempted pod`() async throws {
    try await withContext { context, api in
      let loop = SchedulingLoop(client: api, volumeWait: .seconds(600), log: context.log)
      var web = try await api.create(.pods, namespace: "default", pod(["name": "web", "finalizers": ["a.test/keep"]]))
      web["status"]["conditions"] = [
        ["type": "PodScheduled", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z"]
      ]
      // The API server refuses a binding to a node without a name.
      loop.nodes.store(["metadata": ["name": ""]])
      loop.pods.store(web)
      try await loop.schedule(ObjectKey(web), reports: false)
      try await loop.bind(ObjectKey(web))
      try await api.preempt(PodView(web))
      let result = PodView(try await api.get(.pods, namespace: "default", name: "web"))
      let (scheduled, target) = (
        result.condition("PodScheduled") ?? .null, result.condition("DisruptionTarget") ?? .null
      )
      let seen: [Value] = [scheduled["reason"], scheduled["lastTransitionTime"], target["observedGeneration"]]
      #expect(seen == ["SchedulerError", "2020-01-01T00:00:00Z", 1])
    }
  }

  @Test(arguments: ["node", "claim", "provisioner", "preemptor", "deletion"])
  func `frees the place of a pod whose wait for a volume is cut short`(by cause: String) async throws {
    try await withContext { context, api in
      let loop = SchedulingLoop(client: api, volumeWait: .seconds(600), log: context.log)
      let (key, node): (ObjectKey, Value) = (ObjectKey(namespace: "default", name: "web"), ["metadata": ["name": "n"]])
      let claims = try #require(loop.volumes.informers.first { $0.type == .volumeClaims })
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
      user["spec"]["containers"][0]["ports"] = [["containerPort": 80, "hostPort": 80]]
      var rival = user
      rival["metadata"]["name"] = "rival"
      rival = try await api.create(.pods, namespace: "default", rival)
      user["spec"]["volumes"] = [["name": "data", "persistentVolumeClaim": ["claimName": "data"]]]
      loop.nodes.store(node)
      loop.pods.store(try await api.create(.pods, namespace: "default", user))
      try await loop.schedule(key, reports: false)
      try await loop.bind(key)
      var claim = try await api.get(.volumeClaims, namespace: "default", name: "data")
      #expect(VolumeClaimView(claim).selectedNode == "n")
      switch cause {
      case "node": loop.nodes.remove(node)
      case "claim": claims.remove(claim)
      case "provisioner":
        claim["metadata"].remove("annotations")
        claims.store(claim)
      case "preemptor": rival["spec"]["priority"] = 1
      default:
        user = try #require(loop.pods.get(key))
        (user["metadata"]["deletionTimestamp"], user["metadata"]["resourceVersion"]) = ("2026-01-01T00:00:00Z", "9999")
        loop.pods.store(user)
      }
      try await loop.bind(key)
      loop.nodes.store(node)
      loop.pods.store(rival)
      for reports in [true, false] { try await loop.schedule(ObjectKey(rival), reports: reports) }
      try await loop.bind(ObjectKey(rival))
      #expect(PodView(try await api.get(.pods, namespace: "default", name: "rival")).nodeName == "n")
      let reasons = PodView(try await api.get(.pods, namespace: "default", name: "web")).conditions.map { $0["reason"] }
      #expect(reasons == (cause == "provisioner" ? ["SchedulerError"] : []))
    }
  }
}
