import CLinux
import Glibc
import HTTPServer
import Linux
import Synchronization

/// A program to be run in a container that runs already.
public struct ExecRequest: Sendable, Equatable {
  public var command: [String]
  /// With a terminal, output and errors are one stream.
  public var hasTerminal = false
  public var hasInput = false
  public var hasOutput = true
  public var hasError = true
  /// Whether killing the program also kills its children. A user's shell may have started some that are meant to stay.
  var endsWithChildren: Bool = false

  public init(_ command: [String]) { self.command = command }
}

/// How a program that was run in a container ended.
public enum ExecEnd: Sendable, Equatable {
  case exited(Int32)
  /// It could not be started: the runtime's words.
  case failed(String)
}

/// A program that runs in a container beside its own, and the ends of its streams.
public final class ExecSession: Sendable {
  public let input: ByteStream?
  public let output: ByteStream?
  /// Nil with a terminal.
  public let error: ByteStream?
  /// The terminal's own descriptor; -1 without one.
  private let terminal: Mutex<Int32>
  private let end: Task<ExecEnd, Never>
  private let onKill: @Sendable () -> Void

  init(
    input: ByteStream?, output: ByteStream?, error: ByteStream?, terminal: Int32,
    end: Task<ExecEnd, Never>, onKill: @escaping @Sendable () -> Void
  ) {
    self.input = input
    self.output = output
    self.error = error
    self.terminal = Mutex(terminal)
    self.end = end
    self.onKill = onKill
  }

  deinit { close() }

  public func waitForEnd() async -> ExecEnd { await end.value }

  /// Tells the program how large its terminal is, in characters.
  public func resize(columns: UInt16, rows: UInt16) {
    terminal.withLock { if $0 >= 0 { _ = clinux_set_window_size($0, columns, rows) } }
  }

  /// Ends the program, if it still runs.
  public func kill() { onKill() }

  /// Closes this side of the streams.
  public func close() {
    input?.close()
    output?.close()
    error?.close()
    terminal.withLock { descriptor in
      if descriptor >= 0 { Glibc.close(descriptor) }
      descriptor = -1
    }
  }
}

/// A program took longer than it may.
public struct ExecTimeout: Error {}

extension CrunRuntime {
  public func streams(of id: ContainerID, _ request: ExecRequest) async throws -> any RunningCommand {
    guard request.command.isEmpty else { return try await execute(id, request) }
    return try await attach(id, input: request.hasInput, output: request.hasOutput, error: request.hasError)
  }

  public func run(
    _ command: [String], in id: ContainerID, timeout: Duration, outputLimit: Int
  ) async throws -> (end: ExecEnd, output: [UInt8]) {
    var request: ExecRequest = ExecRequest(command)
    request.endsWithChildren = true
    let session = try await execute(id, request)
    let streams: [ByteStream] = [session.output, session.error].compactMap(\.self)
    let output = OutputCollector(limit: outputLimit)
    return try await withThrowingTaskGroup(of: ExecEnd?.self) { group in
      for stream in streams {
        group.addTask {
          while let piece = try? await stream.read() { output.add(piece) }
          output.endedStreams.add(1, ordering: .sequentiallyConsistent)
          return nil
        }
      }
      group.addTask { await session.waitForEnd() }
      group.addTask {
        try await Task.sleep(for: timeout)
        throw ExecTimeout()
      }
      defer {
        group.cancelAll()
        session.close()
      }
      do {
        while let result = try await group.next() {
          guard let end = result else { continue }
          // What it printed last may still be on its way; what others in the container keep open is not
          // waited for.
          for _ in 0..<20 where output.endedStreams.load(ordering: .sequentiallyConsistent) < streams.count {
            try? await Task.sleep(for: .milliseconds(5))
          }
          return (end, output.bytes)
        }
        return (.failed("no exit status"), output.bytes)
      } catch {
        session.kill()
        throw error
      }
    }
  }
}

private final class OutputCollector: Sendable {
  /// Counted by the readers, because a stream that has ended may still hold its last piece.
  let endedStreams: Atomic<Int> = Atomic(0)
  private let state = Mutex<[UInt8]>([])
  private let limit: Int
  init(limit: Int) { self.limit = limit }
  func add(_ piece: [UInt8]) {
    state.withLock { $0 += piece.prefix(max(0, limit - $0.count)) }
  }
  var bytes: [UInt8] { state.withLock { $0 } }
}

