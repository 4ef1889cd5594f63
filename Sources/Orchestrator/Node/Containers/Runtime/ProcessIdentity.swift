import CLinux
import Glibc
import Images
import KubeAPI
import Linux

/// Identifies a process permanently: a pid can be reused, but a pid together with its start time is unique.
struct ProcessIdentity: Sendable {
  var pid: pid_t
  var startTime: UInt64

  var isAlive: Bool { startTime != 0 && clinux_process_start_time(pid) == startTime }

  init(_ pid: pid_t) {
    self.pid = pid
    startTime = clinux_process_start_time(pid)
  }

  /// The process that a file names, if it is of this boot.
  init?(file path: String) {
    guard let value = try? Disk.readJSON(path), value["bootID"].string == Machine.bootID,
      let pid = value["pid"].int.flatMap({ pid_t(exactly: $0) }), pid > 1,
      let startTime = value["startTime"].integer.flatMap({ UInt64(exactly: $0) })
    else { return nil }
    self.pid = pid
    self.startTime = startTime
  }

  var json: Value { ["pid": Value(pid), "startTime": Value(startTime), "bootID": Value(Machine.bootID)] }

  /// The path of a directory in this process's mount namespace.
  func path(_ directory: String) -> String {
    // Resolve symlinks first: an absolute symlink would lead back into the caller's mount namespace.
    "/proc/\(pid)/root" + (Disk.realPath(directory) ?? directory)
  }

  /// A pidfd, which the caller closes; nil if the process has ended.
  func open() -> Int32? {
    let process = clinux_pidfd_open(pid)
    guard process >= 0 else { return nil }
    // Check after opening: only then is it certain that the pidfd refers to this process.
    if isAlive { return process }
    close(process)
    return nil
  }

  /// Waits for the process to exit, and kills it after the timeout.
  func end(afterMilliseconds milliseconds: Int32 = 0) {
    guard let process = open() else { return }
    defer { close(process) }
    var wait = pollfd(fd: process, events: Int16(POLLIN), revents: 0)
    if poll(&wait, 1, milliseconds) > 0 { return }
    _ = clinux_pidfd_send_signal(process, SIGKILL)
    _ = poll(&wait, 1, 5_000)
  }

  /// The exit code of a process that has ended and is no child of ours; nil if the kernel doesn't report it.
  ///
  /// - Parameter process: a pidfd that was opened while the process was alive.
  static func exitCode(of pid: pid_t, process: Int32) -> Int32? {
    // Until its parent reaps it, the process is a zombie in /proc.
    var status: Int32? = ProcessStatus(of: "\(pid)")?.exitStatus
    // Once the process is reaped, PIDFD_GET_INFO has the status (since Linux 6.15). It fills 64 bytes, which begin with
    // a mask and end with the status.
    let hasExit: Int32 = 1 << 3
    var info = [hasExit] + [Int32](repeating: 0, count: 15)
    let outcome = info.withUnsafeMutableBytes { ioctl(process, 0xC040_FF0B, $0.baseAddress!) }
    if outcome == 0, info[0] & hasExit != 0 { status = info[15] }
    return status.map { $0 & 0x7F == 0 ? ($0 >> 8) & 0xFF : 128 + ($0 & 0x7F) }
  }
}
