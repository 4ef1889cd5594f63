import HostEnvironment
import KubeAPI
import KubeClient
import Testing

@testable import Scheduler

@Suite struct SchedulingCoreTests {
  private let now = MonotonicTime.now

  /// Decides as the loop does, and confirms a binding at once. Victims stay.
  @discardableResult
  private func schedule(_ pod: PodView, _ core: inout SchedulingCore) -> SchedulingCore.Report? {
    if case .unschedulable = core.decide(pod, reports: false, now: now),
      case .unschedulable(let report) = core.decide(pod, reports: true, now: now)
    {
      return report
    }
    var bound = pod.object
    bound["spec"]["nodeName"] = Value(core.snapshot.place(of: pod.uid))
    core.set(bound: PodView(bound), now: now)
    return nil
  }

  @Test(arguments: 1...20) func `no pod sleeps while it fits`(seed: UInt64) throws {
    var (objects, core) = (RandomObjects(random: SplitMix(state: seed)), SchedulingCore())
    var pods: [String: PodView] = [:]
    for number in 0..<4 { core.set(node: objects.node(number), now: now) }
    for _ in 0..<80 {
      let name = "p\(objects.below(24))"
      if objects.below(12) == 0 {
        core.set(node: objects.node(objects.below(4)), now: now)
      } else if var changed = core.snapshot.places[name]?.view.object, objects.below(3) == 0 {
        changed["metadata"]["labels"]["app"] = objects.pick("a", "b")
        changed["spec"]["containers"][0]["resources"]["requests"]["cpu"] = objects.pick("0", "1")
        core.set(bound: PodView(changed), now: now)
      } else {
        let pod = objects.pod(name)
        if let old = pods.updateValue(pod, forKey: name) { core.remove(old, isGone: true, now: now) }
        schedule(pod, &core)
      }
      for _ in 0..<200 { if let woken = core.woken.popLast(), let pod = pods[woken.key.name] { schedule(pod, &core) } }
      try #require(core.woken.isEmpty)
      for pod in pods.values where core.snapshot.place(of: pod.uid) == nil {
        #expect(ScheduleResult.decide(pod, core.snapshot).statuses.allSatisfy { !$0.reasons.isEmpty }, "\(pod.object)")
      }
    }
  }

  @Test(arguments: [30, 300]) func `waiting pods share one search, and sleep through changes that can't help`(
    count: Int
  ) {
    var core = SchedulingCore()
    let node = NodeView(["metadata": ["name": "n"], "status": ["allocatable": ["cpu": "4"]]])
    let (small, large) = (RandomObjects.pod("small", cpu: "10m"), RandomObjects.pod("large", cpu: "3"))
    let waiting = (0..<count).map { RandomObjects.pod("w\($0)", cpu: "3") }
    core.set(node: node, now: now)
    for pod in [small, large] + waiting { schedule(pod, &core) }
    #expect(core.searches == 3)

    core.remove(small, isGone: true, now: now)
    core.set(node: node, now: now)
    core.storageChanged(claim: nil, now: now)
    core.devicesChanged(now: now)
    #expect(core.woken.isEmpty)

    core.remove(large, isGone: true, now: now)
    #expect(core.woken.count == count)
    let reports = waiting.compactMap { schedule($0, &core) }
    #expect(core.searches == 5)
    #expect(reports.map(\.needsEvent) == Array(repeating: false, count: count - 1))

    // The room that a victim frees is reserved for the preemptor.
    core.woken = []
    var urgent = RandomObjects.pod("urgent", cpu: "3").object
    urgent["spec"]["priority"] = 1
    let report = schedule(PodView(urgent), &core)
    #expect(report?.preemption?.victims.map(\.name) == ["w0"] && report?.nominee == "n" && report?.needsEvent == true)
    core.remove(waiting[0], isGone: true, now: now)
    #expect(core.woken.map(\.key.name) == ["urgent"])
  }

