import Containers
import HTTPServer
import KubeAPI
import SPDY
import Synchronization

/// The protocols of "Remote command" as they differ in their last word: the newer ones tell the end as a Status, the
/// others say only what went wrong, as text.
enum CommandProtocol {
  static func end(_ status: Value, in name: String) -> [UInt8] {
    if name.hasPrefix("v4") || name.hasPrefix("v5") { return status.json }
    return status["status"].string == "Success" ? [] : Array((status["message"].string ?? "").utf8)
  }
}

/// What the client of an exec or attach sends.
enum CommandInput: Sendable, Equatable {
  case bytes([UInt8])
  case ended
  case resize(columns: UInt16, rows: UInt16)

  /// Reads `{"Width":80,"Height":24}`, or the last of several; nil for anything else, and for a size of 0.
  ///
  /// Go's decoder ignores the case of the names, and Kubernetes' JavaScript client sends them in lower case.
  init?(resize bytes: [UInt8]) {
    guard let start: Int = bytes.lastIndex(of: UInt8(ascii: "{")),
      let size: Value = try? Value(json: Array(bytes[start...]))
    else { return nil }
    func number(_ name: String) -> UInt16 {
      size.members.filter { $0.key.lowercased() == name }.last?.value.int.flatMap { UInt16(exactly: $0) } ?? 0
    }
    let (columns, rows): (UInt16, UInt16) = (number("width"), number("height"))
    guard columns > 0, rows > 0 else { return nil }
    self = .resize(columns: columns, rows: rows)
  }
}

/// Reads a client's terminal sizes. They are a stream of JSON objects, which may be split anywhere.
final class TerminalSizes: Sendable {
  /// The most that is kept of an unfinished object.
  private static let restBytes: Int = 256
  private let rest: Mutex<[UInt8]> = Mutex([])

  /// Returns the last size that these bytes complete.
  func read(_ bytes: [UInt8]) -> CommandInput? {
    rest.withLock { rest in
      let all: [UInt8] = rest + bytes
      let end: Int = all.lastIndex(of: UInt8(ascii: "}")).map { $0 + 1 } ?? 0
      rest = Array(all[end...].suffix(Self.restBytes))
      return CommandInput(resize: Array(all[..<end]))
    }
  }
}

/// The client's end of an exec or attach, whatever protocol carries it.
protocol CommandChannel: Sendable {
  /// The next thing the client sends; nil when it has gone.
  func next() async throws -> CommandInput?
  func send(_ bytes: [UInt8], isError: Bool) async throws
  /// Tells how it ended, and ends.
  func finish(_ status: Value) async
}

/// Connects a client with a command until the command ends.
enum CommandBridge {
  /// - Parameter arguments: the command line; empty for an attach.
  static func run(_ command: some RunningCommand, arguments: [String], _ channel: some CommandChannel) async {
    let input = Task {
      do {
        while let event = try await channel.next() {
          switch event {
          // A command that reads no more is not a reason to end: its output still counts.
          case .bytes(let bytes): try? await command.write(bytes)
          case .ended: command.endInput()
          case .resize(let columns, let rows): command.resize(columns: columns, rows: rows)
          }
        }
      } catch {
        // A broken connection and a closed one mean the same here.
      }
      if !Task.isCancelled { command.abandon() }
    }
    let end = await command.pump { bytes, isError in
      try await channel.send(bytes, isError: isError)
    }
    await channel.finish(status(end, of: arguments))
    input.cancel()
  }

  /// How a command ended, as clients expect it: they take the exit code from the cause. The words are containerd's.
  static func status(_ end: ExecEnd, of arguments: [String]) -> Value {
    switch end {
    case .exited(0): return ["metadata": [:], "status": "Success"]
    case .exited(let code):
      let cause: String = "error executing command [\(arguments.joined(separator: " "))], exit code \(code)"
      return [
        "metadata": [:], "status": "Failure",
        "message": Value("command terminated with non-zero exit code: \(cause)"),
        "reason": "NonZeroExitCode",
        "details": ["causes": [["reason": "ExitCode", "message": Value("\(code)")]]],
      ]
    case .failed(let message):
      let cause: String =
        (arguments.isEmpty ? "error attaching to container: " : "error executing command in container: ") + message
      return [
        "metadata": [:], "status": "Failure",
        "message": Value("Internal error occurred: \(cause)"),
        "reason": "InternalError",
        "details": ["causes": [["message": Value(cause)]]],
        "code": 500,
      ]
    }
  }
}

/// How a WebSocket's message names its channel: by its first byte, or, for clients that want text, by a digit before
/// what it carries in base64.
struct ChannelCoding: Sendable {
  let isText: Bool

  init(protocolName: String) { isText = protocolName.hasSuffix("base64.channel.k8s.io") }

  func encode(_ channel: UInt8, _ bytes: [UInt8]) -> [UInt8] {
    isText ? [UInt8(ascii: "0") &+ channel] + Array(Base64.encode(bytes).utf8) : [channel] + bytes
  }

