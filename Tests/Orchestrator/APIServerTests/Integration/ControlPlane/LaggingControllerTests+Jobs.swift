import KubeAPI
import Primitives
import Testing

@testable import Controllers
@testable import KubeClient

extension LaggingControllerTests {
  @Test func `starts no second Job beside an active one that the cache lacks`() async throws {
    try await withContext { context, api in
      var job: Value = ["spec": ["template": pod([:])]]
      job["spec"]["template"]["spec"]["restartPolicy"] = "Never"
      let spec: Value = ["schedule": "@daily", "concurrencyPolicy": "Forbid", "jobTemplate": job]
      var cron = try await api.create(.cronJobs, namespace: "default", ["metadata": ["name": "tick"], "spec": spec])
      job["metadata"] = ["name": "first", "ownerReferences": [OwnerReference(controller: cron).value]]
      let uid = try await api.create(.jobs, namespace: "default", job)["metadata"]["uid"]
      cron["status"] = ["active": [["name": "first", "uid": uid]], "lastScheduleTime": "2020-01-01T00:00:00Z"]
      context.informer(.cronJobs).store(try await api.update(.cronJobs, cron, subresource: "status"))
      try await CronJobController.reconcile(ObjectKey(cron), context, WorkQueue(), Expectations(), PlanMemory())
      #expect(try await api.listMetadata(.jobs).map(\.name) == ["first"])

      // Neither a failed deletion nor a refused Job stops the other steps. No request can carry this name.
      try await api.delete(.jobs, namespace: "default", name: "first", propagation: "Background")
      (job["metadata"]["name"], job["metadata"]["namespace"]) = ("a/b", "default")
      job["status"]["conditions"] = [["type": "Failed", "status": "True"]]
      context.informer(.jobs).store(job)
      cron = try await api.get(.cronJobs, namespace: "default", name: "tick")
      (cron["spec"]["jobTemplate"], cron["spec"]["failedJobsHistoryLimit"]) = ([:], 0)
      context.informer(.cronJobs).replaceAll(by: [])
      context.informer(.cronJobs).store(cron)
      try? await CronJobController.reconcile(ObjectKey(cron), context, WorkQueue(), Expectations(), PlanMemory())
      #expect(try await api.list(.cronJobs)["items"][0]["status"] == ["lastScheduleTime": "2020-01-01T00:00:00Z"])
      try await run([]) {
        let reasons = try await api.list(.events)["items"].elements.map { $0["reason"] }
        return reasons.contains("FailedDelete") && reasons.contains("FailedCreate")
      }
    }
  }

  @Test func `evicts finished and terminating pods from a tainted node`() async throws {
    try await withContext { context, api in
      let controller = TaintEvictionController(context)
      let taint: Value = ["key": "retired", "effect": "NoExecute"]
      context.informer(.nodes).store(
        try await api.create(.nodes, ["metadata": ["name": "n"], "spec": ["taints": [taint]]]))
      var done = try await api.create(.pods, namespace: "default", pod(["name": "done"], node: "n"))
      done["status"]["phase"] = "Succeeded"
      context.informer(.pods).store(try await api.update(.pods, done, subresource: "status"))
      try await api.create(.pods, namespace: "default", pod(["name": "leaving"], node: "n"))
      try await api.delete(.pods, namespace: "default", name: "leaving")
      context.informer(.pods).store(try await api.get(.pods, namespace: "default", name: "leaving"))
      try await run([controller.run]) {
        let pods = try await api.list(.pods)["items"].elements.map(PodView.init)
        return pods.count == 1 && pods[0].condition("DisruptionTarget")?["observedGeneration"].int != nil
      }
    }
  }

  @Test func `goes on beside a Job's pod that can't be written, and gives a leaving node no range`() async throws {
    try await withContext { context, api in
      let range = try #require(CIDR(pool: "10.0.0.0/16").flatMap { PodCIDRAllocator(cluster: $0, prefixLength: 24) })
      let work = [NodeLifecycleController(context).run, PodCIDRController(context, [range]).run]
      var template = pod([:], node: "lost")
      template["spec"]["restartPolicy"] = "Never"
      let job = try await api.create(
        .jobs, namespace: "default", ["metadata": ["name": "task"], "spec": ["template": template]])
      context.informer(.jobs).store(job)
      // No request can carry this name.
      var odd = JobPods.pod(of: JobView(job), index: nil, pods: [])
      (odd["metadata"]["name"], odd["metadata"]["uid"]) = ("a/b", "1")
      odd["status"] = ["phase": "Failed", "conditions": [["type": "Ready", "status": "True"]]]
      context.informer(.pods).store(odd)
      try? await JobController.reconcile(ObjectKey(job), context, WorkQueue(), Expectations(), Pace())
      var successor = try #require(try await api.list(.pods)["items"].elements.first)
      successor["status"]["conditions"] = odd["status"]["conditions"]
      context.informer(.pods).store(successor)

      var leaving = try await api.create(.nodes, ["metadata": ["name": "leaving"]])
      leaving["metadata"]["deletionTimestamp"] = "2020-01-01T00:00:00Z"
      context.informer(.nodes).store(leaving)
      let status: Value = ["conditions": [["type": "Ready", "status": "Unknown"]]]
      try await api.create(.nodes, ["metadata": ["name": "lost"], "status": status])
      try await run(work) {
        context.informer(.nodes).store(try await api.get(.nodes, name: "lost"))
        let reasons = try await api.list(.events)["items"].elements.map { $0["reason"] }
        return try await api.list(.nodes)["items"].elements.map { $0["spec"]["podCIDR"] } == [nil, "10.0.0.0/24"]
          && reasons.contains("RegisteredNode") && reasons.contains("NodeNotReady")
      }
    }
  }
}
