import KubeAPI
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient

/// Which changes make a controller act, and which Events it records.
extension LaggingControllerTests {
  private var workload: Value {
    let labels: Value = ["app": "web"]
    return [
      "metadata": ["name": "web"], "spec": ["selector": ["matchLabels": labels], "template": pod(["labels": labels])],
    ]
  }

  /// Creates an object, and puts it into the cache.
  @discardableResult
  private func add(_ type: ResourceType, _ object: Value, _ context: ControllerContext) async throws -> Value {
    let created = try await context.client.create(type, namespace: type.isNamespaced ? "default" : nil, object)
    context.informer(type).store(created)
    return created
  }

  /// The messages of all Events so far. Events are written in order, so this records one more as an end marker.
  private func messages(_ context: ControllerContext) async throws -> [String] {
    context.events.record(
      ["kind": "Pod", "metadata": ["name": "z", "namespace": "default"]], .normal, reason: "End", message: "end")
    var found: [String] = []
    try await waitFor("the events") {
      found = try await context.client.list(.events, namespace: "default")["items"].elements.compactMap {
        $0["message"].string
      }
      return found.contains("end")
    }
    return found.filter { $0 != "end" }
  }

  @Test func `a flood of events about one kind displaces none about another`() async throws {
    try await withContext { context, _ in
      for (kind, count) in [("Node", 5_000), ("PersistentVolume", 1)] {
        let object: Value = ["kind": Value(kind), "metadata": ["name": "a", "uid": Value(kind)]]
        for _ in 0..<count { context.events.record(object, .normal("Seen", kind)) }
      }
      let written: [String] = try await messages(context)
      #expect(written == ["Node", "PersistentVolume"])
    }
  }

