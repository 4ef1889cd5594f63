import CLinux
import Glibc
import HTTPServer
import HostEnvironment
import Linux
import Synchronization

/// `/doctor` of the node's port: the output of `martlet doctor --json`.
///
/// The checks run in a child process, so a check that hangs doesn't affect the agent. Only one such process runs at a
/// time. All requests that arrive while it runs, or shortly afterwards, share its report.
final class DoctorEndpoint: Sendable {
  private enum Limits {
    static let reuse: Duration = .seconds(2)
    /// How long to wait for the report: longer than the doctor's own timeout, but shorter than the API server's.
    static let milliseconds: Int32 = 28_000
    static let reportBytes: Int = 1 << 20
  }

  private let current: Mutex<Task<[UInt8], any Error>?> = Mutex(nil)

  func respond(node: String, directory: String) async -> HTTPResponse {
    let run = current.withLock { current in
      let run = current ?? Task { try await self.run(node: node, directory: directory) }
      current = run
      return run
    }
    do {
      return HTTPResponse(status: 200, fields: ["Content-Type": "application/json"], body: .bytes(try await run.value))
    } catch { return .text(500, "\(error)") }
  }

  private func run(node: String, directory: String) async throws -> [UInt8] {
    var started: pid_t?
    defer {
      Task { [started] in
        // A process that is blocked on a dead disk can't exit. Its result is reused until it does.
        if let started {
          kill(-started, SIGKILL)
          _ = await ChildReaper().wait(for: started)
        }
        try? await Task.pause(for: Limits.reuse)
        current.withLock { $0 = nil }
      }
    }
    let (pid, pipe) = try await Disk.onThread { try Self.start(node: node, directory: directory) }
    started = pid
    return try await Disk.onThread {
      try Descriptor(owning: pipe).readLine(upTo: Limits.reportBytes, milliseconds: Limits.milliseconds)
    }
  }

  private static func start(node: String, directory: String) throws -> (pid: pid_t, output: Int32) {
    // Use `/proc/self/exe`, because an upgrade may have put another version at the executable's path.
    var child = ChildProcess("/proc/self/exe", ["doctor", "--json", "--data-dir", directory, "--node-name", node])
    var ends: [Int32] = [-1, -1]
    try SystemError.check(clinux_pipe(&ends), "create a pipe")
    defer { close(ends[1]) }
    let output = Descriptor(owning: ends[0])
    (child.name, child.environment, child.output, child.hasOwnProcessGroup) = ("martlet", nil, ends[1], true)
    // The node may have a network namespace of its own; its supervisor has the machine's.
    let machine = Supervision.isSupervised ? NetworkNamespace(of: getppid()) : nil
    defer { withExtendedLifetime(machine) {} }
    child.networkNamespace = machine?.descriptor ?? -1
    let pid = try child.start()
    return (pid, output.release())
  }
}

extension Descriptor {
  /// Reads one line, blocking. The peer must send nothing after the line until it gets the next request.
  ///
  /// - Parameter milliseconds: the longest time to wait for more data.
  public func readLine(upTo limit: Int, milliseconds: Int32) throws(SystemError) -> [UInt8] {
    var line: [UInt8] = []
    while line.last != UInt8(ascii: "\n") {
      var wait = pollfd(fd: number, events: Int16(POLLIN), revents: 0)
      let ready = poll(&wait, 1, milliseconds)
      if ready < 0, errno == EINTR { continue }
      guard ready > 0 else { throw SystemError("read the answer", number: ETIMEDOUT) }
      let piece = try read(upTo: 1 << 16)
      line += piece
      guard !piece.isEmpty, line.count <= limit else {
        throw SystemError("read the answer", number: piece.isEmpty ? ECONNRESET : EMSGSIZE)
      }
    }
    return line
  }
}
