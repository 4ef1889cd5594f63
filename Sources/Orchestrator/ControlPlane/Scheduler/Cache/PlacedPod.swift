import KubeAPI

/// A pod that counts on a node or is nominated for it, parsed once for the cycles of all other pods.
final class PlacedPod: Sendable {
  private static let notStarted: Timestamp = Timestamp(secondsSinceEpoch: 1 << 37)

  let view: PodView
  let uid: String
  let node: String
  let priority: Int64
  let requests: ResourceAmounts
  let compute: ComputeResources
  /// See `unstatedRequests`.
  let unstated: ComputeResources
  /// In the far future for a pod that hasn't started, which has no work to lose.
  let startTime: Timestamp
  /// None for a nominated pod.
  let classes: [EquivalenceClasses.ID]
  /// A nominated pod's required anti-affinity. A placed pod's terms are in its classes.
  let antiAffinityTerms: [PodAffinityTerm]

  init(_ pod: PodView, on node: String, classes: [EquivalenceClasses.ID] = []) {
    (view, uid, priority, requests) = (pod, pod.uid, pod.priority, pod.heldRequests)
    (self.node, self.classes) = (node, classes)
    compute = ComputeResources(requested: requests)
    startTime = pod.object["status"]["startTime"].timestamp ?? Self.notStarted
    unstated = pod.unstatedRequests(beyond: requests)
    antiAffinityTerms = classes.isEmpty ? PodAffinityTerm.required("podAntiAffinity", of: pod) : []
  }
}

extension PodView {
  var nominatedNodeName: String? { object["status"]["nominatedNodeName"].string.flatMap { $0.isEmpty ? nil : $0 } }

  /// Its PersistentVolumeClaims, as `namespace/name`.
  var claimKeys: [String] { claims.map { "\(namespace)/\($0.claim)" } }
}
