import CLinux
import Glibc
import HostEnvironment
import Linux

/// A pod's folder in the kubelet directory, where backup agents read its volumes: `pods/UID/volumes/PLUGIN/NAME`.
///
/// The volumes stay where they are, and appear here as bind mounts, since a symlink would dangle in the backup agent's
/// container. Containers use these mounts only in the case of ``heldPlace(of:)``, so they can be added to a running
/// pod. `VolumeManager` adds its own mounts beside them.
struct KubeletPodFolder: Sendable {
  enum Kind: String, CaseIterable {
    case emptyDir = "volumes/kubernetes.io~empty-dir"
    case configMap = "volumes/kubernetes.io~configmap"
    case downwardAPI = "volumes/kubernetes.io~downward-api"
    case secret = "volumes/kubernetes.io~secret"
    case projected = "volumes/kubernetes.io~projected"
    case local = "volumes/kubernetes.io~local-volume"
    case device = "volumeDevices/kubernetes.io~local-volume"
  }

  struct Entry: Sendable {
    let kind: Kind
    let name: String
    /// Nil leaves the folder empty.
    let source: String?
  }

  let path: String

  private func place(of entry: Entry) -> String { "\(path)/\(entry.kind.rawValue)/\(entry.name)" }

  /// The bind mount of a `local` volume whose own path now leads elsewhere, as after its disk was unmounted. Blocks.
  func heldPlace(of entry: Entry) -> String? {
    let place: String = place(of: entry)
    guard entry.kind == .local, let source: String = entry.source, !Disk.isSameFile(source, place),
      MountTable.isMountPoint(place)
    else { return nil }
    // A deleted directory has no data left, and can't be mounted again.
    var info: stat = stat()
    return stat(place, &info) == 0 && info.st_nlink == 0 ? nil : place
  }

  /// Does nothing for an entry that is there already. Blocks.
  func add(_ entry: Entry) throws(SystemError) {
    if heldPlace(of: entry) != nil { return }
    let place: String = place(of: entry)
    try Disk.makeDirectories(entry.kind == .device ? "\(path)/\(entry.kind.rawValue)" : place, mode: 0o750)
    guard let source = entry.source, simulatedHost == nil, !Disk.isSameFile(source, place) else { return }
    if entry.kind == .device {
      unlink(place)
      guard symlink(source, place) == 0 else { throw SystemError("symlink", place) }
      return
    }
    // Unmount any tmpfs that an earlier sandbox left here.
    _ = clinux_unmount_lazily(place)
    do { try MountTable.bindPrivately(source, to: place) } catch {
      // Remove the empty folder, or a backup of it would succeed without the volume's data.
      rmdir(place)
      throw error
    }
  }

  /// Unmounts, and removes only links and empty directories, so that no volume's file can be lost. Blocks.
  func remove() throws(SystemError) {
    for kind in Kind.allCases {
      let folder: String = "\(path)/\(kind.rawValue)"
      for place in Disk.names(in: folder).map({ "\(folder)/\($0)" }) {
        while clinux_unmount_lazily(place) == 0 {}
        if (kind == .device ? unlink(place) : rmdir(place)) != 0, errno == EBUSY { throw SystemError("unmount", place) }
      }
      rmdir(folder)
    }
    for folder in ["/volumes", "/volumeDevices", ""] { rmdir(path + folder) }
  }
}

extension PodPaths {
  /// Records the folder for a clean-up that doesn't know `--root-dir`.
  private func kubeletLink(_ uid: String) -> String { pod(uid) + "/kubelet-folder" }

  /// Nil before the folder has been created.
  func kubeletFolder(_ uid: String) -> KubeletPodFolder? {
    Disk.target(ofLink: kubeletLink(uid)).map { KubeletPodFolder(path: $0) }
  }

  /// Nil for a node without a kubelet directory.
  func makeKubeletFolder(_ uid: String) throws(SystemError) -> KubeletPodFolder? {
    guard let path = kubelet.map({ "\($0.path)/pods/\(uid)" }) else { return nil }
    if Disk.target(ofLink: kubeletLink(uid)) != path {
      try removeKubeletFolder(uid)
      try Disk.makeDirectories(pod(uid), mode: 0o750)
      guard symlink(path, kubeletLink(uid)) == 0 else { throw SystemError("symlink", kubeletLink(uid)) }
    }
    try Disk.makeDirectories(path, mode: 0o750)
    return KubeletPodFolder(path: path)
  }

  func removeKubeletFolder(_ uid: String) throws(SystemError) {
    guard let folder: KubeletPodFolder = kubeletFolder(uid) else { return }
    try folder.remove()
    unlink(kubeletLink(uid))
  }
}