  @Test func `makes an ephemeral claim once, none for a deleted pod, and reports a foreign one`() async throws {
    try await withContext { context, api in
      for name in ["live", "deleted"] {
        var user = pod(["name": Value(name)], node: "n")
        let spec: Value = ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]]
        user["spec"]["volumes"] = [["name": "data", "ephemeral": ["volumeClaimTemplate": ["spec": spec]]]]
        try await add(.pods, user, context)
      }
      context.informer(.pods).store(try await api.delete(.pods, namespace: "default", name: "deleted"))
      for name in ["live", "live", "deleted"] {
        try await EphemeralVolumeController.reconcile(
          ObjectKey(namespace: "default", name: name), context, context.events)
        context.informer(.volumeClaims).replaceAll(by: try await api.list(.volumeClaims)["items"].elements)
      }
      #expect(try await api.listMetadata(.volumeClaims).map(\.name) == ["live-data"])
      context.informer(.volumeClaims).replaceAll(by: [["metadata": ["name": "live-data", "namespace": "default"]]])
      try await EphemeralVolumeController.reconcile(
        ObjectKey(namespace: "default", name: "live"), context, context.events)
      #expect(try await messages(context).map { $0.hasSuffix("(pod is not owner)") } == [true])
    }
  }

  @Test func `corrects claims' phases, reports a reserved misfit, and frees an unused volume`() async throws {
    try await withContext { context, api in
      var claim: Value = ["metadata": ["name": "free"], "spec": ["accessModes": ["ReadWriteOnce"]]]
      var volume: Value = claim
      claim["spec"]["resources"]["requests"]["storage"] = "2Gi"
      var mislabelled: Value = try await add(.volumeClaims, claim, context)
      mislabelled["status"]["phase"] = "Bound"
      context.informer(.volumeClaims).store(try await api.update(.volumeClaims, mislabelled, subresource: "status"))
      claim["metadata"] = ["name": "held", "annotations": [VolumeClaimView.bindCompletedKey: "yes"]]
      try await add(.volumeClaims, claim, context)
      var user: Value = pod(["name": "user"], node: "n")
      user["spec"]["volumes"] = [["name": "v", "persistentVolumeClaim": ["claimName": "held"]]]
      try await add(.pods, user, context)
      context.informer(.volumeClaims).store(try await api.delete(.volumeClaims, namespace: "default", name: "held"))
      (volume["spec"]["capacity"]["storage"], volume["spec"]["hostPath"]["path"]) = ("1Gi", "/data")
      try await add(.volumes, volume, context)
      var unused: Value = try await api.delete(.volumes, name: "free")
      unused["status"]["phase"] = "Available"
      context.informer(.volumes).store(unused)
      (volume["metadata"]["name"], volume["spec"]["claimRef"]) = ("small", ["namespace": "default", "name": "free"])
      try await add(.volumes, volume, context)
      try await run([VolumeController(context).run]) {
        let lists: [Value] = try await [api.list(.volumeClaims), api.list(.volumes)]
        return lists.flatMap { $0["items"].elements }.map { $0["status"]["phase"] } == ["Pending", "Lost", "Available"]
      }
      #expect(try await messages(context).contains { $0.hasSuffix("requested PV is too small") })
    }
  }

  @Test func `recreates a pending pod's claim, and reports a pod that lacks one`() async throws {
    try await withContext { context, api in
      var set: Value = try await add(.statefulSets, workload, context)
      var adopted: Value = StatefulSetPlan.pod(of: AnyObjectView(set), 0, template: [:], revision: "")
      adopted["status"]["phase"] = "Pending"
      let spec: Value = ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]]
      set["spec"]["volumeClaimTemplates"] = [["metadata": ["name": "data"], "spec": spec]]
      try await StatefulSetController.keepClaims(
        of: [PodView(adopted)], reached: ["web-0"], AnyObjectView(set), context)
      let expected: [String] = [
        "Create Claim data-web-0 Pod web-0 in StatefulSet web success",
        "Pod web-0 lacks the claim data-web-0, and gets it when the pod is replaced",
      ]
      #expect(try await messages(context).sorted() == expected)
    }
  }

  @Test func `makes no revision for a set that was deleted and has orphaned its own`() async throws {
    try await withContext { context, api in
      let set: AnyObjectView = AnyObjectView(try await add(.daemonSets, workload, context))
      var orphan: Value = try #require(RevisionPlan.decide(set, revisions: [], used: []).create)
      orphan["metadata"].remove("ownerReferences")
      try await add(.controllerRevisions, orphan, context)
      try await api.delete(.daemonSets, namespace: "default", name: "web")
      await #expect(throws: StatusError.self) { try await RevisionPlan.make(for: set, .daemonSets, used: [], context) }
    }
  }

  @Test func `records no Event for an empty Deployment, a sound daemon, or a tolerated taint`() async throws {
    try await withContext { context, api in
      var empty = workload
      empty["spec"]["replicas"] = 0
      try await add(.deployments, empty, context)
      var daemons = workload
      daemons["spec"]["updateStrategy"]["type"] = "OnDelete"
      daemons["spec"]["template"]["spec"]["tolerations"] = [["operator": "Exists"]]
      let set = try await add(.daemonSets, daemons, context)
      try await add(
        .nodes, ["metadata": ["name": "n"], "spec": ["taints": [["key": "k", "effect": "NoExecute"]]]], context)
      var daemon = DaemonSetPlan.pod(of: AnyObjectView(set), node: "n", hash: "old")
      daemon["spec"]["nodeName"] = "n"
      try await add(.pods, daemon, context)
      try await run([
        TaintEvictionController(context).run, DeploymentController(context).run, DaemonSetController(context).run,
      ]) {
        let lists = try await [api.list(.deployments), api.list(.daemonSets)]
        return lists.allSatisfy { $0["items"][0]["status"]["observedGeneration"] == 1 }
      }
      #expect(try await messages(context) == [])
    }
  }

  @Test func `counts a budget again when its workload grows, though no pod comes`() async throws {
    try await withContext { context, api in
      let set = try await add(.replicaSets, workload, context)
      try await add(.pods, ReplicaSetPlan.pod(of: ReplicaSetView(set)), context)
      try await add(
        .disruptionBudgets, ["metadata": ["name": "web"], "spec": ["selector": [:], "maxUnavailable": 1]], context)
      let controller = Task(operation: DisruptionController(context).run)
      defer { controller.cancel() }
      for count: Value in [1, 2, 3] {
        context.informer(.replicaSets).store(
          try await api.patch(.replicaSets, namespace: "default", name: "web", .merge, ["spec": ["replicas": count]]))
        try await waitFor("the budget's status") {
          let budget = try await api.get(.disruptionBudgets, namespace: "default", name: "web")
          context.informer(.disruptionBudgets).store(budget)
          return budget["status"]["expectedPods"] == count
        }
      }
    }
  }

  @Test func `counts a quota again for the claim of an extended resource`() async throws {
    try await withContext(version: .newest) { context, api in
      api.servedVersion.current = .newest
      try await add(
        .resourceQuotas, ["metadata": ["name": "q"], "spec": ["hard": ["requests.a.test/gpu": "1"]]], context)
      let (controller, claims) = (ResourceQuotaController(context), context.informer(.resourceClaims))
      controller.queue.done(try #require(await controller.queue.next()))
      controller.follow(claims: claims, classes: context.informer(.deviceClasses), context)
      claims.store([
        "metadata": [
          "name": "c", "namespace": "default", "annotations": [ResourceClaimView.extendedResourceKey: "true"],
        ]
      ])
      try await waitFor("the quota's turn") { controller.queue.counts.waiting == 1 }
    }
  }

  @Test func `leaves a disabled add-on alone`() async throws {
    try await withContext { context, _ in
      let controllers = [[], [.storageClass]].map { AddOnController(context, $0) }
      context.informer(.volumeClaims).store(["metadata": ["name": "c"], "spec": ["storageClassName": "local-path"]])
      #expect(controllers.map(\.queue.counts.waiting) == [0, 1])
    }
  }

  @Test func `keeps a Job's surplus pod that has succeeded meanwhile`() async throws {
    try await withContext { context, api in
      var template = pod([:])
      template["spec"]["restartPolicy"] = "Never"
      let job = try await add(
        .jobs, ["metadata": ["name": "task"], "spec": ["parallelism": 0, "completions": 1, "template": template]],
        context)
      let surplus = PodView(try await add(.pods, JobPods.pod(of: JobView(job), index: nil, pods: []), context))
      try await api.patchStatus(of: surplus, ["phase": "Succeeded"])
      try await JobController.reconcile(ObjectKey(job), context, WorkQueue(), Expectations(), Pace())
      #expect(try await api.listMetadata(.pods) { !$0.isBeingDeleted }.map(\.finalizers) == [[JobPlan.finalizer]])
    }
  }
}
