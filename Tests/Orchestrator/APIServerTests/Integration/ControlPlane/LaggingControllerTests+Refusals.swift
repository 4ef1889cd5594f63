import KubeAPI
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient

/// What controllers write when a step fails, or was abandoned.
extension LaggingControllerTests {
  @Test func `reports what it can't create, delete, scale or count, and resets an abandoned eviction`() async throws {
    try await withContext(version: .newest) { context, api in
      api.followServedVersion().cancel()
      @discardableResult
      func add(_ type: ResourceType, _ name: String, _ spec: String) async throws -> Value {
        let object: Value = ["metadata": ["name": Value(name)], "spec": try Value(json: spec)]
        let created: Value = try await api.create(type, namespace: "default", object)
        context.informer(type).store(created)
        return created
      }
      let containers: String = #"{"containers": [{"name": "c", "image": "a"}]}"#
      let workload: String =
        #"{"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": \#(containers)}}"#
      // The API server refuses a ReplicaSet without containers.
      var refused: Value = try await add(.deployments, "refused", workload)
      refused["spec"]["template"]["spec"]["containers"] = []
      context.informer(.deployments).store(refused)
      try await add(.deployments, String(repeating: "x", count: 253), workload)
      let colliding = DeploymentView(try await add(.deployments, "z", workload))
      let taken = DeploymentPlan.decide(colliding, replicaSets: [], runningOldPods: false, now: .now).createdName
      // The cache shows this ReplicaSet with a surplus pod, whose name no request can carry.
      var shrunk: Value = try await add(.replicaSets, taken ?? "", workload)
      shrunk["spec"]["replicas"] = 0
      shrunk["metadata"].remove("labels")
      context.informer(.replicaSets).store(shrunk)
      var surplus: Value = ReplicaSetPlan.pod(of: ReplicaSetView(shrunk))
      surplus["metadata"]["name"] = "a/b"
      context.informer(.pods).store(surplus)
      try await add(.statefulSets, "db", workload)
      for name in ["db", "missing"] {
        let target: String = #"{"apiVersion": "apps/v1beta2", "kind": "StatefulSet", "name": "\#(name)"}"#
        try await add(.autoscalers, name, #"{"minReplicas": 2, "maxReplicas": 2, "scaleTargetRef": \#(target)}"#)
      }
      try await add(.disruptionBudgets, "all", #"{"selector": {}, "maxUnavailable": 1}"#)
      var deleted: Value = try await add(.disruptionBudgets, "deleted", #"{"selector": {}, "minAvailable": 7}"#)
      deleted["metadata"]["finalizers"] = ["example.com/hold"]
      try await api.update(.disruptionBudgets, deleted)
      context.informer(.disruptionBudgets).store(
        try await api.delete(.disruptionBudgets, namespace: "default", name: "deleted"))
      // Only the cache still has this autoscaler.
      try await add(
        .autoscalers, "stale",
        #"{"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "a/v1", "kind": "A", "name": "a"}}"#)
      try await api.delete(.autoscalers, namespace: "default", name: "stale")
      var pod: Value = try await add(.pods, "spared", containers)
      pod.setCondition("DisruptionTarget", status: "True", reason: "Evicted", message: "", now: .distantPast)
      pod = try await api.update(.pods, pod, subresource: "status")
      pod["metadata"]["ownerReferences"] = [
        OwnerReference(apiVersion: "batch/v1", kind: "Job", name: "j", uid: "j").value
      ]
      context.informer(.pods).store(pod)

      let expected: [(ResourceType, String)] = [
        (.deployments, "ReplicaSetCreateError"), (.events, "ReplicaSetCreateError"),
        (.deployments, "NewReplicaSetCreated"),
        (.autoscalers, "SucceededRescale"), (.autoscalers, "FailedGetScale"), (.pods, #""status":"False""#),
        (.deployments, #""collisionCount":1"#), (.replicaSets, "FailedDelete"), (.events, "FailedDelete"),
        (.deployments, #""terminatingReplicas":0"#), (.events, "FailedUpdateStatus"), (.events, "no matches for kind"),
        (.disruptionBudgets, #""desiredHealthy":7"#), (.events, "MultiplePodDisruptionBudgets"),
        (.disruptionBudgets, "jobs.batch does not implement the scale subresource"),
      ]
      try await run([
        ReplicaSetController(context, context.informer(.replicaSets)).run, DeploymentController(context).run,
        AutoscalerController(context).run, DisruptionController(context).run,
      ]) {
        for (type, text) in expected {
          try await waitFor(text) { try await api.list(type).jsonString.contains(text) }
        }
        return true
      }
      let set = ReplicaSetView(try await api.list(.replicaSets)["items"][0])
      // The longest name gets pods. Their batches hold one and two, and a refusal ends them.
      let valid: Value = ReplicaSetPlan.pod(of: set)
      try? await PodCreation.create(
        [valid, [:], valid, valid], of: set.object, ObjectKey(set.object), context, Expectations())
      let made: [PodView] = try await api.list(.pods, labelSelector: "a=b")["items"].elements.map(PodView.init)
      try #require(made.count == 2)

      // A full batch of failed deletions doesn't spare the next pod.
      let names: [String] = Array(repeating: "spared", count: PodCreation.Limits.concurrentWrites) + [made[0].name]
      pod["metadata"]["uid"] = "another"
      try? await PodCreation.delete(
        names, among: made + [PodView(pod)], of: set.object, ObjectKey(set.object), context, Expectations())
      #expect(try await api.listMetadata(.pods).count == 2)

      // An owner that turns out to be deleted stops its pass.
      context.informer(.pods).store(["metadata": ["name": "orphan", "namespace": "default", "labels": made[1].labels]])
      try await api.delete(.replicaSets, namespace: "default", name: set.name)
      #expect(try await PodAdoption.adopt(into: set.object, .replicaSets, selector: set.selector, context))
    }
  }
}
