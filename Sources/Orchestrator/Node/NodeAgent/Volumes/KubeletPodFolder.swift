import CLinux
import Glibc
import HostEnvironment
import Linux

/// A pod's folder in the kubelet directory, where backup agents read its volumes: `pods/UID/volumes/PLUGIN/NAME`.
///
/// The volumes stay where they are, and appear here as bind mounts, since a symlink would dangle in the backup agent's
/// container. No container depends on these mounts, so they can be added to a running pod. `VolumeManager` adds its own
/// mounts beside them.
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

  /// Does nothing for an entry that is there already. Blocks.
  func add(_ entry: Entry) throws(SystemError) {
    let place: String = "\(path)/\(entry.kind.rawValue)/\(entry.name)"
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
    guard let path = Disk.target(ofLink: kubeletLink(uid)) else { return }
    try KubeletPodFolder(path: path).remove()
    unlink(kubeletLink(uid))
  }
}
