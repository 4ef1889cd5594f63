import KubeAPI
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
    }
  }

  @Test func `evicts a finished pod from a tainted node`() async throws {
    try await withContext { context, api in
      let controller = TaintEvictionController(context)
      let taint: Value = ["key": "retired", "effect": "NoExecute"]
      context.informer(.nodes).store(
        try await api.create(.nodes, ["metadata": ["name": "n"], "spec": ["taints": [taint]]]))
      var done = try await api.create(.pods, namespace: "default", pod(["name": "done"], node: "n"))
      done["status"]["phase"] = "Succeeded"
      context.informer(.pods).store(try await api.update(.pods, done, subresource: "status"))
      try await run([controller.run]) { try await api.listMetadata(.pods).isEmpty }
    }
  }
}
