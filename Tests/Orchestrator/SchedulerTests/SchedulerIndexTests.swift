import KubeAPI
import Testing

@testable import Scheduler

/// Compares each of the scheduler's shortcuts with the plain scan.
@Suite struct SchedulerIndexTests {
  private func eachState(_ seed: UInt64, check: (PodView, ClusterSnapshot) -> Void) {
    var (objects, snapshot) = (RandomObjects(random: SplitMix(state: seed)), ClusterSnapshot())
    for _ in 0..<80 {
      snapshot.set(node: objects.node(objects.below(4)))
      snapshot.place(objects.pod("p\(objects.below(12))"), on: "n\(objects.below(4))")
      if objects.below(3) == 0 { snapshot.remove(pod: "p\(objects.below(12))") }
      snapshot.nominate(objects.pod("nominee"), for: "n\(objects.below(8))")
      check(objects.pod("new"), snapshot)
    }
  }

  private func reasons(against slot: NodeSlot, _ pod: PodView, _ snapshot: ClusterSnapshot) -> [String]? {
    let cycle = CycleState(pod, snapshot)
    return FilterPlugin.allCases.map { $0.reasons(against: slot, in: cycle) }.first { !$0.isEmpty }
  }

  @Test(arguments: 1...5) func `classes count what selectors and terms match`(seed: UInt64) {
    eachState(seed) { pod, snapshot in
      func count(_ classes: [EquivalenceClass]) -> Int { classes.flatMap(\.counts).reduce(0) { $0 + Int($1.count) } }
      func selects(_ terms: [PodAffinityTerm]) -> Bool {
        terms.contains { $0.matches(pod.labels, in: pod.namespace, [:]) }
      }
      let placed = snapshot.places.values.map(\.view)
      for term in PodAffinityTerm.all(of: pod) {
        let expected = placed.count { term.matches($0.labels, in: $0.namespace, [:]) }
        #expect(count(snapshot.classes.matching([term.labels], in: term.onlyNamespace)) == expected)
      }
      #expect(count(snapshot.classes.withTerms(for: pod)) == placed.count { selects(PodAffinityTerm.all(of: $0)) })
      #expect(count(snapshot.classes.owned(by: "set")) == placed.count)
    }
  }

  @Test(arguments: 1...5) func `a narrowed search decides as the full one`(seed: UInt64) {
    eachState(seed) { pod, snapshot in
      var sampling: ScheduleResult.NodeSampling? = .init(start: 1)
      let (narrowed, full) = (
        ScheduleResult.decide(pod, snapshot, sampling: &sampling), ScheduleResult.decide(pod, snapshot)
      )
      #expect(narrowed.outcome == full.outcome)
      let (named, unnamed) = (PodInfo(pod).namedNodes, ["node(s) didn't satisfy plugin(s) [NodeAffinity]"])
      let expected = snapshot.order.map { slot in
        reasons(against: slot, pod, snapshot).map { named?.contains(snapshot.infos[slot].name) == false ? unnamed : $0 }
      }
      #expect(full.statuses.map(\.reasons) == expected.map { $0 ?? [] })
    }
  }

  @Test(arguments: 1...10) func `victims are those that a new cycle for each trial finds`(seed: UInt64) {
    eachState(seed) { pod, snapshot in
      var search = VictimSearch(for: pod, snapshot)
      for slot in snapshot.order {
        let lower = snapshot.infos[slot].placed.filter { $0.priority < pod.priority }
        var (trial, expected) = (snapshot, [String]())
        for other in lower { trial.remove(pod: other.uid) }
        let helps = reasons(against: slot, pod, trial) == nil
        for other in lower.sorted(by: { ($1.priority, $0.uid) < ($0.priority, $1.uid) }) where helps {
          trial.place(other.view, on: other.node)
          if reasons(against: slot, pod, trial) == nil { continue }
          trial.remove(pod: other.uid)
          expected.append(other.uid)
        }
        let found = search.victims(on: slot, among: lower, DisruptionBudgets())?.pods.map(\.uid) ?? []
        #expect(found == expected)
      }
    }
  }

  @Test(arguments: 1...5) func `a node finds the smallest free volume that it can reach`(seed: UInt64) {
    var (objects, free) = (RandomObjects(random: SplitMix(state: seed)), FreeVolumes())
    var volumes: [String: VolumeView] = [:]
    for _ in 0..<200 {
      var spec: Value = [
        "capacity": ["storage": objects.pick("1Gi", "2Gi")], "storageClassName": objects.pick("a", "b"),
      ]
      if objects.below(5) > 0 { spec["nodeAffinity"]["required"] = objects.nodeSelector() }
      spec["claimRef"] = objects.pick(nil, nil, ["name": "taken"])
      let (volume, isDeleted) = (
        VolumeView(["metadata": ["name": "v\(objects.below(15))"], "spec": spec]), objects.below(5) == 0
      )
      free.update(volume, isDeleted: isDeleted)
      volumes[volume.name] = isDeleted ? nil : volume
      let node = objects.node(objects.below(4))
      let expected = volumes.values.filter { $0.className == "a" && $0.claim.isNull && $0.isReachable(from: node) }
        .min { ($0.capacity, $0.name) < ($1.capacity, $1.name) }
      #expect(free.smallest(of: "a", at: node) { _ in true }?.name == expected?.name)
    }
  }
}
