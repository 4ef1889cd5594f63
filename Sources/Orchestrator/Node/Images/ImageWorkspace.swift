import Glibc
import Linux

/// The temporary files of one import or unpack, and its claim on the images that it is adding.
///
/// Unpacking takes minutes, so it runs without the store's lock. Sweeps and removals spare a locked folder, and the
/// blobs and layers of a locked manifest. The kernel releases both kinds of locks if the process dies.
final class ImageWorkspace {
  let path: String
  private var locks: [Int32] = []

  private init(path: String) { self.path = path }

  static func open<Result>(in store: ImageStore, _ work: (ImageWorkspace) throws -> Result) throws -> Result {
    let workspace: ImageWorkspace = ImageWorkspace(path: "\(store.staging)/\(UInt64.random(in: 0...UInt64.max))")
    defer {
      try? Disk.removeTree(workspace.path)
      for lock in workspace.locks { close(lock) }
    }
    try store.locked {
      try store.removeAbandonedWorkspaces()
      try Disk.makeDirectories(workspace.path, mode: 0o700)
      try workspace.hold(workspace.path)
    }
    return try work(workspace)
  }

  /// Locks a path against removal. The caller holds the store's lock, so no removal in progress can miss this lock.
  func hold(_ path: String) throws(SystemError) { locks.append(try ImageStore.sharedLock(on: path)) }
}
