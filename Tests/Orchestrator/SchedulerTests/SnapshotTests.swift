import KubeAPI
import Testing

@testable import Scheduler

@Suite("The snapshot of a cluster")
struct SnapshotTests {
  private static func node(_ name: String) -> NodeView {
    NodeView(["metadata": ["name": Value(name)], "status": ["allocatable": ["cpu": "8"]]])
  }

  private static func pod(_ uid: String, cpu: Int) -> PodView {
    PodView([
      "metadata": ["name": Value(uid), "uid": Value(uid)],
      "spec": ["containers": [["resources": ["requests": ["cpu": Value("\(cpu)m")]]]]],
    ])
  }

  @Test func `a cached pod holds its pod-level resources until the node has resized it`() {
    var pod = Self.pod("a", cpu: 100).object
    (pod["spec"]["nodeName"], pod["spec"]["resources"]) = ("n", ["requests": ["cpu": "1"]])
    pod["status"]["allocatedResources"] = ["cpu": "4"]
    #expect(PodView(CachedPod.trim(pod)).heldRequests["cpu"] == Quantity(milli: 4_000))
  }

  @Test("A pod counts on its node also when the node becomes known later")
  func podBeforeNode() {
    var snapshot = ClusterSnapshot()
    snapshot.place(Self.pod("a", cpu: 500), on: "n")
    #expect(snapshot.node(named: "n") == nil)
    snapshot.set(node: Self.node("n"))
    #expect(snapshot.node(named: "n")?.requested["cpu"] == Quantity(milli: 500))
    snapshot.remove(node: "n")
    snapshot.set(node: Self.node("n"))
    #expect(snapshot.node(named: "n")?.requested["cpu"] == Quantity(milli: 500))
  }

  @Test("Pods that pod affinity terms can't tell apart are one class, for as long as there are any")
  func classes() {
    var snapshot = ClusterSnapshot()
    for (uid, node) in [("a", "n"), ("b", "n"), ("c", "m")] { snapshot.place(Self.pod(uid, cpu: 1), on: node) }
    var hermit = Self.pod("d", cpu: 1).object
    hermit["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = [
      ["topologyKey": "host", "labelSelector": [:]]
    ]
    snapshot.place(PodView(hermit), on: "n")
    func counts(_ pods: EquivalenceClass) -> [String: Int32] {
      Dictionary(uniqueKeysWithValues: pods.counts.map { (snapshot.infos[Int($0.slot)].name, $0.count) })
    }
    #expect(Set(snapshot.classes.all.map(counts)) == [["n": 2, "m": 1], ["n": 1]])
    #expect(snapshot.classes.withTerms(for: PodView(hermit)).map(counts) == [["n": 1]])
    // One that moves is counted once.
    snapshot.place(PodView(hermit), on: "m")
    #expect(snapshot.classes.withTerms(for: PodView(hermit)).map(counts) == [["m": 1]])
    for uid in ["c", "d"] { snapshot.remove(pod: uid) }
    #expect(snapshot.classes.all.map(counts) == [["n": 2]])
    #expect(snapshot.classes.withTerms(for: PodView(hermit)).isEmpty)
  }

  @Test("A large cluster is sampled, and each cycle goes on where the last one ended")
  func sampling() {
    var snapshot = ClusterSnapshot()
    for number in 1_000..<1_300 { snapshot.set(node: Self.node("n\(number)")) }
    var sampling: ScheduleResult.NodeSampling? = .init(start: 0)
    let outcomes = (0..<3).map { _ in
      ScheduleResult.decide(Self.pod("p", cpu: 1), snapshot, sampling: &sampling).outcome
    }
    // 48 % of the nodes each time; among equals the first name wins.
    #expect(outcomes == [.bind(node: "n1000"), .bind(node: "n1144"), .bind(node: "n1000")])
    #expect(sampling?.start == 132)
  }

