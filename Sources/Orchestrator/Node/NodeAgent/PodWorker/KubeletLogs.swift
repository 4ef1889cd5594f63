import CLinux
import Containers
import Glibc
import Linux

/// Shows the pods' logs where log shippers look for a kubelet's.
///
/// ```
/// /var/log/pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log
/// /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log       a link to the former
/// ```
///
/// The files stay in the data directory, whose disk the eviction manager watches. Both directories are bind mounts: a
/// link into the data directory would dangle in a container that mounts only `/var/log`.
struct KubeletLogs: Sendable {
  let paths: PodPaths

  private static let root: String = "/var/log"
  private static let pods: String = root + "/pods"

  private var links: String { paths.root + "/runtime/log-links" }
  private var directories: [(own: String, place: String)] {
    [(paths.logs, Self.pods), (links, Self.root + "/containers")]
  }

  /// - Throws: EBUSY where another node or a kubelet uses the directories.
  func mount() throws(SystemError) {
    for (own, _) in directories { try Disk.makeDirectories(own) }
    // Several nodes of a machine may start at once.
    let lock = try Descriptor(opening: Self.root, O_RDONLY | O_DIRECTORY)
    guard flock(lock.number, LOCK_EX | LOCK_NB) == 0 else { throw SystemError("lock", Self.root) }
    defer { flock(lock.number, LOCK_UN) }
    for (own, place) in directories where !Disk.isSameFile(own, place) {
      // Unmount a stale mount of a data directory that was deleted without a cleanup.
      var info = stat()
      if stat(place, &info) == 0, info.st_nlink == 0 { _ = clinux_unmount_lazily(place) }
      try Disk.makeDirectories(place)
      guard Disk.kind(place) == .directory, Disk.names(in: place).isEmpty,
        !MountTable.places(below: Self.root).contains(Disk.realPath(place) ?? place)
      else { throw SystemError("mount", place, number: EBUSY) }
      try SystemError.check(clinux_mount(own, place, nil, CLINUX_MOUNT_BIND, nil), "mount", place)
    }
  }

  func unmount() {
    for (own, place) in directories where Disk.isSameFile(own, place) {
      if clinux_unmount_lazily(place) == 0 { rmdir(place) }
    }
  }

  /// If the machine's log directories belong to another node, redirects a container's mounts of them to this node's
  /// logs.
  func showingOwnLogs(in mounts: [ContainerConfiguration.Mount]) -> [ContainerConfiguration.Mount] {
    var result = mounts
    for (index, mount) in mounts.enumerated()
    where mount.source.hasPrefix(Self.root) && mount.part.isEmpty && mount.propagation != .both {
      for (own, place) in directories where Disk.exists(own) && !Disk.isSameFile(own, place) {
        if Disk.isSameFile(mount.source, place) { result[index].source = own }
        guard Disk.isSameFile(mount.source, Self.root), Disk.kind(place) == .directory else { continue }
        var inner = mount
        (inner.source, inner.target) = (own, mount.target + place.dropFirst(Self.root.count))
        if !mounts.contains(where: { $0.target == inner.target }) { result.append(inner) }
      }
    }
    return result
  }

  /// - Parameter log: the path of the container's log file, as ``PodPaths`` builds it.
  func link(_ log: String, of id: ContainerID) {
    let names = Array(log.split(separator: "/").suffix(3))
    guard names.count == 3, case let pod = names[0].split(separator: "_"), pod.count == 3 else { return }
    // A file name has at most 255 bytes.
    let name = "\(pod[1])_\(pod[0])_\(names[1])-\(id)".prefix(251)
    symlink("\(Self.pods)/\(names.joined(separator: "/"))", "\(links)/\(name).log")
  }

  func removeDanglingLinks() {
    for link in Disk.names(in: links).map({ "\(links)/\($0)" }) {
      guard let target = Disk.target(ofLink: link) else { continue }
      if !Disk.exists(paths.logs + target.dropFirst(Self.pods.count)) { unlink(link) }
    }
  }
}
