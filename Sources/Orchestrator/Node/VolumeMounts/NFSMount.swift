import CLinux
import Glibc
import HTTP1Client
import KubeAPI
import Linux

/// Mounts by the machine's `mount`, whose helper resolves the server's name and negotiates the version.
enum NFSMount {
  static func arguments(_ request: MountRequest, target: String) throws -> [String] {
    var server = request.source["server"].string ?? ""
    guard server.utf8.first != UInt8(ascii: "-") else { throw MountError("\"\(server)\" is not a valid NFS server") }
    guard !request.isBlock else { throw MountError("an nfs volume can't have volumeMode Block") }
    if server.contains(":"), !server.hasPrefix("[") { server = "[\(server)]" }
    let options = request.mountOptions + (request.isReadOnly ? ["ro"] : [])
    let flags: [String] = options.isEmpty ? [] : ["-o", options.joined(separator: ",")]
    let arguments: [String] = ["-t", "nfs"] + flags + ["\(server):\(request.source["path"].string ?? "")", target]
    // A NUL would end its argument early, and cut off the option `ro`.
    guard !arguments.joined().utf8.contains(0) else { throw MountError("the volume's source or options contain a NUL") }
    return arguments
  }

  /// Cancellation kills the command.
  static func mount(_ request: MountRequest, target: String) async throws {
    if MountTable.isMountPoint(target) { return }
    let advice: String? = Disk.exists("/sbin/mount.nfs") ? nil : "install nfs-common or nfs-utils on the node"
    // With the option `bg` the command succeeds without a mount.
    try await MountCommand.run(
      "mount", arguments(request, target: target), advice: advice, hasEffect: { MountTable.isMountPoint(target) })
  }
}

/// Unmounts lazily. The kernel then flushes the mounts, which never ends if their server is dead, so the wait has a
/// timeout.
func detachMounts(at paths: [String]) async {
  let (ends, signal) = AsyncStream.makeStream(of: Void.self)
  for path in paths {
    Task {
      try? await Disk.onThread { for mount in MountRecord.mounts(at: path) { _ = clinux_unmount_lazily(mount) } }
      signal.yield()
    }
  }
  _ = await within(VolumeManager.Limits.flush) { for await _ in ends.prefix(paths.count) {} }
}