  /// The snapshot that is kept current has trimmed pods, slots and domains that were used before, and kept topologies.
  @Test("After any changes, a cycle says what every filter says of a snapshot made anew", arguments: 1...20)
  func shortcuts(seed: UInt64) {
    var random = SplitMix(state: seed)
    var snapshot = ClusterSnapshot()
    var (nodes, pods) = ([String: Value](), [String: Value]())
    func chance(_ odds: UInt64) -> Bool { random.next() % odds == 0 }
    for _ in 0..<120 {
      let (name, uid) = ("n\(random.next() % 6)", "p\(random.next() % 25)")
      var node = Self.node(name).object
      node["metadata"]["labels"] = [
        Topology.hostKey: Value(name), "rack": Value(chance(5) ? nil : "r\(random.next() % 3)"),
      ]
      node["spec"]["unschedulable"] = Value(chance(8))
      node["status"]["allocatable"]["pods"] = "4"
      nodes[name] = chance(5) ? .none : .some(node)
      if nodes[name] == .none { snapshot.remove(node: name) } else { snapshot.set(node: NodeView(node)) }
      pods[uid] = .none
      snapshot.remove(pod: uid)
      var pod = Self.pod(uid, cpu: Int(random.next() % 5) * 1_000).object
      let term: Value = ["topologyKey": "rack", "labelSelector": ["matchLabels": ["app": "a"]], "maxSkew": 1]
      pod["metadata"]["labels"] = ["app": chance(2) ? "a" : "b"]
      if chance(3) { pod["spec"]["topologySpreadConstraints"] = [term] }
      if chance(6) {
        pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = [term]
      }
      if chance(4) { pod["spec"]["containers"][0]["ports"] = [["hostPort": 80]] }
      let fresh = ClusterSnapshot(nodes: Array(nodes.values), pods: Array(pods.values), namespaces: [])
      let result = ScheduleResult.decide(PodView(CachedPod.trim(pod)), snapshot)
      let expected = Explanation(PodView(pod), fresh)
      #expect(
        result.statuses.map(\.reasons) == expected.nodes.map { $0.filters.map(\.reasons).first { !$0.isEmpty } ?? [] })
      #expect(result.statuses.map(\.score) == expected.nodes.map(\.total))
      guard case .bind(let chosen) = result.outcome else { continue }
      pod["spec"]["nodeName"] = Value(chosen)
      pods[uid] = pod
      snapshot.place(PodView(CachedPod.trim(pod)), on: chosen)
    }
  }

  @Test("Room is kept for a pod until none can be made for it")
  func nominations() {
    var snapshot = ClusterSnapshot()
    snapshot.set(node: Self.node("n"))
    let (large, small) = (Self.pod("large", cpu: 8000), Self.pod("small", cpu: 1))
    snapshot.nominate(large, for: "n")
    #expect(ScheduleResult.decide(small, snapshot).outcome != .bind(node: "n"))
    snapshot.nominate(large, for: nil)
    #expect(ScheduleResult.decide(small, snapshot).outcome == .bind(node: "n"))
  }

  @Test("After any changes, every node's sum is that of the pods on it", arguments: 1...50)
  func sums(seed: UInt64) {
    var random = SplitMix(state: seed)
    var snapshot = ClusterSnapshot()
    var places: [String: (node: String, cpu: Int)] = [:]
    var nodes: Set<String> = []
    for _ in 0..<400 {
      let node = "n\(random.next() % 4)"
      let pod = "p\(random.next() % 20)"
      let cpu = Int(random.next() % 1000)
      switch random.next() % 8 {
      case 0:
        nodes.insert(node)
        snapshot.set(node: Self.node(node))
      case 1 where random.next() % 4 == 0:
        nodes.remove(node)
        snapshot.remove(node: node)
      case 2, 3:
        places[pod] = nil
        snapshot.remove(pod: pod)
      default:
        places[pod] = (node, cpu)
        snapshot.place(Self.pod(pod, cpu: cpu), on: node)
      }
      #expect(snapshot.nodes.map(\.name) == nodes.sorted())
      for node in nodes {
        let own = places.filter { $0.value.node == node }
        #expect(Set(snapshot.node(named: node)!.pods.keys) == Set(own.keys))
        #expect(
          snapshot.node(named: node)!.requested["cpu"]
            == Quantity(milli: Int64(own.values.reduce(0) { $0 + $1.cpu })))
      }
    }
  }
}

/// Random numbers of a seed.
struct SplitMix: RandomNumberGenerator {
  var state: UInt64
  mutating func next() -> UInt64 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var z = state
    z = (z ^ (z >> 30)) &* 0xBF58_476D_1CE4_E5B9
    z = (z ^ (z >> 27)) &* 0x94D0_49BB_1331_11EB
    return z ^ (z >> 31)
  }
}
