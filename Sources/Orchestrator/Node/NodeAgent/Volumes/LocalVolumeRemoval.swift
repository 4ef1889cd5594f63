import Glibc
import KubeAPI
import Linux
import Primitives

/// Removes the directories of released local volumes.
///
/// The node's watch may be hours behind, and an operator may have rescued the volume since. So the PersistentVolume is
/// deleted first, with a precondition on the resource version that was checked. Then the directory is renamed, so that
/// the next agent can finish an interrupted removal.
///
/// A missing PersistentVolume proves nothing, because it may have been set to `Retain` before it was deleted. Its
/// directory is kept, even if the node's own deletion succeeded and only the response was lost.
struct LocalVolumeRemoval: Sendable {
  /// Holds a directory for each volume.
  let directory: String
  /// Reads the claim that a `claimRef` names from the API server.
  let fetchClaim: @Sendable (_ reference: Value) async throws -> Value
  /// Deletes a PersistentVolume, with these preconditions.
  let delete: @Sendable (_ name: String, _ uid: String, _ resourceVersion: String) async throws -> Void

  /// No volume's name begins with a dot.
  private static let trashPrefix: String = ".deleted-"

  private func path(of volume: VolumeView) -> String { "\(directory)/\(volume.name)" }

  /// Whether this version of a volume asks for its removal.
  private func isDue(_ volume: VolumeView) -> Bool {
    let spec = volume.object["spec"]
    // The phase follows a change of `claimRef` only when the controllers have seen it.
    return volume.object["status"]["phase"] == "Released" && !volume.claim["uid"].isEmpty
      && spec["persistentVolumeReclaimPolicy"] == "Delete"
      && volume.annotations[LocalVolumes.provisionedKey].string == StorageClassView.localProvisioner
      // Remove only directories that this node created, whatever path the object has now.
      && spec["local"]["path"].string == path(of: volume) && !volume.name.contains("/")
  }

  /// Deletes a volume if that is due, and leaves its files to `emptyTrash`. Returns whether it did.
  func discard(_ volume: VolumeView) async throws -> Bool {
    guard isDue(volume), try await !hasNewClaim(volume) else { return false }
    let (path, trash) = (path(of: volume), "\(directory)/\(Self.trashPrefix)\(volume.uid)")
    if MountTable.isMountPoint(path) { throw SystemError("remove", path, number: EBUSY) }
    do {
      try await delete(volume.name, volume.uid, volume.resourceVersion)
    } catch let error as StatusError where error.isObjectOutdated {
      return false
    }
    return try await Disk.onThread {
      guard Disk.kind(path) != nil else { return false }
      // A full disk may have no room for the new name.
      if rename(path, trash) == 0 { try Disk.syncName(of: trash) } else { try Disk.removeTree(path) }
      return true
    }
  }

  /// Whether `claimRef` was changed to an existing claim, while the phase still reflects the previous claim.
  private func hasNewClaim(_ volume: VolumeView) async throws -> Bool {
    if volume.name == "pvc-\(volume.claim["uid"].string ?? "")" { return false }
    do {
      let claim = VolumeClaimView(try await fetchClaim(volume.claim))
      return claim.isNamed(by: volume.claim) && ["", volume.name].contains(claim.volumeName)
    } catch let error as StatusError where error.code == 404 {
      return false
    }
  }

  func emptyTrash() async throws {
    try await Disk.onThread {
      // A directory that can't be removed must not block the removal of the others.
      let results = Disk.names(in: directory).filter { $0.hasPrefix(Self.trashPrefix) }.map { name in
        Result { try Disk.removeTree("\(directory)/\(name)") }
      }
      for result in results { try result.get() }
    }
  }
}