  /// Nil for a message that isn't one.
  func decode(_ message: [UInt8]) -> (channel: UInt8, bytes: [UInt8])? {
    guard let first = message.first else { return nil }
    let rest = Array(message.dropFirst())
    guard isText else { return (first, rest) }
    guard first >= UInt8(ascii: "0"), let bytes = Base64.decode(String(decoding: rest, as: UTF8.self)) else {
      return nil
    }
    return (first - UInt8(ascii: "0"), bytes)
  }
}

/// Exec and attach over a WebSocket, whose messages belong to channels (``ChannelCoding``).
///
/// Source: Kubernetes, "Remote command" protocols v4 and v5 (`v5.channel.k8s.io` adds channel 255, by which
/// one half of a channel is closed), and the first one, which a client that names none speaks as well.
final class WebSocketCommandChannel: CommandChannel {
  enum Number {
    static let input: UInt8 = 0
    static let output: UInt8 = 1
    static let error: UInt8 = 2
    static let status: UInt8 = 3
    static let resize: UInt8 = 4
    static let close: UInt8 = 255
  }
  /// The protocols that are spoken here.
  static let protocols = [
    "v5.channel.k8s.io", "v4.channel.k8s.io", "channel.k8s.io", "v4.base64.channel.k8s.io", "base64.channel.k8s.io",
    "",
  ]

  private let stream: ByteStream
  private let protocolName: String
  private let coding: ChannelCoding
  private let sizes: TerminalSizes = TerminalSizes()

  init(_ stream: ByteStream, protocolName: String) {
    self.stream = stream
    self.protocolName = protocolName
    coding = ChannelCoding(protocolName: protocolName)
  }

  /// Tells the client that the streams are there: an empty message on the first channel it reads.
  func begin(hasOutput: Bool, hasError: Bool) async {
    let channel = hasOutput ? Number.output : hasError ? Number.error : Number.status
    try? await stream.write(coding.encode(channel, []))
  }

  func next() async throws -> CommandInput? {
    while let message = try await stream.read() {
      guard let (channel, bytes) = coding.decode(message) else { continue }
      switch channel {
      case Number.input where !bytes.isEmpty: return .bytes(bytes)
      case Number.resize:
        if let event = sizes.read(bytes) { return event }
      case Number.close where bytes.first == Number.input: return .ended
      default: break
      }
    }
    return nil
  }

  func send(_ bytes: [UInt8], isError: Bool) async throws {
    try await stream.write(coding.encode(isError ? Number.error : Number.output, bytes))
  }

  func finish(_ status: Value) async {
    let text = CommandProtocol.end(status, in: protocolName)
    if !text.isEmpty { try? await stream.write(coding.encode(Number.status, text)) }
    stream.closeAfterDelivery()
  }
}

/// Exec and attach over SPDY: a stream for each of them, named by a header.
final class SPDYCommandChannel: CommandChannel {
  static let protocolsWithoutResize: [String] = ["v2.channel.k8s.io", "channel.k8s.io"]
  static let protocols = ["v5.channel.k8s.io", "v4.channel.k8s.io", "v3.channel.k8s.io"] + protocolsWithoutResize

  private let connection: SPDYConnection
  private let streams: [String: UInt32]
  private let sizes: TerminalSizes = TerminalSizes()
  private let protocolName: String

  /// Waits until the client has opened the streams it asked for.
  ///
  /// - Returns: nil if it went before.
  init?(_ stream: ByteStream, expected: Set<String>, protocolName: String) async {
    connection = SPDYConnection(stream)
    var streams: [String: UInt32] = [:]
    while !expected.isSubset(of: streams.keys) {
      guard let event = try? await connection.next() else { return nil }
      if case .opened(let id, let headers, _) = event {
        let type = headers.first { $0.name.lowercased() == "streamtype" }?.value ?? ""
        streams[type.lowercased()] = id
        try? await connection.reply(to: id)
      }
    }
    self.streams = streams
    self.protocolName = protocolName
  }

  func next() async throws -> CommandInput? {
    while let event = try await connection.next() {
      switch event {
      case .data(let id, let bytes, let isLast):
        if id == streams["stdin"] {
          if bytes.isEmpty { if isLast { return .ended } else { continue } }
          if isLast { connection.unread(.data(stream: id, [], isLast: true)) }
          return .bytes(bytes)
        }
        if id == streams["resize"], let resize = sizes.read(bytes) { return resize }
      case .reset(let id) where id == streams["stdin"]: return .ended
      case .goAway: return nil
      case .opened, .accepted, .reset, .ping: break
      }
    }
    return nil
  }

  func send(_ bytes: [UInt8], isError: Bool) async throws {
    if let id = streams[isError ? "stderr" : "stdout"] {
      try await connection.send(SPDYWriter.data(id, bytes))
    }
  }

  func finish(_ status: Value) async {
    for name in ["stdout", "stderr"] {
      if let id = streams[name] { try? await connection.send(SPDYWriter.data(id, [], isLast: true)) }
    }
    if let id = streams["error"] {
      let text = CommandProtocol.end(status, in: protocolName)
      try? await connection.send(SPDYWriter.data(id, text, isLast: true))
    }
    connection.closeAfterDelivery()
  }
}
