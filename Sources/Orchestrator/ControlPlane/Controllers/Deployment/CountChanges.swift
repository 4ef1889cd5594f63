import KubeAPI
import KubeClient
import Synchronization

/// How the pod counts of a Deployment's ReplicaSets have moved since its last plan.
///
/// Replacing a pod lowers a count for a few milliseconds. Its return is progress, which a comparison of two statuses would
/// only find if a plan happened to run in between.
struct CountChanges: Sendable {
  /// The UIDs of the ReplicaSets that have gained a pod.
  private var grown: Set<String> = []
  /// The UIDs of the ReplicaSets that have lost a pod.
  private var shrunk: Set<String> = []
  /// Whether a pod has become ready or available.
  private var hasReadierPod: Bool = false

  init() {}

  init(from old: Value, to new: Value) {
    func gain(_ field: String) -> Int64 { (new["status"][field].integer ?? 0) - (old["status"][field].integer ?? 0) }
    if gain("replicas") > 0 { grown = [AnyObjectView(new).uid] }
    if gain("replicas") < 0 { shrunk = [AnyObjectView(new).uid] }
    hasReadierPod = gain("readyReplicas") > 0 || gain("availableReplicas") > 0
  }

  mutating func formUnion(_ other: CountChanges) {
    grown.formUnion(other.grown)
    shrunk.formUnion(other.shrunk)
    hasReadierPod = hasReadierPod || other.hasReadierPod
  }

  func areProgress(of rollout: Rollout) -> Bool {
    if let new: ReplicaSetView = rollout.new, grown.contains(new.uid) { return true }
    return hasReadierPod || rollout.old.contains { shrunk.contains($0.uid) }
  }
}

/// The changes that no plan has judged yet. Only a Deployment that is queued or awaits a retry has an entry.
final class PendingCountChanges: Sendable {
  private let pending: Mutex<[ObjectKey: CountChanges]> = Mutex([:])

  func add(_ changes: CountChanges, for key: ObjectKey) {
    pending.withLock { $0[key, default: CountChanges()].formUnion(changes) }
  }

  func take(_ key: ObjectKey) -> CountChanges { pending.withLock { $0.removeValue(forKey: key) } ?? CountChanges() }
}