  private func pod(_ name: String, cpu: Value = "1", priority: Value = 0) -> PodView {
    var pod = RandomObjects.pod(name, cpu: cpu).object
    pod["spec"]["priority"] = priority
    return PodView(pod)
  }

  /// Each node is filled by one pod, which has the node's name.
  private func fullCore(_ names: String...) -> SchedulingCore {
    var core = SchedulingCore()
    for name in names {
      core.set(node: NodeView(["metadata": ["name": Value(name)], "status": ["allocatable": ["cpu": "1"]]]), now: now)
      schedule(pod(name), &core)
    }
    return core
  }

  @Test func `free room goes by priority and then by age, whatever the names and pauses`() {
    var core = fullCore("n")
    schedule(pod("humble", priority: -1), &core)
    for name in ["old", "new", "old", "old"] { schedule(pod(name), &core) }
    core.remove(pod("n"), isGone: true, now: now)
    #expect(core.woken.map(\.key.name) == ["old", "new", "humble"])
    #expect(core.woken.allSatisfy { $0.delay == .zero })
  }

  @Test func `a preemptor waits for a victim that the cache still shows, until a more urgent pod takes over`() {
    var core = fullCore("n")
    let (high, top) = (pod("high", priority: 1), pod("top", priority: 2))
    #expect(schedule(high, &core)?.preemption?.victims.count == 1)
    core.noteEviction(of: pod("n"))
    let waiting = schedule(high, &core)
    #expect(waiting?.nominee == "n" && waiting?.message.hasSuffix("terminating pod on the nominated node.") == true)
    #expect(schedule(top, &core)?.preemption == Preemption(node: "n", victims: []))
    #expect(core.woken.first?.key.name == "high")
    #expect(schedule(high, &core)?.nominee == nil)
  }

  @Test(arguments: [KubernetesVersion.v136, .v137])
  func `from 1.37, a preemptor's message names its node`(version: KubernetesVersion) {
    var core = fullCore("n")
    let decision = core.decide(pod("high", priority: 1), version: version, reports: true, now: now)
    var message: String = ""
    if case .unschedulable(let report?) = decision { message = report.message }
    let placement: String = ". preemption: found a potential placement for pod on node n, preempting 1 victims"
    #expect(message.hasPrefix("0/1 nodes") && message.hasSuffix(placement) == (version == .v137))
  }

  @Test func `an adopted nomination holds until its node is no use, and a terminating pod isn't preempted again`() {
    var core = fullCore("a", "b")
    var (victim, high) = (pod("b").object, pod("high", priority: 1).object)
    (victim["spec"]["nodeName"], victim["metadata"]["deletionTimestamp"]) = ("b", "2026-01-01T00:00:00Z")
    victim["status"]["conditions"] = [.disruptionTarget(reason: "PreemptionByScheduler", message: "")]
    core.set(bound: PodView(victim), now: now)
    high["status"]["nominatedNodeName"] = "b"
    core.adoptNomination(of: PodView(high), now: now)
    #expect(schedule(PodView(high), &core)?.nominee == "b")

    core.set(node: NodeView(["metadata": ["name": "b"], "status": ["allocatable": ["cpu": "500m"]]]), now: now)
    #expect(schedule(PodView(high), &core)?.nominee == "a")
    #expect(schedule(pod("small", cpu: "500m", priority: 1), &core)?.preemption == Preemption(node: "b", victims: []))
  }

  @Test func `a claim's change wakes its pod alone`() {
    var core = SchedulingCore()
    for name in ["a", "b"] {
      var pod = RandomObjects.pod(name, cpu: "1").object
      pod["spec"]["volumes"] = [["persistentVolumeClaim": ["claimName": Value(name)]]]
      schedule(PodView(pod), &core)
    }
    core.storageChanged(claim: "/b", now: now)
    core.storageChanged(claim: nil, now: now)
    #expect(core.woken.map(\.key.name) == ["b", "a"])
  }
}
