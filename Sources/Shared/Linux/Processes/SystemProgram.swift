import Foundation
import Primitives

/// A program of the system, such as `tar` or `systemctl`, run to its end. Its arguments pass through no shell.
public struct SystemProgram: Sendable {
  /// The program ran and failed.
  public struct Failure: Error, CustomStringConvertible {
    /// What it wrote to standard error.
    public let description: String
  }

  let name: String

  /// How much is kept of standard error, in bytes.
  private static let mostErrorBytes = 16_384

  public init(_ name: String) { self.name = name }

  /// The program of a running process, which `/proc` keeps even after a package has replaced the file. Nil unless root
  /// or this user owns it: another user's process must not make root run a program of that user's choice.
  public init?(ofProcess pid: pid_t) {
    name = "/proc/\(pid)/exe"
    var status: stat = stat()
    guard stat(name, &status) == 0, status.st_uid == 0 || status.st_uid == geteuid() else { return nil }
  }

  /// Blocks, and hands standard output over piece by piece.
  ///
  /// - Throws: `Failure`; `StartFailure` if the program can't be started; or the error of `receive`, after killing the
  ///   program.
  public func run(_ arguments: [String], receive: (Data) throws -> Void = { _ in }) throws {
    guard let path = name.hasPrefix("/") ? name : Executable.find(name) else {
      throw StartFailure("'\(name)' is needed and is not installed")
    }
    let errors = Pipe()
    let output = Pipe()
    var child = ChildProcess(path, arguments)
    child.name = name
    // Variables such as TAR_OPTIONS would change what the program does.
    child.environment = ["PATH=/usr/local/bin:/usr/bin:/bin", "LC_ALL=C.UTF-8"]
    child.output = output.fileHandleForWriting.fileDescriptor
    child.error = errors.fileHandleForWriting.fileDescriptor
    let pid: pid_t
    do { pid = try child.spawn() } catch { throw StartFailure("cannot start \(path)", cause: error) }
    var complaint = Data()
    do {
      try output.fileHandleForWriting.close()
      try errors.fileHandleForWriting.close()
      try withExtendedLifetime((output, errors)) {
        try Self.drain([output, errors].map(\.fileHandleForReading.fileDescriptor)) { index, piece in
          if index == 0 { try receive(piece) } else { complaint += piece.prefix(Self.mostErrorBytes - complaint.count) }
        }
      }
    } catch {
      kill(pid, SIGKILL)
      ChildProcess.wait(for: pid)
      throw error
    }
    guard ChildProcess.wait(for: pid) != 0 else { return }
    let lines = String(decoding: complaint, as: UTF8.self).split(separator: "\n")
    // ctr and iptables print their warnings before the error.
    let cause = lines.first { line in !["level=warning", "Warning:"].contains { line.contains($0) } } ?? lines.last
    throw Failure(description: cause.map(String.init) ?? "\(name) failed")
  }

  /// Blocks, and returns standard output.
  public func output(_ arguments: [String], mostBytes: Int = 1 << 20) throws -> Data {
    var all = Data()
    try run(arguments) { piece in
      all += piece
      guard all.count <= mostBytes else { throw Failure(description: "\(name) printed more than \(mostBytes) bytes") }
    }
    return all
  }

  /// Reads all pipes concurrently until each reaches EOF, so that the program never blocks on a full pipe.
  private static func drain(_ descriptors: [CInt], receive: (_ index: Int, Data) throws -> Void) throws {
    var watched = descriptors.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
    let number = nfds_t(watched.count)
    let capacity = 1 << 16
    var buffer = [UInt8](repeating: 0, count: capacity)
    while watched.contains(where: { $0.fd >= 0 }) {
      if poll(&watched, number, -1) < 0 {
        guard errno == EINTR else { throw StartFailure("cannot wait for a program: \(errorText(errno))") }
        continue
      }
      for index in watched.indices where watched[index].revents != 0 {
        let count = read(watched[index].fd, &buffer, capacity)
        if count > 0 {
          try receive(index, buffer.withUnsafeBytes { Data(bytes: $0.baseAddress!, count: count) })
        } else if count == 0 || errno != EINTR {
          watched[index].fd = -1
        }
      }
    }
  }
}
