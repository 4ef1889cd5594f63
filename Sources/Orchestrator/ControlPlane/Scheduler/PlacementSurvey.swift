import KubeAPI

/// Explains one pod's placement from a stream of objects, without keeping the cluster's pods.
///
/// Nearly all pods matter only as a part of their node's sums and of an equivalence class. A pod is kept only if it
/// holds one of the ports, disks or claims, counts against a volume limit, or is nominated. Preemption needs whole pods,
/// so where no node fits, `victimNodes` names the nodes whose pods must be added a second time.
public struct PlacementSurvey: Sendable {
  public enum Limits {
    /// The maximum number of pods that preemption may choose from. The scheduler itself compares a tenth of the nodes.
    public static let victims: Int = 5_000
  }

  /// The pod to explain, with its `nodeName` cleared.
  private let pod: PodView
  private let hostPorts: [(protocol: String, address: String, port: Int64)]
  private let hasTerms: Bool
  private let disks: [InlineDisk]
  private let images: [String]
  private let volumeLimits: NodeVolumeLimits
  private var snapshot: ClusterSnapshot
  /// The pod's claims for which no other user was seen yet.
  private var unsharedClaims: Set<String>
  /// By node, the pods of lower priority.
  private var lower: [String: (count: Int, requests: ResourceAmounts)] = [:]

  /// - Parameter namespaces: the labels of each namespace, by name.
  public init(
    anew pod: PodView, namespaces: [String: Value], storage: PodStorage, devices: DynamicResources? = nil,
    spreadGroup: SpreadGroup? = nil, version: KubernetesVersion = .newest
  ) {
    var unbound = pod.object
    unbound["spec"]["nodeName"] = .null
    self.pod = PodView(unbound)
    hostPorts = pod.hostPorts
    hasTerms = Self.hasPodAffinity(pod) || !unbound["spec"]["topologySpreadConstraints"].isEmpty
    (disks, images) = (InlineDisk.all(of: pod), ImageLocality.names(of: pod))
    volumeLimits = NodeVolumeLimits(pod, storage.catalog)
    unsharedClaims = Set(pod.claims.map(\.claim))
    snapshot = ClusterSnapshot(nodes: [], pods: [], namespaces: [], storage: storage)
    snapshot.namespaceLabels = namespaces
    (snapshot.devices, snapshot.spreadGroup, snapshot.version) = (devices, spreadGroup ?? SpreadGroup(pod), version)
  }

  public mutating func add(node: Value) {
    var status: Value = [:]
    for field in ["allocatable", "capacity", "declaredFeatures"] { status[field] = node["status"][field] }
    status["images"] = .array(
      node["status"]["images"].elements.filter { $0["names"].strings.contains(where: images.contains) })
    let metadata: Value = ["name": node["metadata"]["name"], "labels": node["metadata"]["labels"]]
    snapshot.set(node: NodeView(["metadata": metadata, "spec": node["spec"], "status": status]))
  }

  public mutating func add(pod object: Value) {
    let other = PodView(object)
    guard !other.isFinished, other.uid != pod.uid else { return }
    let node = other.nodeName
    guard !node.isEmpty else {
      let nominee = object["status"]["nominatedNodeName"].string ?? ""
      if !nominee.isEmpty { snapshot.nominate(PodView(CachedPod.trim(object)), for: nominee) }
      return
    }
    if other.priority < pod.priority {
      lower[node, default: (0, ResourceAmounts())].count += 1
      lower[node]?.requests.add(other.heldRequests)
    }
    let before = unsharedClaims.count
    if before > 0, other.namespace == pod.namespace { unsharedClaims.subtract(other.claims.map(\.claim)) }
    if unsharedClaims.count < before || volumeLimits.competes(with: other)
      || disks.contains(where: { $0.isTaken(by: other) })
      || !hostPorts.isEmpty && PodView.isConflict(between: hostPorts, and: other.hostPorts)
    {
      snapshot.place(PodView(CachedPod.trim(object)), on: node)
    } else {
      snapshot.tally(other, inClass: needsClass(other))
    }
  }

  /// The first nodes on which preemption might make room; none if a node fits. Call it after all pods were added.
  public func victimNodes(limit: Int = Limits.victims) -> (names: Set<String>, isWhole: Bool) {
    guard !lower.isEmpty, case let result = ScheduleResult.decide(pod, snapshot), case .unschedulable = result.outcome
    else { return ([], true) }
    var (names, left): (Set<String>, Int) = ([], limit)
    let requests = pod.requests.amounts.filter { !$0.amount.isZero }
    for status in result.statuses where status.isResolvable {
      guard let (count, freed) = lower[status.node], let node = snapshot.node(named: status.node),
        requests.filter({ snapshot.devices?.serves($0.name, on: node) != true }).allSatisfy({
          node.requested[$0.name] - freed[$0.name] + $0.amount <= node.allocatable[$0.name]
        })
      else { continue }
      left -= count
      guard left >= 0 else { return (names, false) }
      names.insert(status.node)
    }
    return (names, true)
  }

  /// Takes a pod of one of the `victimNodes` a second time.
  public mutating func add(possibleVictim object: Value) {
    let other = PodView(CachedPod.trim(object))
    guard !other.isFinished, other.priority < pod.priority, snapshot.place(of: other.uid) == nil else { return }
    snapshot.place(tallied: other, inClass: needsClass(other))
  }

  /// - Parameter budgets: disruption budgets, for preemption.
  public func explanation(budgets: [Value]) -> Explanation { Explanation(pod, snapshot, budgets: budgets) }

  /// Whether affinity or spreading may count the other pod.
  private func needsClass(_ other: PodView) -> Bool {
    hasTerms || Self.hasPodAffinity(other) || snapshot.spreadGroup?.contains(other) == true
  }

  private static func hasPodAffinity(_ pod: PodView) -> Bool {
    let affinity = pod.object["spec"]["affinity"]
    return affinity.has("podAffinity") || affinity.has("podAntiAffinity")
  }
}
