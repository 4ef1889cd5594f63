import KubeAPI
import Testing

@testable import Controllers

@Suite struct DaemonSetPlanTests {
  private let nodes = ["a", "b"].map { NodeView(["metadata": ["name": Value($0)]]) }

  private func pod(hash: Value) -> PodView {
    PodView(["metadata": ["name": "p", "labels": [RevisionPlan.hashLabel: hash]], "spec": ["nodeName": "a"]])
  }

  @Test func `a template with a node's name runs only there`() {
    let set = AnyObjectView(["spec": ["template": ["spec": ["nodeName": "b"]]]])
    #expect(DaemonSetPlan.decide(set, pods: [], nodes: nodes, hash: "new", now: .distantPast).create == ["b"])
  }

  @Test func `the status keeps its count of collisions`() {
    let set = AnyObjectView(["status": ["collisionCount": 2]])
    #expect(
      DaemonSetPlan.decide(set, pods: [], nodes: [], hash: "new", now: .distantPast).status["collisionCount"] == 2)
  }

  /// Each item is a node, named from `a` on, with its pods. The pods of `a` are `a0`, `a1` and so on. All have the
  /// set's template generation, which must not make an old pod count as updated.
  private func decide(_ row: SetCase) -> DaemonSetPlan {
    var (nodes, pods): ([NodeView], [PodView]) = ([], [])
    for (name, words) in zip(["a", "b", "c", "d"], row.items) {
      var node: Value = ["metadata": ["name": Value(name)]]
      if words.contains("tainted") { node["spec"]["taints"] = [["key": "k", "effect": "NoSchedule"]] }
      if words.contains("dead") {
        node["spec"]["taints"].append(["key": Value(NodeHealthPlan.unreachableKey), "effect": "NoExecute"])
      }
      if !words.contains("unlabelled") { node["metadata"]["labels"]["pool"] = "a" }
      if !words.contains("gone") { nodes.append(NodeView(node)) }
      for (index, word) in words.filter({ $0.hasPrefix("old") || $0.hasPrefix("new") }).enumerated() {
        var pod: Value = SetCase.pod(word, name: "\(name)\(index)")
        pod["spec"] = DaemonSetPlan.pod(of: AnyObjectView([:]), node: name, hash: "")["spec"]
        pod["metadata"]["labels"][DaemonSetPlan.generationLabel] = DaemonSetPlan.templateGeneration(
          of: AnyObjectView(row.set))
        if !word.hasSuffix("Pending") { pod["spec"]["nodeName"] = Value(name) }
        pods.append(PodView(pod))
      }
    }
    var set: Value = row.set
    set["spec"]["template"]["spec"]["nodeSelector"]["pool"] = "a"
    return DaemonSetPlan.decide(
      AnyObjectView(set), pods: pods, nodes: nodes, hash: "new",
      patience: row.options.contains("backoff") ? ["a": 4] : [:], keepsMisscheduled: row.options.contains("finished"),
      now: SetCase.now)
  }

  @Test func `creates and deletes pods by the rules`() {
    let table: String = """
      the selector decides | | unlabelled new, unlabelled, empty | +c -a0
      a deleted set does nothing | deleted | old, empty |
      only an unbound pod goes with its node | | gone new-Pending, gone new | -a0
      a bound pod outranks an unbound one | | new-Pending new | -a0
      a terminating pod is awaited | | new-ending |
      unless it has finished | | new-Failed-ending | +a
      or the set surges | surge=1 | new-ending | +a
      which OnDelete never does | OnDelete surge=1 | new-ending, old new | -b1
      the back-off is per node | backoff | new-Failed, new-Failed | -b0
      and only for failures | backoff | new-Succeeded | -a0
      a node that the update broke stops it | down=1 | tainted new-unready, old, old |
      also once its Node is deleted | down=1 | gone new-unready, old |
      a pod that can't terminate counts | down=1 | tainted old-ending, old |
      a tainted node without a pod doesn't | down=1 | tainted, old | -b0
      a misscheduled old pod goes last | down=1 | tainted old, old | -b0
      but it goes | down=1 | tainted old, new | -a0
      except after an earlier release's rollout | down=1 finished | tainted old, new |
      missing pods come before the update | down=3 | empty, old, old | +a
      unavailable old pods go beyond the limit | down=1 | old, old-unready, old-fresh | -b0 -c0
      minReadySeconds delays the update | down=1 | new-fresh, old |
      a percentage is rounded up | down=30% | old, old, old, old | -a0 -b0
      two zeros mean one | down=0 surge=0 | old, old | -a0
      a surge's percentage is rounded up | surge=30% | old, old, old, old | +a +b
      a surge on a tainted node counts | surge=1 | tainted old new-unready, old |
      so does a failed one | surge=1 backoff | old new-Failed, old |
      an unavailable pod gets a successor first | surge=1 | old new-unready, old-unready, old-fresh, old | +b +c
      a ready pod waits for an available successor | surge=2 | old-fresh new-fresh, old new | -b0
      a surge drops a misscheduled pod if it is spare | surge=1 | tainted old, new | -a0
      and keeps it otherwise | surge=1 | tainted old, new-unready |
      unless it is unavailable | surge=1 | tainted old-unready, new-unready | -a0
      """
    for row in SetCase.table(table) {
      let plan: DaemonSetPlan = decide(row)
      let steps: [String] = plan.create.map { "+" + $0 } + plan.delete.map { "-" + $0 }
      #expect(steps.joined(separator: " ") == row.outcome, "\(row.rule)")
    }
  }

  @Test func `names the unready nodes that block an update`() {
    let table: String = """
      a pod can't terminate | down=1 | dead tainted old-ending, old | a
      the new version broke its nodes | down=2 | dead tainted new-unready, dead tainted new-unready, old | a b
      the limit leaves room | down=2 | dead tainted old-ending, new-unready, old |
      a ready node only takes its time | down=1 | tainted old-ending, old |
      all other nodes are updated | down=1 | dead tainted old-ending, new |
      but this one needs a pod too | down=2 | dead old-ending, new | a
      a surge can't start its pod | surge=1 | dead old new-Pending, old | a
      there is no update | down=1 | dead new-unready, new |
      """
    for row in SetCase.table(table) {
      let plan: DaemonSetPlan = decide(row)
      #expect(plan.blockingNodes.joined(separator: " ") == row.outcome, "\(row.rule)")
      #expect((plan.warning != nil && plan.checkAgainAfter == 600) == !row.outcome.isEmpty, "\(row.rule)")
    }
  }

  @Test func `counts scheduled, updated, ready and available pods`() {
    let table: String = """
      a failed pod is scheduled | | new-Failed | 1 1 0 0
      until it is deleted | | new-Failed-ending | 0 0 0 0
      a terminating pod can be ready | | new-ending, new-fresh | 2 2 2 1
      a surge is over when the old pod is gone | surge=1 | old-ending new | 1 0 1 1
      """
    for row in SetCase.table(table) {
      let counts: [String] = ["currentNumberScheduled", "updatedNumberScheduled", "numberReady", "numberAvailable"]
        .map { String(decide(row).status[$0].integer ?? 0) }
      #expect(counts.joined(separator: " ") == row.outcome, "\(row.rule)")
    }
  }

  @Test func `a pod is pinned by one term, and tolerates an unready node without a time limit`() throws {
    let text: String = """
      {"spec": {"template": {"spec": {"hostNetwork": true, "tolerations": [
        {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5}],
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
          {"matchExpressions": [{"key": "gpu", "operator": "Exists"}]}]}}}}}}}
      """
    let set: AnyObjectView = AnyObjectView(try Value(json: Array(text.utf8)))
    let spec: Value = DaemonSetPlan.pod(of: set, node: "a", hash: "")["spec"]
    #expect(spec["tolerations"].elements.map { $0.has("tolerationSeconds") } == Array(repeating: false, count: 7))
    #expect(spec["affinity"] == DaemonSetPlan.pod(of: AnyObjectView([:]), node: "a", hash: "")["spec"]["affinity"])
    #expect(DaemonSetPlan.decide(set, pods: [], nodes: nodes, hash: "", now: .distantPast).create.isEmpty)
  }

  @Test func `a rollout counts as finished only if it was so at first sight, and until the spec changes`() {
    let finished: FinishedRollouts = FinishedRollouts()
    let looks: [(uid: Value, generation: Value, observed: Value)] = [
      ("x", 1, 1), ("x", 2, 2), ("y", 2, 1), ("y", 2, 2),
    ]
    let answers: [Bool] = looks.map { uid, generation, observed in
      finished.contains(
        AnyObjectView(["metadata": ["uid": uid, "generation": generation], "status": ["observedGeneration": observed]]))
    }
    #expect(answers == [true, false, false, false])
  }

  @Test func `a terminating pod beside an available one doesn't lift the limit of unavailable pods`() {
    let pods = ["a", "b"].flatMap { node in
      let running: Value = [
        "metadata": ["name": Value(node), "labels": [RevisionPlan.hashLabel: "old"]], "spec": ["nodeName": Value(node)],
        "status": ["phase": "Running", "conditions": [["type": "Ready", "status": "True"]]],
      ]
      var terminating = running
      terminating["metadata"] = ["name": Value("\(node)-surplus"), "deletionTimestamp": "2020-01-01T00:00:00Z"]
      return [PodView(running), PodView(terminating)]
    }
    #expect(
      DaemonSetPlan.decide(AnyObjectView([:]), pods: pods, nodes: nodes, hash: "new", now: .distantPast).delete == ["a"]
    )
  }

  @Test func `only the pods of a duplicate revision count as current`() {
    let (set, history) = (AnyObjectView(["metadata": ["name": "logs"]]), RevisionPlan(duplicates: ["logs-twin"]))
    let pods = history.relabeled(["twin", "old"].map { pod(hash: $0) }, as: "new") {
      "\(set.name)-\($0.labels[RevisionPlan.hashLabel].string ?? "")"
    }
    #expect(pods.map { $0.labels[RevisionPlan.hashLabel] } == ["new", "old"])
  }
}
