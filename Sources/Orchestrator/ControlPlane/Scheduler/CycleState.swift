import KubeAPI

/// What one scheduling cycle works with: a pod, the nodes, and what the plugins have computed beforehand (in
/// Kubernetes: PreFilter and PreScore).
struct CycleState {
  let pod: PodInfo
  let volumes: VolumeBinding
  let volumeLimits: NodeVolumeLimits
  let spread: PodTopologySpread
  let podAffinity: InterPodAffinity
  let devices: DynamicResources?
  /// By slot, with nominated pods.
  let usages: [NodeUsage]
  private let infos: [NodeInfo]
  /// Take the place of those in `infos`.
  private let nominated: [NodeSlot: NodeInfo]
  /// The filters that may reject a node which `NodeUsage.surelyAdmits` the pod. For most pods there are none.
  private var podFilters: [FilterPlugin] = []

  init(_ pod: PodView, _ snapshot: ClusterSnapshot) {
    self.pod = PodInfo(pod)
    volumes = VolumeBinding(pod, snapshot)
    volumeLimits = NodeVolumeLimits(pod, snapshot.storage.catalog)
    spread = PodTopologySpread(pod, snapshot)
    podAffinity = InterPodAffinity(pod, snapshot)
    devices = snapshot.devices
    infos = snapshot.infos
    nominated = snapshot.nodesWithNominatedPods(for: pod)
    var usages = snapshot.usages
    for (slot, node) in nominated { usages[slot] = NodeUsage(node) }
    self.usages = usages
    podFilters = FilterPlugin.allCases.filter { $0.isNeeded(in: self) }
  }

  func node(_ slot: NodeSlot) -> NodeInfo { nominated[slot] ?? infos[slot] }

  /// The pod's requests that a node's allocatable resources must cover: all but those that DRA drivers serve there.
  func requests(on node: NodeInfo) -> ResourceAmounts {
    guard let devices else { return pod.requests }
    var requests: ResourceAmounts = pod.requests
    for (name, _) in pod.requests.amounts where devices.serves(name, on: node) { requests[name] = .zero }
    return requests
  }

  /// The first filter that rejects a node, and why; nil where the node is feasible.
  @inline(__always)
  func rejection(of slot: NodeSlot) -> (filter: FilterPlugin, reasons: [String])? {
    guard usages[slot].surelyAdmits(pod.compute) else { return rejection(of: slot, by: FilterPlugin.allCases) }
    return podFilters.isEmpty ? nil : rejection(of: slot, by: podFilters)
  }

  private func rejection(of slot: NodeSlot, by filters: [FilterPlugin]) -> (filter: FilterPlugin, reasons: [String])? {
    for filter in filters {
      let reasons = filter.reasons(against: slot, in: self)
      if !reasons.isEmpty { return (filter, reasons) }
    }
    return nil
  }
}
