import CLinux
import Glibc
import HTTP1Client
import Linux

/// Runs the machine's programs for file systems, such as `mount` and `mkfs`. Cancellation kills the program.
enum MountCommand {
  private static let reaper: ChildReaper = ChildReaper()

  /// `hasEffect` checks a program that reported success.
  static func run(
    _ name: String, _ arguments: [String], timeout: Duration = VolumeManager.Limits.call, advice: String? = nil,
    hasEffect: () -> Bool = { true }
  ) async throws {
    guard let program = Executable.find(name) else { throw MountError("the program '\(name)' is not installed") }
    var ends: [Int32] = [-1, -1]
    try SystemError.check(clinux_pipe(&ends), "pipe", program)
    defer { for end in ends { close(end) } }
    // A daemon that the helper starts may keep the pipe open.
    _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
    var child = ChildProcess(program, arguments)
    child.environment = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"]
    (child.output, child.error, child.hasOwnProcessGroup) = (ends[1], ends[1], true)
    let pid = try child.start()
    let code = await within(timeout) {
      await withTaskCancellationHandler {
        await reaper.wait(for: pid) ?? -1
      } onCancel: {
        kill(-pid, SIGKILL)
      }
    }
    if code == 0, hasEffect() { return }
    var bytes: [UInt8] = [UInt8](repeating: 0, count: VolumeManager.Limits.outputBytes)
    let count: Int = max(0, read(ends[0], &bytes, bytes.count))
    var message: String = "\(name) failed: " + (code.map { "exit status \($0)" } ?? "timed out")
    message += ": \(name) \(arguments.joined(separator: " ")): "
    // `kubectl get events` shows only the first line.
    message += String(decoding: bytes[..<count], as: UTF8.self).split(whereSeparator: \.isWhitespace).joined(
      separator: " ")
    throw MountError(message + (advice.map { " (\($0))" } ?? ""))
  }
}
