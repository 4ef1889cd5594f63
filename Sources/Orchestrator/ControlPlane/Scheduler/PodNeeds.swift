import KubeAPI

/// The conditions that an unschedulable pod waits for. The pods of a template have equal needs, so a cluster event is
/// evaluated once for all of them.
///
/// When in doubt, an event wakes the pod. Source: Kubernetes, "Scheduling Framework", QueueingHint.
struct PodNeeds: Hashable {
  let priority: Int64
  let compute: ComputeResources
  let hasClaims: Bool
  let mayNeedDevices: Bool
  private let obstacles: Set<FilterPlugin>
  /// The selectors of the affinity terms and spread constraints that keep the pod off some node.
  private var selectors: [LabelSelector] = []

  init(_ pod: PodView, obstacles: Set<FilterPlugin>, mayNeedDevices: Bool) {
    (priority, compute, hasClaims) = (pod.priority, ComputeResources(requested: pod.requests), !pod.claims.isEmpty)
    (self.obstacles, self.mayNeedDevices) = (obstacles, mayNeedDevices)
    if obstacles.contains(.interPodAffinity) { selectors = PodAffinityTerm.all(of: pod).map(\.labels) }
    if obstacles.contains(.podTopologySpread) {
      selectors += pod.object["spec"]["topologySpreadConstraints"].elements.map {
        PodAffinityTerm.selector(of: $0, pod)
      }
    }
  }

  /// Whether some node might take the pod with fewer pods on it.
  var waitsForRoom: Bool {
    !obstacles.isDisjoint(with: [.nodePorts, .nodeResourcesFit, .nodeVolumeLimits, .volumeRestrictions])
  }

  func counts(_ other: PodView) -> Bool { selectors.contains { $0.matches(other.labels) } }

  /// Whether another pod's departure may help, apart from the room that it leaves.
  func isBlocked(by other: PodView) -> Bool {
    mayNeedDevices || counts(other) || hasClaims && !other.claims.isEmpty
      || obstacles.contains(.interPodAffinity) && !PodAffinityTerm.required("podAntiAffinity", of: other).isEmpty
  }
}
