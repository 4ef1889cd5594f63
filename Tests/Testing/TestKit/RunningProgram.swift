import CLinux
import Foundation
import Glibc
import Synchronization

/// A program that was started. It is killed when the last reference goes away.
///
/// Not Foundation's `Process`, whose children inherit the descriptors that another thread opens during the start. A pipe
/// then never ends, and neither does the socket by which `Process` learns of an exit.
public final class RunningProgram: Sendable {
  public let processID: Int32
  /// The writing end of standard input, if that is a pipe.
  public let input: FileHandle?
  private let folder: TestFolder
  private let reaped: Mutex<Int32?> = Mutex(nil)

  init(path: String, arguments: [String], input text: String?, environment: [String: String], directory: String?) throws
  {
    let folder = TestFolder()
    func file(_ name: String, _ text: String = "") throws -> FileHandle {
      let url = URL(filePath: "\(folder.path)/\(name)")
      try Data(text.utf8).write(to: url)
      return try FileHandle(forUpdating: url)
    }
    let pipe = text == nil ? Pipe() : nil
    let streams = try [pipe?.fileHandleForReading ?? file("in", text ?? ""), file("out"), file("err")]
    defer { for stream in streams { try? stream.close() } }
    processID = try Self.spawn(
      [path] + arguments, environment: ProcessInfo.processInfo.environment.merging(environment) { $1 },
      directory: directory, streams: streams.map(\.fileDescriptor))
    input = pipe?.fileHandleForWriting
    self.folder = folder
  }

  deinit { kill() }

  /// `Linux.ChildProcess` would bring NIO into the sanitizers' build of the store's core.
  private static func spawn(
    _ command: [String], environment: [String: String], directory: String?, streams: [Int32]
  ) throws -> Int32 {
    let words: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) } + [nil]
    let variables: [UnsafeMutablePointer<CChar>?] = environment.map { strdup("\($0)=\($1)") } + [nil]
    let directory: UnsafeMutablePointer<CChar>? = directory.flatMap { strdup($0) }
    defer { for text in words + variables + [directory] { free(text) } }
    var pid: Int32 = 0
    let outcome = words.withUnsafeBufferPointer { words in
      variables.withUnsafeBufferPointer { variables in
        var request = clinux_spawn_request(
          path: words[0], arguments: words.baseAddress, environment: variables.baseAddress, directory: directory,
          input: streams[0], output: streams[1], error: streams[2], new_namespaces: 0, mount_namespace: -1,
          network_namespace: -1, is_detached: 0, is_apart: 1, shared_paths: nil)
        return clinux_spawn(&request, &pid)
      }
    }
    guard outcome == 0 else { throw ProgramError("cannot start \(command[0]): \(String(cString: strerror(-outcome)))") }
    return pid
  }

  /// The exit status, or the signal's number if one ended it; nil while it runs.
  public var status: Int32? {
    reaped.withLock { status in
      // The code stays -1 if something else has reaped the child.
      var code: Int32 = -1
      var signal: Int32 = 0
      if status == nil, clinux_reap(processID, &code, &signal) != 0 { status = signal == 0 ? code : signal }
      return status
    }
  }

  public var isRunning: Bool { status == nil }
  /// Standard output so far.
  public var output: String { read("out") }
  /// Standard error so far.
  public var errors: String { read("err") }

  private func read(_ name: String) -> String {
    let data = FileManager.default.contents(atPath: "\(folder.path)/\(name)") ?? Data()
    return String(decoding: data, as: UTF8.self)
  }

  /// Waits for the end; false if it did not come in time.
  public func waitUntilExit(seconds: Double) -> Bool {
    // Asking every few milliseconds would take a twentieth of a core for as long as a script runs.
    var process = pollfd(fd: isRunning ? clinux_pidfd_open(processID) : -1, events: Int16(POLLIN), revents: 0)
    defer { if process.fd >= 0 { close(process.fd) } }
    return waitUntil(seconds: seconds, every: 0) {
      if isRunning { poll(&process, 1, 100) }
      return !isRunning
    }
  }

  /// Sends a signal to this process alone.
  public func signal(_ signal: Int32) {
    if isRunning { _ = Glibc.kill(processID, signal) }
  }

  /// Ends it with SIGKILL and waits until it is gone.
  public func kill() {
    signal(SIGKILL)
    _ = waitUntilExit(seconds: 10)
  }
}
