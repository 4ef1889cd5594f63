import Glibc
import KubeAPI
import Linux
import LocalVolumeRules
import Primitives

/// Moves the directories of released local volumes into the `VolumeTrash`.
///
/// The node's watch may be hours behind, and an operator may have rescued the volume since. So the PersistentVolume is
/// deleted first, with a precondition on the resource version that was checked.
///
/// A missing PersistentVolume proves nothing, because it may have been set to `Retain` before it was deleted. Its
/// directory is kept, even if the node's own deletion succeeded and only the response was lost.
struct LocalVolumeRemoval: Sendable {
  /// Holds a directory for each volume.
  let directory: String
  /// Reads the claim that a `claimRef` names from the API server.
  let fetchClaim: @Sendable (_ reference: Value) async throws -> Value
  /// Reads a StorageClass from the API server.
  let fetchClass: @Sendable (_ name: String) async throws -> Value
  /// Deletes a PersistentVolume, with these preconditions.
  let delete: @Sendable (_ name: String, _ uid: String, _ resourceVersion: String) async throws -> Void

  private func path(of volume: VolumeView) -> String { "\(directory)/\(volume.name)" }

  private func isOwn(_ volume: VolumeView) -> Bool {
    (try? VolumeHomes(directory: directory).path(of: volume)) == path(of: volume)
  }

  /// Whether this version of a volume needs its directory.
  func isWanted(_ volume: VolumeView) -> Bool {
    isOwn(volume) && !isDue(volume)
  }

  /// Whether this version of a volume asks for its removal.
  private func isDue(_ volume: VolumeView) -> Bool {
    let spec = volume.object["spec"]
    // The phase follows a change of `claimRef` only when the controllers have seen it.
    return volume.object["status"]["phase"] == "Released" && !volume.claim["uid"].isEmpty
      && spec["persistentVolumeReclaimPolicy"] == "Delete"
      && volume.annotations[LocalVolumes.provisionedKey].string == StorageClassView.localProvisioner
      // Remove only directories that this node created, whatever path the object has now.
      && isOwn(volume) && !volume.name.contains("/")
  }

  /// Deletes a volume if that is due, and moves its directory into the trash, or discards it if its class has no trash.
  /// Returns whether it did.
  func discard(_ volume: VolumeView) async throws -> Bool {
    guard isDue(volume), try await !hasNewClaim(volume) else { return false }
    let (path, trash) = (path(of: volume), VolumeTrash(in: directory))
    let retention: Int64 = TrashRetention.of(volume, in: try await storageClass(of: volume)).components.seconds
    if MountTable.isMountPoint(path) { throw SystemError("remove", path, number: EBUSY) }
    do {
      try await delete(volume.name, volume.uid, volume.resourceVersion)
    } catch let error as StatusError where error.isObjectOutdated {
      return false
    }
    let now: Int64 = Timestamp.wallClock().secondsSinceEpoch
    let claim: String = "\(volume.claim["namespace"].string ?? "")/\(volume.claim["name"].string ?? "")"
    return try await Disk.onThread {
      guard Disk.kind(path) != nil else { return false }
      do throws(SystemError) {
        if retention > 0 {
          try trash.add(.init(volume: volume.name, deleted: now, expires: now + retention), of: claim)
        }
      } catch  where Disk.isFull(error.number) {
        // The trash would have to erase the volume at once anyway.
      }
      try trash.discard(path, as: volume.uid)
      return true
    }
  }

  private func storageClass(of volume: VolumeView) async throws -> StorageClassView? {
    if volume.className.isEmpty { return nil }
    do { return StorageClassView(try await fetchClass(volume.className)) } catch let error as StatusError
      where error.code == 404
    {
      return nil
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
}
