import CLinux
import Glibc
import HTTP1Client
import Linux

/// Runs the machine's programs for file systems, such as `mount` and `mkfs`. Cancellation kills the program.
enum MountCommand {
  private static let reaper: ChildReaper = ChildReaper()

  /// `accepts` says which exit statuses are a success, and `hasEffect` checks a program that reported one.
  static func run(
    _ name: String, _ arguments: [String], timeout: Duration = VolumeManager.Limits.call, advice: String? = nil,
    accepts: (Int32) -> Bool = { $0 == 0 }, hasEffect: () -> Bool = { true }
  ) async throws {
    guard let program = Executable.find(name) else { throw MountError("the program '\(name)' is not installed") }
    // A pipe would fill up and stop a program that prints much, as `fsck` may.
    let output: Int32 = try SystemError.check(clinux_memory_file(), "memfd_create", program)
    defer { close(output) }
    var child = ChildProcess(program, arguments)
    child.environment = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"]
    (child.output, child.error, child.hasOwnProcessGroup) = (output, output, true)
    let pid = try child.start()
    let code = await within(timeout) {
      await withTaskCancellationHandler {
        await reaper.wait(for: pid) ?? -1
      } onCancel: {
        kill(-pid, SIGKILL)
      }
    }
    if let code, accepts(code), hasEffect() { return }
    var bytes: [UInt8] = [UInt8](repeating: 0, count: VolumeManager.Limits.outputBytes)
    let count: Int = max(0, pread(output, &bytes, bytes.count, 0))
    var message: String = "\(name) failed: " + (code.map { "exit status \($0)" } ?? "timed out")
    message += ": \(name) \(arguments.joined(separator: " ")): "
    // `kubectl get events` shows only the first line.
    message += String(decoding: bytes[..<count], as: UTF8.self).split(whereSeparator: \.isWhitespace).joined(
      separator: " ")
    throw MountError(message + (advice.map { " (\($0))" } ?? ""))
  }
}
