import KubeAPI
import Testing

@testable import Controllers

@Suite struct StatefulSetPlanTests {
  /// Each item is a pod, from `s-0` on, or `none`.
  private func decide(_ row: SetCase) -> StatefulSetPlan {
    var set: Value = row.set
    set["spec"]["replicas"] = row["replicas"].isNull ? Value(row.items.count) : row["replicas"]
    set["spec"]["ordinals"]["start"] = row["start"]
    if row.options.contains("Parallel") { set["spec"]["podManagementPolicy"] = "Parallel" }
    set["status"] = ["currentRevision": "s-old", "currentReplicas": row["current"]]
    let pods: [PodView] = row.items.enumerated().filter { $1 != ["none"] }
      .map { PodView(SetCase.pod($1[0], name: "s-\($0)")) }
    return StatefulSetPlan.decide(
      AnyObjectView(set), pods: pods, update: "s-new", hasCurrentRevision: !row.options.contains("forgotten"),
      version: row.options.contains("1.37") ? .v137 : .oldest, now: SetCase.now)
  }

  private func check(_ table: String, _ words: (StatefulSetPlan) -> [String]) {
    for row in SetCase.table(table) { #expect(words(decide(row)).joined(separator: " ") == row.outcome, "\(row.rule)") }
  }

  @Test func `creates and deletes pods by the rules`() {
    let table: String = """
      without a partition, a stuck update spares the first pod | current=1 | none, old, new-unready | 0=old
      and the update's own pod is new | current=2 | old, old, none | 2=new
      a partition alone decides | partition=0 current=1 | none, old, new-unready | 0=new
      it counts from the first ordinal | Parallel start=1 replicas=2 partition=1 | none | 1=old 2=new
      OnDelete creates new pods | OnDelete current=2 | none, old | 0=new
      and deletes none | OnDelete | old |
      a deleted set does nothing | deleted | none, old-Failed |
      a pod waits for minReadySeconds of the one before | | new-fresh, none |
      and for a terminating one | | new-ending, none |
      finished pods are replaced | Parallel | new-Succeeded, new-Failed | s-0 s-1
      an ordered update waits for every pod | | old-unready, old |
      a parallel one for the higher pods | Parallel | old, new-fresh |
      and not for the lower ones | Parallel | old-unready, old | s-1
      an ordered scale-down waits for the wanted pods | replicas=1 | new-unready, new |
      and for each termination | replicas=0 | new, new-ending |
      and comes before the update | replicas=1 | old, old | s-1
      a parallel one waits for creations | Parallel replicas=1 | none, new | 0=new
      pods below the first ordinal go | start=1 replicas=1 | new, new | s-0
      """
    check(table) { plan in plan.create.map { "\($0.ordinal)=\($0.isNew ? "new" : "old")" } + plan.delete }
  }

  @Test func `since 1.37 an update keeps to its limit, and replaces unavailable pods first`() {
    let table: String = """
      a lower pod uses up the limit | 1.37 Parallel | new-unready, old |
      unless it can be replaced | 1.37 Parallel | old-unready, old | s-0
      all of those go at once | 1.37 Parallel | old-unready, old, old-Pending | s-2 s-0
      the rest of the limit is for the highest | 1.37 Parallel down=2 | old-unready, old, old | s-0 s-2
      a terminating pod counts | 1.37 Parallel down=2 | old-ending, old, old | s-2
      and so does one below the partition | 1.37 Parallel partition=1 | old-unready, old |
      a percentage is rounded down | 1.37 down=70% | old, old, old, old | s-3 s-2
      an ordered update waits for every pod | 1.37 down=2 | old-unready, old, old |
      no pod is created only to be replaced | 1.37 Parallel current=1 | none, old, new-unready | 0=new
      """
    check(table) { plan in plan.create.map { "\($0.ordinal)=\($0.isNew ? "new" : "old")" } + plan.delete }
  }

  @Test func `since 1.37 an update by deletions completes`() {
    let table: String = """
      before | OnDelete | new, new | s-old
      with all pods | 1.37 OnDelete | new, new | s-new
      with some | 1.37 OnDelete | old, new | s-old
      """
    check(table) { [$0.status["currentRevision"].string ?? ""] }
  }

  @Test func `counts all, available, current and updated pods`() {
    let table: String = """
      a finished pod counts | | old-Failed | 1 0 1 0 s-old
      a terminating pod has no revision | | old-ending | 1 1 0 0 s-old
      nor has one that the update deletes | | old, old | 2 2 1 0 s-old
      readiness completes an update | | new-fresh | 1 0 1 1 s-new
      but not beside a surplus pod | replicas=1 | new, old-Failed-ending | 2 1 0 1 s-old
      nor with OnDelete | OnDelete | new | 1 1 0 1 s-old
      a deleted revision is not current | OnDelete forgotten | old | 1 1 0 0 s-new
      """
    check(table) { plan in
      ["replicas", "availableReplicas", "currentReplicas", "updatedReplicas"].map { "\(plan.status[$0].integer ?? 0)" }
        + [plan.status["currentRevision"].string ?? ""]
    }
    check("a pod that can't be deleted | | old, old | 2") { [$0.statusAfterRefusal["currentReplicas"].jsonString] }
  }

  @Test func `reaches the surplus pods only when the scale-down may begin`() {
    let table: String = """
      ordered | replicas=2 | new, new-unready, new | s-0
      parallel | Parallel replicas=1 | new-unready, new | s-0 s-1
      """
    check(table) { $0.reached.sorted() }
  }

  @Test func `works in growing batches`() {
    check("sizes | Parallel replicas=9 | none, new, new-Failed | 1 1 4 2") { plan in
      plan.batches(in: AnyObjectView(["metadata": ["name": "s"]])).map { "\($0.delete.count + $0.create.count)" }
    }
  }

  @Test func `a pod has its claims and labels, and gets lost labels back`() {
    var set: Value = ["metadata": ["name": "s"]]
    set["spec"]["volumeClaimTemplates"] = [["metadata": ["name": "data"]]]
    let template: Value = ["spec": ["volumes": [["name": "own"], ["name": "data"]]]]
    var pod: Value = StatefulSetPlan.pod(of: AnyObjectView(set), 3, template: template, revision: "")
    #expect(pod["spec"]["volumes"].elements.map { $0["persistentVolumeClaim"]["claimName"] } == ["data-s-3", .null])
    #expect(StatefulSetPlan.missingLabels(of: PodView(pod), in: "s") == .none)
    pod["metadata"].remove("labels")
    #expect(StatefulSetPlan.missingLabels(of: PodView(pod), in: "s")?.members.map(\.value) == ["s-3", "3"])
  }

  @Test(arguments: [("Failed", ["db-2"]), ("Pending", [])])
  func `an ordered scale-down waits for an unavailable pod only if it can recover`(phase: String, deleted: [String]) {
    let set = AnyObjectView(["metadata": ["name": "db"], "spec": ["replicas": 0]])
    let pods = ["db-1", "db-2"].map { PodView(["metadata": ["name": Value($0)], "status": ["phase": Value(phase)]]) }
    #expect(StatefulSetPlan.decide(set, pods: pods, update: "db-new", now: .distantPast).delete == deleted)
  }
}
