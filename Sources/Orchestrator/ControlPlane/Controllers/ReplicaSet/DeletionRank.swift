import KubeAPI

/// A pod's place in the order in which a ReplicaSet scales down: the lowest goes first.
///
/// Ages count in powers of two, and the random UID breaks ties. Strictly deleting the youngest would always empty the
/// nodes or the zone that came back last. Source: Kubernetes, "ReplicaSet", "Scaling down a ReplicaSet".
struct DeletionRank: Comparable {
  private static let costKey: String = "controller.kubernetes.io/pod-deletion-cost"

  let name: String
  private let uid: String
  /// The most significant comes first.
  private let criteria: [Int]

  /// - Parameter podsOnNode: the active pods of the same Deployment on the pod's node.
  init(_ pod: PodView, podsOnNode: Int, minReadySeconds: Int64, now: Timestamp) {
    func magnitude(since time: Timestamp?) -> Int {
      guard let time else { return -2 }
      return time < now ? Int((now.since(time) / Duration.nanoseconds(1)).exponent) : -1
    }
    func restarts(_ statuses: [Value]) -> Int { statuses.reduce(0) { max($0, $1["restartCount"].int ?? 0) } }
    let status: Value = pod.object["status"]
    let phase: Int = pod.phase == .pending ? 0 : pod.phase == .unknown ? 1 : 2
    let cost: Int32 = pod.annotations[Self.costKey].string.flatMap { Int32($0) } ?? 0
    let timeReady: Int = pod.isReady ? magnitude(since: pod.condition("Ready")?["lastTransitionTime"].timestamp) : 0
    let sidecarRestarts: Int = restarts(JobPods.sidecarStatuses(pod))
    // Similar ages must not cost a rollout the pod that it counts as available.
    let available: Int = pod.isAvailable(minReadySeconds: minReadySeconds, now: now) ? 1 : 0
    (name, uid) = (pod.name, pod.uid)
    criteria = [
      pod.nodeName.isEmpty ? 0 : 1, phase, pod.isReady ? 1 : 0, Int(cost), -podsOnNode, available, timeReady,
      -restarts(status["containerStatuses"].elements), -sidecarRestarts, magnitude(since: pod.creationTime),
    ]
  }

  static func < (left: Self, right: Self) -> Bool {
    left.criteria == right.criteria ? left.uid < right.uid : left.criteria.lexicographicallyPrecedes(right.criteria)
  }
}
