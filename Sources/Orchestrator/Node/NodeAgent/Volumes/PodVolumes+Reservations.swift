import Containers
import Linux
import Synchronization
import VolumeMounts

/// Gives a `local` or `hostPath` volume with ReadWriteOncePod to one pod at a time, since a pod created with a
/// `nodeName` bypasses the scheduler's check. The holder has a directory `reserved/CLAIM-UID` among its files, which
/// outlives the agent.
extension PodVolumes {
  private static let reserving: Mutex<Void> = Mutex(())

  private func reservations(_ uid: String) -> String { paths.pod(uid) + "/reserved" }

  /// - Parameter isInUse: the pod has the volume already, perhaps from a release that made no reservations.
  func reserve(claimUID: String, for pod: PodManifest, isInUse: Bool) throws {
    try Self.reserving.withLock { _ in
      let others = try Disk.list(paths.pods).filter { $0 != pod.uid }
      if !isInUse, try others.contains(where: { try Disk.isPresent("\(reservations($0))/\(claimUID)") }) {
        throw PreparationError(VolumeManager.takenMessage)
      }
      try Disk.makeDirectories("\(reservations(pod.uid))/\(claimUID)", mode: 0o700)
    }
  }

  /// For a pod that has finished. A deleted pod's reservations go with its files.
  func releaseReservations(of pod: PodManifest) throws { try Disk.removeTree(reservations(pod.uid)) }
}
