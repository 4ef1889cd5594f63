import KubeAPI
import Testing

@testable import Controllers

@Suite struct StatefulSetPlanTests {
  @Test(arguments: [("Failed", ["db-2"]), ("Pending", [])])
  func `an ordered scale-down waits for an unavailable pod only if it can recover`(phase: String, deleted: [String]) {
    let set = AnyObjectView(["metadata": ["name": "db"], "spec": ["replicas": 0]])
    let pods = ["db-1", "db-2"].map { PodView(["metadata": ["name": Value($0)], "status": ["phase": Value(phase)]]) }
    #expect(StatefulSetPlan.decide(set, pods: pods, update: "db-new", now: .distantPast).delete == deleted)
  }
}
