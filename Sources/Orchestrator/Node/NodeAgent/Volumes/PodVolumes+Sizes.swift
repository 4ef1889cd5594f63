import HostEnvironment
import KubeAPI
import KubeClient
import Synchronization
import VolumeMounts

/// Finishes the expansion of `local` directories and raw devices. The node has nothing to grow in them, but only a node
/// may report their new size in the claim.
extension PodVolumes {
  /// The PersistentVolumes, by the names of the pod's volumes.
  final class ResizableVolumes: Sendable {
    fileprivate let byVolume: Mutex<[String: Value]> = Mutex([:])
    /// When the PersistentVolumes were last read without a request in their claims.
    fileprivate let lastRead: Mutex<MonotonicTime?> = Mutex(nil)

    var isEmpty: Bool { byVolume.withLock { $0.isEmpty } }
  }

  /// Volumes of Martlet's own provisioner can't be expanded, so they cost no requests.
  func followSize(of volume: Value, as name: String, _ pod: PodManifest) async {
    let provisioner: String? = volume["metadata"]["annotations"][LocalVolumes.provisionedKey].string
    guard let mounts, provisioner != StorageClassView.localProvisioner else { return }
    let isNew: Bool = resizable.byVolume.withLock { $0.updateValue(volume, forKey: name) == nil }
    await mounts.confirmSize(of: volume, pod: pod.object, volume: pod.volume(name), isNew: isNew, checksVolume: isNew)
  }

  func confirmSizes(_ pod: PodManifest) async {
    let now: MonotonicTime = .now
    let isDue: Bool = resizable.lastRead.withLock { $0 }.map { now - $0 >= Limits.capacityCheck } ?? true
    if isDue { resizable.lastRead.withLock { $0 = now } }
    for (name, volume) in resizable.byVolume.withLock({ $0 }).sorted(by: { $0.key < $1.key }) {
      await mounts?.confirmSize(
        of: volume, pod: pod.object, volume: pod.volume(name), isNew: false, checksVolume: isDue)
    }
  }
}

extension PodWorker {
  /// Returns when to check again; nil for a pod that has no such volumes, or no longer runs.
  func checkClaimSizes() async -> Timestamp? {
    guard !volumes.resizable.isEmpty, !isLeaving, !PodView(pod.object).isFinished else { return nil }
    let due: MonotonicTime = nextClaimCheck ?? .now + Limits.claimInterval
    nextClaimCheck = due
    if due > .now { return Timestamp.wallClock().adding(due - .now) }
    nextClaimCheck = .now + Limits.claimInterval
    await runInBackground(.claimSizes, waits: false) { await $0.volumes.confirmSizes($0.pod) }
    return Timestamp.wallClock().adding(Limits.claimInterval)
  }
}
