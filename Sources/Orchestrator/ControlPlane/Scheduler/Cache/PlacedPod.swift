import KubeAPI

/// A pod that counts on a node or is nominated for it, parsed once for the cycles of all other pods.
final class PlacedPod: Sendable {
  let view: PodView
  let uid: String
  let node: String
  let priority: Int64
  let requests: ResourceAmounts
  let compute: ComputeResources
  /// The pod's start time, or its creation time if it hasn't started.
  let startTime: Timestamp
  /// None for a nominated pod.
  let classes: [EquivalenceClasses.ID]

  init(_ pod: PodView, on node: String, classes: [EquivalenceClasses.ID] = []) {
    (view, uid, priority, requests) = (pod, pod.uid, pod.priority, pod.heldRequests)
    (self.node, self.classes) = (node, classes)
    compute = ComputeResources(requested: requests)
    startTime = pod.object["status"]["startTime"].timestamp ?? pod.creationTime ?? Timestamp(secondsSinceEpoch: 0)
  }
}

extension PodView {
  /// Its PersistentVolumeClaims, as `namespace/name`.
  var claimKeys: [String] { claims.map { "\(namespace)/\($0.claim)" } }
}
