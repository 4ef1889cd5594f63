import CLinux
import Foundation
import KubeAPI
import Linux
import Primitives

/// Runs `martlet list-deleted` for the API server.
///
/// A replay of the archive rebuilds the store's state. In a child process, its memory goes back to the machine at the
/// end, and a hung disk or a lack of memory doesn't take the API server along.
enum ListDeletedProcess {
  private enum Limits {
    /// The longest silence of the process, which prints only at its end.
    static let milliseconds: Int32 = 600_000
    static let outputBytes: Int = 16 << 20
    /// The state's values beyond this go to temporary files.
    static let memoryBytes: Int = 256 << 20
    /// Added to the API server's nice value, which is -10 under `martlet up`, so that the other parts come first.
    static let niceness: Int32 = 19
  }

  /// Returns the list, with the lines of standard error among its warnings.
  static func run(_ flags: [String]) async throws -> Value {
    let output: [UInt8] = try await withCheckedThrowingContinuation { continuation in
      // The child inherits the nice value of the thread that starts it, and an unprivileged thread can't take it back.
      Thread.detachNewThread {
        nice(Limits.niceness)
        continuation.resume(with: Result { try capture(flags) })
      }
    }
    let lines: [String] = output.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
    guard var list = lines.last.flatMap({ try? Value(json: $0) }), list.has("items") else {
      throw StartFailure(lines.last.map(message) ?? "the reader was killed, probably for lack of memory")
    }
    list["warnings"] = Value(list["warnings"].strings + lines.dropLast().map(message))
    return list
  }

  private static func message(_ line: String) -> String { String(line.trimmingPrefix("martlet: ").prefix(1_000)) }

  /// Returns all that the process prints. Blocks until it has ended, so that replays never pile up on a dead disk.
  private static func capture(_ flags: [String]) throws -> [UInt8] {
    // An upgrade may have put another version at the executable's path.
    var child: ChildProcess = ChildProcess(
      "/proc/self/exe", ["list-deleted", "--memory-budget-bytes=\(Limits.memoryBytes)"] + flags)
    var ends: [Int32] = [-1, -1]
    try SystemError.check(clinux_pipe(&ends), "create a pipe")
    let output: Descriptor = Descriptor(owning: ends[0])
    (child.name, child.environment, child.output, child.error) = ("martlet", nil, ends[1], ends[1])
    let started: Result<pid_t, any Error> = Result { try child.start() }
    close(ends[1])
    let pid: pid_t = try started.get()
    defer {
      kill(pid, SIGKILL)
      ChildProcess.wait(for: pid)
    }
    try? Disk.setIfPresent("/proc/\(pid)/oom_score_adj", to: "1000")
    return try readAll(output)
  }

  /// Blocks until the process closes the pipe.
  private static func readAll(_ pipe: borrowing Descriptor) throws -> [UInt8] {
    var bytes: [UInt8] = []
    while bytes.count <= Limits.outputBytes {
      var wait: pollfd = pollfd(fd: pipe.number, events: Int16(POLLIN), revents: 0)
      let ready: Int32 = poll(&wait, 1, Limits.milliseconds)
      if ready < 0, errno == EINTR { continue }
      guard ready > 0 else { throw StartFailure("the replay took more than \(Limits.milliseconds / 60_000) minutes") }
      let piece: [UInt8] = try pipe.read(upTo: 1 << 16)
      if piece.isEmpty { return bytes }
      bytes += piece
    }
    throw StartFailure("the list has more than \(Limits.outputBytes) bytes")
  }
}
