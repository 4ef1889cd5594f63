import CLinux
import Glibc
import HTTP1Client
import KubeAPI
import Linux

/// Mounts by the machine's `mount`, whose helper resolves the server's name and negotiates the version.
enum NFSMount {
  private static let reaper: ChildReaper = ChildReaper()

  static func arguments(_ request: MountRequest, target: String) throws -> [String] {
    var server = request.source["server"].string ?? ""
    guard !server.hasPrefix("-") else { throw MountError("\"\(server)\" is not a valid NFS server") }
    guard !request.isBlock else { throw MountError("an nfs volume can't have volumeMode Block") }
    if server.contains(":"), !server.hasPrefix("[") { server = "[\(server)]" }
    let options = request.mountOptions + (request.isReadOnly ? ["ro"] : [])
    let flags: [String] = options.isEmpty ? [] : ["-o", options.joined(separator: ",")]
    return ["-t", "nfs"] + flags + ["\(server):\(request.source["path"].string ?? "")", target]
  }

  /// Cancellation kills the command.
  static func mount(_ request: MountRequest, target: String) async throws {
    if MountTable.isMountPoint(target) { return }
    let arguments = try arguments(request, target: target)
    guard let program = Executable.find("mount") else { throw MountError("the program 'mount' is not installed") }
    var ends: [Int32] = [-1, -1]
    try SystemError.check(clinux_pipe(&ends), "pipe", program)
    defer { for end in ends { close(end) } }
    // A daemon that the helper starts may keep the pipe open.
    _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
    var child = ChildProcess(program, arguments)
    child.environment = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"]
    (child.output, child.error, child.hasOwnProcessGroup) = (ends[1], ends[1], true)
    let pid = try child.start()
    let code = await within(VolumeManager.Limits.call) {
      await withTaskCancellationHandler {
        await reaper.wait(for: pid) ?? -1
      } onCancel: {
        kill(-pid, SIGKILL)
      }
    }
    // With the option `bg` the command succeeds without a mount.
    if code == 0, MountTable.isMountPoint(target) { return }
    var bytes = [UInt8](repeating: 0, count: VolumeManager.Limits.outputBytes)
    let count = max(0, read(ends[0], &bytes, bytes.count))
    var message = "mount failed: " + (code.map { "exit status \($0)" } ?? "timed out")
    message += ": mount \(arguments.joined(separator: " ")): "
    message += String(decoding: bytes[..<count], as: UTF8.self).trimmingSpace
    if !Disk.exists("/sbin/mount.nfs") { message += " (install nfs-common or nfs-utils on the node)" }
    throw MountError(message)
  }
}

/// Takes mounts out of the tree. The kernel then flushes them, for ever if their server is dead, so the wait is limited.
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
