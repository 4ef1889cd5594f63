import Containers
import Glibc
import Linux
import Logging
import Primitives

/// The directory in which plug-ins look for a kubelet: `--root-dir`.
///
/// Plug-in manifests hard-code `/var/lib/kubelet`, and a machine has only one such directory. The first node to start
/// claims it. Any other node uses `kubelet` in its data directory, and substitutes that when its pods mount the
/// standard path.
public struct KubeletDirectory: Sendable {
  static let standard: String = "/var/lib/kubelet"
  /// These subdirectories must exist, because plug-in manifests mount them with `type: Directory`.
  static let folders: [String] = ["pods", "plugins", "plugins_registry"]
  /// A symlink to the data directory of the node that owns the kubelet directory. It outlasts the agent, as mounts do.
  private static let ownerLink: String = "/martlet-node"

  public let path: String
  /// Whether it takes the place of the standard directory for this node's pods.
  let isSubstitute: Bool

  init(in dataDirectory: String) {
    path = (Disk.realPath(dataDirectory) ?? dataDirectory) + "/kubelet"
    isSubstitute = true
  }

  /// - Parameter given: an absolute path, `private`, or nil for the standard directory if that is free.
  public init(claiming given: String?, dataDirectory: String, logger: Logger) throws {
    let own = KubeletDirectory(in: dataDirectory)
    // If the previous agent used the private directory, keep using it: running drivers have it mounted.
    guard given != "private", given != nil || !Disk.exists(own.path + "/plugins_registry") else {
      self = own
      return
    }
    do {
      self = try KubeletDirectory(taking: given ?? Self.standard, for: Disk.realPath(dataDirectory) ?? dataDirectory)
    } catch {
      guard given == nil else { throw StartFailure("--root-dir", cause: error) }
      logger.notice(
        "plug-ins must use the fallback {path}: {error}", metadata: ["path": "\(own.path)", "error": "\(error)"])
      self = own
    }
  }

  private init(taking directory: String, for owner: String) throws {
    try Disk.makeDirectories(directory)
    // Several nodes of a machine may start at once.
    let lock = try Descriptor(opening: directory, O_RDONLY | O_DIRECTORY)
    try lock.lockExclusively(directory)
    defer { flock(lock.number, LOCK_UN) }
    path = directory
    isSubstitute = false
    let link = directory + Self.ownerLink
    if let other = Disk.target(ofLink: link) {
      if other == owner { return }
      if Disk.mayExist(other) { throw StartFailure("\(directory) belongs to the node in \(other)") }
    }
    if isUsedByKubelet { throw StartFailure("\(directory) belongs to a kubelet") }
    try Disk.makeDirectories(owner)
    unlink(link)
    guard symlink(owner, link) == 0 else { throw SystemError("symlink", link) }
  }

  /// Every kubelet writes this file at its start.
  private var isUsedByKubelet: Bool { Disk.mayExist(path + "/cpu_manager_state") }

  /// Removes the folders of unknown pods, whose mounts remain when a data directory is deleted without a cleanup.
  func removePodFolders(except known: Set<String>) {
    for uid in Disk.names(in: path + "/pods") where !known.contains(uid) && !isUsedByKubelet {
      try? KubeletPodFolder(path: "\(path)/pods/\(uid)").remove()
    }
  }

  /// Leaves the standard directory to the next node, unless volumes are still set up in it.
  static func release(by dataDirectory: String) {
    guard let owner = Disk.target(ofLink: standard + ownerLink), owner == Disk.realPath(dataDirectory),
      (try? Disk.list(standard + "/pods")) == []
    else { return }
    unlink(standard + ownerLink)
    unlink(standard + "/pods-api/pods-api.sock")
    for folder in (folders + ["device-plugins", "pod-resources", "pods-api"]).map({ "\(standard)/\($0)" }) {
      // An agent that was killed leaves its socket.
      unlink(folder + "/kubelet.sock")
      rmdir(folder)
    }
    rmdir(standard)
  }

  /// Maps a path that a pod or a plug-in names to the real path on this node.
  func resolve(_ named: String) -> String {
    guard isSubstitute, (named + "/").hasPrefix(Self.standard + "/") else { return named }
    return path + named.dropFirst(Self.standard.count)
  }

  /// Mounts a substitute directory under its real path as well as the standard path, because calls to a driver contain
  /// the node's real paths.
  func addingRealPaths(to mounts: [ContainerConfiguration.Mount]) -> [ContainerConfiguration.Mount] {
    mounts
      + mounts.compactMap { mount in
        var copy = mount
        copy.target = resolve(mount.target)
        return copy.target != mount.target && mount.source.hasPrefix(path) ? copy : nil
      }
  }
}
