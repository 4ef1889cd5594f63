import KubeAPI
import Testing

@testable import Controllers
@testable import KubeClient

extension LaggingControllerTests {
  private func createSet(_ api: APIClient) async throws -> Value {
    let labels: Value = ["app": "db"]
    let claim: Value = [
      "metadata": ["name": "data"],
      "spec": ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]],
    ]
    return try await api.create(
      .statefulSets, namespace: "default",
      [
        "metadata": ["name": "db"],
        "spec": [
          "podManagementPolicy": "Parallel", "selector": ["matchLabels": labels], "template": pod(["labels": labels]),
          "volumeClaimTemplates": [claim],
        ],
      ])
  }

  /// Runs the StatefulSet controller until it has written the set's status, which it does after its pods.
  private func reconcile(_ set: Value, _ context: ControllerContext, _ api: APIClient) async throws {
    context.informer(.statefulSets).replaceAll(by: [set])
    try await run([StatefulSetController(context).run]) {
      try await api.get(.statefulSets, namespace: "default", name: "db")["status"]["observedGeneration"] == 1
    }
  }

  @Test("gives no pod a claim that is about to go with an earlier owner", arguments: ["Pod", "StatefulSet", ""])
  func leavingClaim(owner: String) async throws {
    try await withContext { context, api in
      let set = try await createSet(api)
      let claim = StatefulSetPlan.claims(of: AnyObjectView(set), pod: "db-0")[0]
      context.informer(.volumeClaims).replaceAll(by: [try await api.create(.volumeClaims, namespace: "default", claim)])
      if !owner.isEmpty {
        let reference: Value = [
          "apiVersion": owner == "Pod" ? "v1" : "apps/v1", "kind": Value(owner), "name": owner == "Pod" ? "db-0" : "db",
          "uid": "earlier",
        ]
        try await api.patch(
          .volumeClaims, namespace: "default", name: "data-db-0", .merge, ["metadata": ["ownerReferences": [reference]]]
        )
      }
      try await reconcile(set, context, api)
      #expect(try await api.listMetadata(.pods).count == (owner.isEmpty ? 1 : 0))
    }
  }

  @Test func `takes a claim back from a pod that is wanted again, and restores its protection`() async throws {
    try await withContext { context, api in
      var set: Value = try await createSet(api)
      set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] = "Delete"
      var pod: Value = StatefulSetPlan.pod(of: AnyObjectView(set), 0, template: [:], revision: "")
      (pod["metadata"]["uid"], pod["metadata"]["deletionTimestamp"]) = ("pod", Value(Timestamp.now))
      var claim: Value = try await api.create(
        .volumeClaims, namespace: "default", StatefulSetPlan.claims(of: AnyObjectView(set), pod: "db-0")[0])
      context.informer(.volumeClaims).replaceAll(by: [claim])
      claim["metadata"]["ownerReferences"] = [OwnerReference(controller: pod).value]
      claim["metadata"].remove("finalizers")
      claim = try await api.update(.volumeClaims, claim)
      _ = try await context.restore(protection: VolumeClaimView.protection, of: AnyObjectView(claim), .volumeClaims)
      try await StatefulSetController.keepClaims(of: [PodView(pod)], reached: [], AnyObjectView(set), context)
      let kept: AnyObjectView = AnyObjectView(try await api.get(.volumeClaims, namespace: "default", name: "data-db-0"))
      #expect(kept.ownerReferences.isEmpty && kept.finalizers == [VolumeClaimView.protection])
      // The cache may still show a set that has orphaned this claim.
      set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Delete"
      try await api.delete(.statefulSets, namespace: "default", name: "db")
      try await StatefulSetController.keepClaims(of: [PodView(pod)], reached: ["db-0"], AnyObjectView(set), context)
      #expect(try await api.get(.volumeClaims, namespace: "default", name: "data-db-0") == kept.object)
    }
  }

  @Test(
    "replaces no pod whose revision has the template under another name",
    arguments: ["unseen", "unseen orphan", "duplicate"])
  func revisionOfAnotherName(situation: String) async throws {
    let hasDuplicate = situation == "duplicate"
    try await withContext { context, api in
      let set = try await createSet(api)
      let view = AnyObjectView(set)
      var revision = try #require(RevisionPlan.decide(view, revisions: [], used: []).create)
      revision["metadata"]["name"] = "db-first"
      if situation == "unseen orphan" { revision["metadata"].remove("ownerReferences") }
      var revisions = [try await api.create(.controllerRevisions, namespace: "default", revision)]
      if hasDuplicate {
        (revision["metadata"]["name"], revision["revision"]) = ("db-second", 2)
        revisions.append(try await api.create(.controllerRevisions, namespace: "default", revision))
      }
      context.informer(.controllerRevisions).replaceAll(by: hasDuplicate ? revisions : [])
      let running = try await api.create(
        .pods, namespace: "default",
        StatefulSetPlan.pod(of: view, 0, template: set["spec"]["template"], revision: "db-first"))
      context.informer(.pods).replaceAll(by: [running])
      try await reconcile(set, context, api)
      #expect(try await api.find(.pods, namespace: "default", name: "db-0") == running)
      #expect(
        try await api.listMetadata(.controllerRevisions).map(\.controller?.uid) == revisions.map { _ in view.uid })
    }
  }
}
