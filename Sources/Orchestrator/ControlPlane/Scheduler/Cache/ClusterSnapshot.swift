import KubeAPI
import Primitives

/// What the scheduler knows of nodes and of the pods on them, kept current change by change.
///
/// A pod counts from the moment the scheduler has chosen its node, before the API server has confirmed the binding: the
/// next cycle must already see the place taken.
///
/// Each node has a slot, its place in flat arrays. A scheduling cycle reads those, and looks up no node by its name.
public struct ClusterSnapshot: Sendable {
  enum Limits {
    /// The maximum number of node labels whose topology domains are cached. For any other label, a cycle reads every
    /// node.
    static let topologies = 32
  }

  /// By slot. The entries at `freeSlots` are stale.
  private(set) var infos: [NodeInfo] = []
  /// By slot; always consistent with `infos`.
  private(set) var usages: [NodeUsage] = []
  /// The slots of the known nodes, in the order of their names.
  private(set) var order: [NodeSlot] = []
  private var slots: [String: NodeSlot] = [:]
  private var freeSlots: [NodeSlot] = []
  private(set) var nodeLabels: LabelIndex<NodeSlot> = LabelIndex()
  private(set) var images: ImageLocality = ImageLocality()
  /// The version whose scores apply.
  var version: KubernetesVersion = .newest
  /// By label: host, zone, and the topology keys that placed pods have named.
  private var topologies = [Topology.hostKey: Topology(), Topology.zoneKey: Topology()]
  /// Labels of namespaces, which pod affinity terms may ask for.
  public internal(set) var namespaceLabels: [String: Value] = [:]
  /// The storage of the pod that is to be scheduled.
  public internal(set) var storage = PodStorage()
  /// The devices of the pod that is to be scheduled; nil if it needs none.
  var devices: DynamicResources?
  /// The group of the pod that is to be scheduled; nil if its Services and its controller weren't looked up.
  var spreadGroup: SpreadGroup?
  /// Free volumes that are meant for placed pods: the pod's uid, by the volume's name.
  private(set) var assumedVolumes: [String: String] = [:]
  /// The inverse of `assumedVolumes`: volume names by pod uid and claim name.
  private var volumesOfPods: [String: [String: String]] = [:]
  /// The uids of the placed pods that have a claim, by its key.
  private var claimUsers: [String: Set<String>] = [:]
  /// Pods that preemption made room for, by uid, each with its nominated node.
  private(set) var nominated: [String: PlacedPod] = [:]
  /// The placed pods and their nodes, by pod uid.
  private(set) var places: [String: PlacedPod] = [:]
  /// The number of placed pods at each priority.
  private var priorities: [Int64: Int] = [:]
  private(set) var classes = EquivalenceClasses()

  public init() {}

  /// Builds a snapshot from listed objects.
  ///
  /// - Parameter pods: bound pods count on their nodes, pods with a `nominatedNodeName` are recorded as nominated, and
  ///   finished pods are ignored.
  public init(nodes: [Value], pods: [Value], namespaces: [Value], storage: PodStorage = PodStorage()) {
    self.storage = storage
    for node in nodes { set(node: NodeView(node)) }
    for namespace in namespaces.map(AnyObjectView.init) {
      namespaceLabels[namespace.name] = namespace.labels
    }
    for pod in pods.map(PodView.init) where !pod.isFinished {
      let nominee = pod.object["status"]["nominatedNodeName"].string ?? ""
      if !pod.nodeName.isEmpty {
        place(pod, on: pod.nodeName)
      } else if !nominee.isEmpty {
        nominate(pod, for: nominee)
      }
    }
  }

  // MARK: Nodes

  /// The known nodes, in the order of their names. O(n).
  public var nodes: [NodeInfo] { order.map { infos[$0] } }

  public func node(named name: String) -> NodeInfo? { slot(of: name).map { infos[$0] } }

  /// Nil unless the node is known.
  func slot(of name: String) -> NodeSlot? { slots[name].flatMap { infos[$0].isKnown ? $0 : nil } }

  public mutating func set(node: NodeView) {
    let slot = takeSlot(for: node.name)
    if !infos[slot].isKnown { order.insert(slot, at: position(of: node.name)) }
    update(slot, to: node)
  }

  public mutating func remove(node name: String) {
    guard let slot = slot(of: name) else { return }
    order.remove(at: position(of: name))
    update(slot, to: NodeView(.null))
    releaseIfUnused(slot)
  }

  private func position(of name: String) -> Int { order.partitioningIndex { infos[$0].name >= name } }

  private mutating func update(_ slot: NodeSlot, to node: NodeView) {
    if infos[slot].isKnown { nodeLabels.remove(slot, labels: infos[slot].object.labels, in: "") }
    images.update(slot, from: infos[slot].object, to: node)
    infos[slot].update(node)
    if infos[slot].isKnown { nodeLabels.insert(slot, labels: node.labels, in: "") }
    usages[slot] = NodeUsage(infos[slot])
    for key in Array(topologies.keys) { topologies[key]?.set(node.labels[key].string, of: slot) }
  }

  private mutating func takeSlot(for name: String) -> NodeSlot {
    if let slot = slots[name] { return slot }
    let (slot, info) = (freeSlots.popLast() ?? infos.count, NodeInfo(name: name))
    if slot == infos.count {
      infos.append(info)
      usages.append(NodeUsage(info))
    } else {
      (infos[slot], usages[slot]) = (info, NodeUsage(info))
    }
    slots[name] = slot
    return slot
  }

  private mutating func releaseIfUnused(_ slot: NodeSlot) {
    guard !infos[slot].isKnown, infos[slot].placed.isEmpty else { return }
    slots[infos[slot].name] = nil
    freeSlots.append(slot)
  }