extension ExecSession: RunningCommand {
  /// Output that a program's descendants hold open is waited for so many looks after its end, and after anything came.
  /// Looks and not time: an agent that was kept from running has not seen yet what lies in the pipe.
  private static let drainLooks = 50
  /// How often an abandoned terminal is checked for a shell that waits at its prompt.
  private static let promptInterval: Duration = .seconds(2)

  public func pump(
    _ send: @escaping @Sendable ([UInt8], _ isError: Bool) async throws -> Void
  ) async -> ExecEnd {
    let activity = PumpActivity()
    // This task may outlive the session: a closed pipe would kill the program's descendants at their next write.
    Task {
      await withTaskGroup(of: Void.self) { group in
        for (stream, isError) in [(output, false), (error, true)] {
          guard let stream else { continue }
          group.addTask { await Self.pass(stream, activity) { try await send($0, isError) } }
        }
      }
      activity.finish()
      _ = await waitForEnd()
      close()
    }
    let end = await waitForEnd()
    var quietLooks = 0
    while quietLooks < Self.drainLooks, !activity.isFinished {
      try? await Task.sleep(for: .milliseconds(10))
      quietLooks = activity.moved() ? 0 : quietLooks + 1
    }
    activity.finish()
    endInput()
    return end
  }

  /// Reads a stream to its end. Output that nobody takes is dropped at a megabyte a second, so that a program can
  /// finish its work, but an endless one costs little.
  private static func pass(
    _ stream: ByteStream, _ activity: PumpActivity, to send: ([UInt8]) async throws -> Void
  ) async {
    while let piece: [UInt8] = try? await stream.read() {
      var isTaken: Bool = false
      if activity.beginSending() {
        isTaken = (try? await send(piece)) != nil
        activity.endSending(isTaken: isTaken)
      }
      if !isTaken { try? await Task.sleep(for: .microseconds(piece.count)) }
    }
  }

  public func write(_ bytes: [UInt8]) async throws { try await input?.write(bytes) }
  public func endInput() { input?.close() }

  /// The program goes on, as under containerd: a lost connection must not cut a migration short. Only a shell that
  /// waits at its prompt is hung up, since nobody can ever type there again.
  public func abandon() {
    endInput()
    Task {
      while terminal.withLock({ $0 >= 0 }), (try? await Task.sleep(for: Self.promptInterval)) != nil {
        let foreground: pid_t = terminal.withLock { $0 >= 0 ? tcgetpgrp($0) : -1 }
        if foreground > 1, Self.isIdleShell(foreground) { Glibc.kill(foreground, SIGHUP) }
      }
    }
  }

  /// Whether a process is a shell without a script, which sleeps and has no children.
  private static func isIdleShell(_ pid: pid_t) -> Bool {
    func text(_ name: String) -> String? {
      (try? Disk.read("/proc/\(pid)/\(name)", limit: 64 << 10)).map { String(decoding: $0, as: UTF8.self) }
    }
    let words: [Substring] = text("cmdline")?.split(separator: "\0") ?? []
    guard let name: Substring = words.first?.split(separator: "/").last?.trimmingPrefix("-") else { return false }
    return ["sh", "ash", "bash", "dash", "ksh", "zsh"].contains(String(name))
      && words.dropFirst().allSatisfy { ["-i", "-l", "--login"].contains(String($0)) }
      && text("task/\(pid)/children") == "" && text("stat")?.contains(") S ") == true
  }
}

/// Whether output still moves.
private final class PumpActivity: Sendable {
  private struct State {
    var sending = 0
    var hasMoved = false
    var isFinished = false
  }
  private let state = Mutex(State())

  /// Returns false once the session takes no more output.
  func beginSending() -> Bool {
    state.withLock { state in
      if !state.isFinished { state.sending += 1 }
      return !state.isFinished
    }
  }
  func endSending(isTaken: Bool) {
    state.withLock { state in
      state.sending -= 1
      if isTaken { state.hasMoved = true }
    }
  }
  func finish() { state.withLock { $0.isFinished = true } }

  /// All output has been handed on, or is no longer waited for.
  var isFinished: Bool { state.withLock { $0.isFinished } }

  /// Whether anything came since the last call, or is on its way: a client that is slow to read is waited for.
  func moved() -> Bool {
    state.withLock { state in
      defer { state.hasMoved = false }
      return state.hasMoved || state.sending > 0
    }
  }
}
