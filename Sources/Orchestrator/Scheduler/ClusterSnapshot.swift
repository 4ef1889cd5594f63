import KubeAPI

/// What the scheduler knows of nodes and of the pods on them, kept current change by change.
///
/// A pod counts from the moment the scheduler has decided for it (`assume`), before the API server has
/// confirmed the binding: the next decision must already see the place taken.
public struct ClusterSnapshot: Sendable {
  public struct Node: Sendable {
    public internal(set) var object: NodeView
    /// The requests of all pods on the node.
    public internal(set) var requested = ResourceAmounts()
    /// Pods by uid.
    public internal(set) var pods: [String: PodView] = [:]

    // What every decision asks for, read once.
    public private(set) var allocatable = ResourceAmounts()
    /// How many pods there may be; nil without a bound.
    private(set) var mostPods: Int64?
    /// Whether it is to get no more pods.
    private(set) var isCordoned = false
    /// NoSchedule and NoExecute taints: both keep new pods off the node.
    private(set) var noScheduleTaints: [Value] = []
    /// PreferNoSchedule taints: they only lower the node's score.
    private(set) var preferNoScheduleTaints: [Value] = []

    init(_ object: NodeView) {
      self.object = object
      read()
    }

    mutating func update(_ object: NodeView) {
      self.object = object
      read()
    }

    private mutating func read() {
      allocatable = object.allocatable
      isCordoned = object.isUnschedulable
      mostPods = object.object["status"]["allocatable"]["pods"].quantity?.value
      let taints = object.taints
      preferNoScheduleTaints = taints.filter { $0["effect"] == "PreferNoSchedule" }
      noScheduleTaints = taints.filter { ["NoSchedule", "NoExecute"].contains($0["effect"].string) }
    }
  }

  /// By name.
  public private(set) var nodes: [String: Node] = [:]
  /// Their names, sorted.
  private(set) var names: [String] = []
  /// The host and the zone that each node's labels name.
  private(set) var hosts: [String: String] = [:]
  private(set) var zones: [String: String] = [:]
  /// Labels of namespaces, which pod affinity terms may ask for.
  public internal(set) var namespaceLabels: [String: Value] = [:]
  /// The storage of the pod that is to be decided for.
  public internal(set) var storage = PodStorage()
  /// Free volumes that are meant for pods that were decided for: the pod's uid, by the volume's name.
  private var promises: [String: String] = [:]
  /// Pods that room was made for, by uid: where they are to go once it is there.
  private var nominated: [String: (node: String, pod: PodView)] = [:]
  /// Where each pod counts.
  private var places: [String: Place] = [:]
  /// Uids of those whose node isn't known, or no longer, by its name.
  private var strays: [String: Set<String>] = [:]
  /// How many of them have each priority.
  private var priorities: [Int64: Int] = [:]
  /// The same pods as pod affinity terms see them.
  private(set) var groups = PodGroups()

  private struct Place {
    var node: String
    var pod: PodView
    /// What the node keeps for the pod.
    var requests: ResourceAmounts
    var group: PodGroups.Key
  }

  public init() {}

  /// A cluster as lists show it.
  ///
  /// - Parameter pods: those that are bound count on their nodes; those that room is kept for are noted; finished
  ///   ones count nowhere.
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

  public mutating func set(node: NodeView) {
    hosts[node.name] = node.labels[PlacementRules.host].string
    zones[node.name] = node.labels[PlacementRules.zone].string
    guard var known = nodes[node.name] else {
      var new = Node(node)
      for uid in strays.removeValue(forKey: node.name) ?? [] {
        guard let place = places[uid] else { continue }
        new.pods[uid] = place.pod
        new.requested.add(place.requests)
      }
      nodes[node.name] = new
      names.insert(node.name, at: names.partition(before: node.name))
      return
    }
    known.update(node)
    nodes[node.name] = known
  }

  public mutating func remove(node name: String) {
    guard let node = nodes.removeValue(forKey: name) else { return }
    (hosts[name], zones[name]) = (nil, nil)
    if !node.pods.isEmpty { strays[name] = Set(node.pods.keys) }
    names.remove(at: names.partition(before: name))
  }

  /// Counts a pod on a node, and no longer where it counted before.
  public mutating func place(_ pod: PodView, on node: String) {
    remove(pod: pod.uid)
    let requests = pod.heldRequests
    places[pod.uid] = Place(node: node, pod: pod, requests: requests, group: groups.add(pod, on: node))
    priorities[pod.priority, default: 0] += 1
    if nodes[node] == nil { strays[node, default: []].insert(pod.uid) }
    nodes[node]?.pods[pod.uid] = pod
    nodes[node]?.requested.add(requests)
  }

  public mutating func remove(pod uid: String) {
    nominated[uid] = nil
    if !promises.isEmpty { promises = promises.filter { $0.value != uid } }
    guard let place = places.removeValue(forKey: uid) else { return }
    groups.remove(place.group, from: place.node)
    let count = priorities[place.pod.priority] ?? 0
    priorities[place.pod.priority] = count > 1 ? count - 1 : nil
    if nodes[place.node]?.pods.removeValue(forKey: uid) != nil {
      nodes[place.node]?.requested.subtract(place.requests)
    } else {
      strays[place.node]?.remove(uid)
      if strays[place.node]?.isEmpty == true { strays[place.node] = nil }
    }
  }

  /// Keeps free volumes for a pod that counts on a node already.
  mutating func promise(_ volumes: some Sequence<VolumeView>, to pod: PodView) {
    for volume in volumes { promises[volume.name] = pod.uid }
  }

  /// Whether a free volume is another pod's already.
  func isPromised(_ volume: VolumeView, toOthersThan pod: PodView) -> Bool {
    promises[volume.name].map { $0 != pod.uid } ?? false
  }

  /// Whether a pod on any node has a claim.
  func isUsed(_ claim: VolumeClaimView, byOthersThan pod: PodView) -> Bool {
    places.values.contains { place in
      place.pod.namespace == claim.namespace && place.pod.uid != pod.uid
        && place.pod.claims.contains { $0.claim == claim.name }
    }
  }

  /// Whether any placed pod matters less than this.
  func hasPods(below priority: Int64) -> Bool { priorities.keys.contains { $0 < priority } }

  /// Keeps room on a node for a pod, against pods that matter less; on none where `node` is nil.
  public mutating func nominate(_ pod: PodView, for node: String?) {
    nominated[pod.uid] = node.map { (node: $0, pod: pod) }
  }

  /// A node with what is kept on it for pods that matter as much as `pod` or more.
  func reserving(_ node: Node, for pod: PodView) -> Node {
    guard !nominated.isEmpty else { return node }
    var node = node
    for (uid, other) in nominated
    where other.node == node.object.name && uid != pod.uid && other.pod.priority >= pod.priority {
      node.pods[uid] = other.pod
      node.requested.add(other.pod.requests)
    }
    return node
  }

  /// The node that a pod counts on.
  public func place(of uid: String) -> String? { places[uid]?.node }
}

extension [String] {
  /// Where `name` is in a sorted array, or would be. O(log n).
  fileprivate func partition(before name: String) -> Int {
    var low = 0
    var high = count
    while low < high {
      let middle = (low + high) / 2
      if self[middle] < name { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
