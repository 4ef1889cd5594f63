import CLinux
import Glibc
import KubeAPI
import Linux
import Primitives

/// A container's working directory. Kubernetes' runtimes create a missing one, but crun does so only since 1.5.
struct WorkingDirectory: Equatable {
  /// The container's root, or the volume that holds the directory.
  var root: String
  var names: [String]

  /// Nil where nothing is to be created: at a mount point, or in a mount that is read-only or no volume.
  init?(_ document: Value, rootFileSystem: String) {
    func segments(_ path: Value) -> [String] { (path.string ?? "").pathSegments.filter { $0 != "." } }
    let path: [String] = segments(document["process"]["cwd"])
    // A bundle lists parents before what lies in them.
    let holder: Value? = document["mounts"].elements.last { path.starts(with: segments($0["destination"])) }
    if let holder, holder["type"] != "bind" || holder["options"].strings.contains("ro") { return nil }
    root = holder?["source"].string ?? rootFileSystem
    names = Array(path.dropFirst(holder.map { segments($0["destination"]).count } ?? 0))
    if names.isEmpty { return nil }
  }

  /// Creates what is missing, and never leaves ``root``.
  ///
  /// - Parameter owner: nil for the node's root.
  func create(owner: uid_t?) throws(SystemError) {
    let top: Descriptor = try Descriptor(opening: root, CLINUX_OPEN_PATH | O_DIRECTORY)
    var made: String = "."
    for name in names {
      let parent: Descriptor = try Descriptor(opening: made, inRoot: top, CLINUX_OPEN_PATH | O_DIRECTORY)
      if mkdirat(parent.number, name, 0o755) == 0, let owner {
        fchownat(parent.number, name, owner, owner, AT_SYMLINK_NOFOLLOW)
      }
      _ = parent.number
      made += "/" + name
    }
  }
}
