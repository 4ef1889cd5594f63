import CLinux
import Glibc
import KubeAPI
import Linux

/// The program of a network plug-in. It is polled, so that any number of them can hang without taking a thread.
struct CNIPlugin: Sendable {
  private enum Limits {
    /// The maximum size of standard output, and the amount of standard error that is kept.
    static let outputBytes: Int = 1 << 20
    /// How much of a plug-in's error message goes into an event.
    static let messageBytes: Int = 800
    static let longestPause: Duration = .milliseconds(100)
  }

  private let type: String
  private let path: String

  init(_ plugin: Value, in directories: [String]) throws {
    let type = plugin["type"].string ?? ""
    guard let path = directories.map({ "\($0)/\(type)" }).first(where: Disk.exists) else {
      throw RuntimeError(.network, "failed to find plugin \"\(type)\" in path [\(directories.joined(separator: " "))]")
    }
    (self.type, self.path) = (type, path)
  }

  /// Runs ADD, which has a result, or DEL. A timeout or a cancellation kills the plug-in and its children.
  func call(_ command: String, input: Value, environment: [String], timeout: Duration) async throws -> Value {
    do {
      let (code, streams) = try await run(input, environment + ["CNI_COMMAND=" + command], timeout)
      let answer = (try? Value(json: streams[0])) ?? .null
      if code == 0, command == "DEL" || !answer.members.isEmpty { return answer }
      let words = [answer["msg"].string, answer["details"].string].compactMap { $0 }.joined(separator: "; ")
      let printed = String(decoding: streams.joined(), as: UTF8.self).trimmingSpace
      let message = words.isEmpty ? "\(code == 0 ? "invalid result" : "exit code \(code)"): \(printed)" : words
      throw RuntimeError(.network, message.keepingEnds(within: Limits.messageBytes).escapingControls)
    } catch {
      throw RuntimeError(.network, "plugin type=\"\(type)\" failed (\(command == "DEL" ? "delete" : "add")): \(error)")
    }
  }

  private func run(_ input: Value, _ environment: [String], _ timeout: Duration) async throws -> (Int32, [[UInt8]]) {
    var pipes: [Int32] = []
    defer { for pipe in pipes { close(pipe) } }
    let pid = try start(input, environment, pipes: &pipes)
    let began = ContinuousClock.now
    var streams: [[UInt8]] = [[], []]
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    do {
      while true {
        var (code, signal): (Int32, Int32) = (-1, 0)
        let hasEnded = clinux_reap(pid, &code, &signal) != 0
        // One read empties a pipe. A daemon that the plug-in has started may keep it open.
        for (index, pipe) in pipes.enumerated() {
          let count = read(pipe, &buffer, buffer.count)
          if count > 0, streams[index].count <= Limits.outputBytes { streams[index] += buffer[..<count] }
        }
        if hasEnded { return (code, streams) }
        guard streams[0].count <= Limits.outputBytes else {
          throw RuntimeError(.network, "more than \(Limits.outputBytes) bytes of output")
        }
        guard .now - began < timeout else { throw RuntimeError(.network, "no answer within \(timeout)") }
        try await Task.sleep(for: min(.milliseconds(2) + (.now - began) / 10, Limits.longestPause))
      }
    } catch {
      kill(-pid, SIGKILL)
      Task { await ChildReaper().wait(for: pid) }
      throw error
    }
  }

  /// - Parameter pipes: gets standard output and error, which the caller closes.
  private func start(_ input: Value, _ environment: [String], pipes: inout [Int32]) throws -> pid_t {
    // Standard input is a file, not a pipe, so that a plug-in that reads nothing can't block the writer.
    let file = Descriptor(owning: try SystemError.check(clinux_memory_file(), "create a file in memory"))
    try file.writeAll(input.json)
    lseek(file.number, 0, SEEK_SET)
    var theirs = [file.release()]
    defer { for descriptor in theirs { close(descriptor) } }
    for _ in 0..<2 {
      var ends: [Int32] = [-1, -1]
      try SystemError.check(clinux_pipe(&ends), "create a pipe")
      pipes.append(ends[0])
      theirs.append(ends[1])
    }
    var program = ChildProcess(path, [])
    let search = getenv("PATH").map { String(cString: $0) + ":" } ?? ""
    program.environment = environment + ["PATH=\(search)/usr/sbin:/usr/bin:/sbin:/bin"]
    (program.input, program.output, program.error) = (theirs[0], theirs[1], theirs[2])
    program.hasOwnProcessGroup = true
    return try program.start()
  }
}
