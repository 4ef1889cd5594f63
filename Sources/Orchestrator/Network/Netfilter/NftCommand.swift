import CLinux
import Dispatch
import Glibc
import Linux
import Primitives

/// Runs `nft -f -`.
public enum NftCommand {
  public struct Failure: CausedError, CustomStringConvertible {
    public var description: String
    public var cause: (any Error)?
  }

  /// How long nft may take: thousands of services take a quarter of a second.
  private static let timeoutMilliseconds: Int32 = 60_000
  /// The part of its complaints that is told.
  private static let complaintBytes = 4_096
  /// The part of a listing that is kept.
  private static let listingBytes = 16 << 20

  /// Hands a program to the kernel, as a whole or not at all.
  ///
  /// - Throws: ``Failure`` with nft's words.
  public static func run(_ script: String) async throws { _ = try await run(script, keepsOutput: false) }

  /// What nft prints for a table such as `ip martlet`.
  ///
  /// - Throws: ``Failure``, also where there is no such table.
  public static func list(table: String) async throws -> String {
    try await run("list table \(table)\n", keepsOutput: true)
  }

  /// Whether a chain such as `ip martlet services` is known to be gone. Other failures don't mean that.
  public static func isMissing(chain: String, run: (String) async throws -> Void = NftCommand.run) async -> Bool {
    do {
      try await run("list chain \(chain)\n")
      return false
    } catch {
      // nft has one exit code for all failures. If it can list the tables, the chain was the reason.
      return (try? await run("list tables\n")) != nil
    }
  }

  /// A program that removes a table, and succeeds where there is none.
  public static func removal(of table: String) -> String { "add table \(table)\ndelete table \(table)\n" }

  private static func run(_ script: String, keepsOutput: Bool) async throws -> String {
    try await withCheckedThrowingContinuation {
      (continuation: CheckedContinuation<String, any Error>) in
      // It blocks, so it gets a queue and thereby a thread of its own. The global queue would also start Dispatch's
      // monitor, which wakes the process every second from then on.
      DispatchQueue(label: "nft").async {
        continuation.resume(with: Result { try runBlocking(script, keepsOutput: keepsOutput) })
      }
    }
  }

  /// The path of nft; nil if it isn't installed.
  public static let path: String? = {
    let places = ["/usr/sbin/nft", "/sbin/nft", "/usr/bin/nft", "/usr/local/sbin/nft"]
    return places.first { access($0, X_OK) == 0 } ?? Executable.find("nft")
  }()

  private static func runBlocking(_ script: String, keepsOutput: Bool) throws -> String {
    guard let path else { throw Failure(description: "nft is not installed: apt-get install nftables") }
    var input: [Int32] = [-1, -1]
    var output: [Int32] = [-1, -1]
    guard clinux_pipe_for_input(&input) == 0 else { throw Failure(description: "cannot create a pipe") }
    guard clinux_pipe(&output) == 0 else {
      close(input[0])
      close(input[1])
      throw Failure(description: "cannot create a pipe")
    }
    defer { for descriptor in [input[1], output[0]] where descriptor >= 0 { close(descriptor) } }
    var nft = ChildProcess(path, ["-f", "-"])
    nft.input = input[0]
    nft.error = output[1]
    if keepsOutput { nft.output = output[1] }
    let pid: pid_t
    do {
      defer { for descriptor in [nft.input, nft.error] { close(descriptor) } }
      pid = try nft.spawn()
    } catch {
      throw Failure(description: "nft can't be started: \(error)").caused(by: error)
    }
    let printed = feed(Array(script.utf8), &input[1], output[0], keeping: keepsOutput ? listingBytes : complaintBytes)
    let status = ChildProcess.wait(for: pid)
    guard status == 0 else {
      throw Failure(description: printed.isEmpty ? "nft exited with status \(status)" : printed)
    }
    return printed
  }

  /// Writes the program and reads complaints at the same time, so that neither side waits for the other.
  private static func feed(_ script: [UInt8], _ input: inout Int32, _ output: Int32, keeping limit: Int) -> String {
    var rest = script[...]
    var complaint: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4_096)
    while true {
      var polls = [
        pollfd(fd: output, events: Int16(POLLIN), revents: 0),
        pollfd(fd: input, events: Int16(POLLOUT), revents: 0),
      ]
      guard poll(&polls, input >= 0 ? 2 : 1, timeoutMilliseconds) > 0 else { break }
      if input >= 0, polls[1].revents != 0 {
        let count = rest.withUnsafeBytes { write(input, $0.baseAddress, $0.count) }
        if count > 0 { rest = rest.dropFirst(count) }
        if rest.isEmpty || count < 0 && errno != EAGAIN {
          close(input)
          input = -1
        }
      }
      if polls[0].revents != 0 {
        let count = read(output, &buffer, buffer.count)
        if count == 0 || count < 0 && errno != EAGAIN { break }
        if count > 0, complaint.count < limit { complaint += buffer[..<count] }
      }
    }
    return String(decoding: complaint, as: UTF8.self)
  }
}