  /// The domains of a node label. O(1) where they are kept, else O(nodes).
  func topology(_ key: String) -> Topology {
    if let kept = topologies[key] { return kept }
    var topology = Topology()
    for slot in order { topology.set(infos[slot].object.labels[key].string, of: slot) }
    return topology
  }

  // MARK: Pods

  /// Places a pod on a node, replacing its previous placement.
  public mutating func place(_ pod: PodView, on node: String) {
    // Most changes are of the status, and leave the pod in its classes.
    let kept: [EquivalenceClasses.ID]? = places[pod.uid].flatMap {
      $0.node == node && EquivalenceClasses.traits(of: $0.view) == EquivalenceClasses.traits(of: pod) ? $0.classes : nil
    }
    remove(pod: pod.uid, isReturning: kept != nil)
    let slot = takeSlot(for: node)
    let placed: PlacedPod = PlacedPod(pod, on: node, classes: kept ?? classes.add(pod, on: slot))
    places[pod.uid] = placed
    priorities[pod.priority, default: 0] += 1
    for claim in pod.claimKeys { claimUsers[claim, default: []].insert(pod.uid) }
    infos[slot].add(placed)
    usages[slot] = NodeUsage(infos[slot])
    if kept != nil { return }
    // Cache the pod's topologies, because the other replicas of its template will use the same keys.
    for key in pod.topologyKeys where topologies[key] == nil && topologies.count < Limits.topologies {
      topologies[key] = topology(key)
    }
  }

  /// Counts a bound pod in its node's sums without keeping it, so it can't be removed or preempted.
  mutating func tally(_ pod: PodView, inClass: Bool) {
    let slot = takeSlot(for: pod.nodeName)
    if inClass { _ = classes.add(pod, on: slot) }
    infos[slot].tally(pod)
    usages[slot] = NodeUsage(infos[slot])
  }

  /// Keeps a pod that was only tallied.
  mutating func place(tallied pod: PodView, inClass: Bool) {
    infos[takeSlot(for: pod.nodeName)].untally(pod)
    place(pod, on: pod.nodeName)
    if inClass, let place = places[pod.uid] { classes.remove(place.classes, from: takeSlot(for: place.node)) }
  }

  public mutating func remove(pod uid: String) { remove(pod: uid, isReturning: false) }

  /// - Parameter isReturning: keeps the pod's classes and its node's slot.
  private mutating func remove(pod uid: String, isReturning: Bool) {
    nominated[uid] = nil
    for (_, name) in volumesOfPods.removeValue(forKey: uid) ?? [:] where assumedVolumes[name] == uid {
      assumedVolumes[name] = nil
    }
    guard let pod: PlacedPod = places.removeValue(forKey: uid), let slot: NodeSlot = slots[pod.node] else { return }
    infos[slot].remove(pod)
    usages[slot] = NodeUsage(infos[slot])
    for claim in pod.view.claimKeys { claimUsers.remove(uid, at: claim) }
    let count = priorities[pod.priority] ?? 0
    priorities[pod.priority] = count > 1 ? count - 1 : nil
    if isReturning { return }
    classes.remove(pod.classes, from: slot)
    releaseIfUnused(slot)
  }

  /// The node that a pod counts on.
  public func place(of uid: String) -> String? { places[uid]?.node }

  /// Whether any placed pod has a lower priority.
  func hasPods(below priority: Int64) -> Bool { priorities.keys.contains { $0 < priority } }

  /// Reserves room on a node for a pod, against pods of lower priority. A nil `node` clears the nomination.
  public mutating func nominate(_ pod: PodView, for node: String?) {
    nominated[pod.uid] = node.map { PlacedPod(pod, on: $0) }
  }

  /// The other nominated pods of the same priority or higher, by node.
  func nominatedPods(before pod: PodView) -> [NodeSlot: [PlacedPod]] {
    let (uid, priority): (String, Int64) = (pod.uid, pod.priority)
    var nodes: [NodeSlot: [PlacedPod]] = [:]
    for other in nominated.values where other.priority >= priority && other.uid != uid {
      if let slot = slot(of: other.node) { nodes[slot, default: []].append(other) }
    }
    return nodes
  }

  // MARK: Volumes

  /// Keeps free volumes for a pod that counts on a node already.
  mutating func assume(volumes: [String: String], for pod: PodView) {
    for name in volumes.values { assumedVolumes[name] = pod.uid }
    if !volumes.isEmpty { volumesOfPods[pod.uid] = volumes }
  }

  /// What was decided for an unbound claim on behalf of a pod that awaits its binding: a free volume, or else
  /// provisioning at the pod's node.
  func assumption(about claim: VolumeClaimView) -> (node: String, volume: String?)? {
    claimUsers["\(claim.namespace)/\(claim.name)"]?.compactMap { places[$0] }.filter(\.view.nodeName.isEmpty)
      .min { $0.uid < $1.uid }.map { ($0.node, volumesOfPods[$0.uid]?[claim.name]) }
  }

  /// Whether any other placed pod uses the claim.
  func isUsed(_ claim: VolumeClaimView, byOthersThan pod: PodView) -> Bool {
    claimUsers["\(claim.namespace)/\(claim.name)"]?.contains { $0 != pod.uid } == true
  }
}

extension PodView {
  /// The topology keys of the pod's spread constraints and pod affinity terms.
  fileprivate var topologyKeys: [String] {
    let spread = object["spec"]["topologySpreadConstraints"].elements.compactMap { $0["topologyKey"].string }
    if object["spec"]["affinity"].isNull { return spread }
    return spread + PodAffinityTerm.all(of: self).map(\.topologyKey)
  }
}
