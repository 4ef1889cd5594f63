import HTTP1Client
import HTTPServer
import KubeAPI
import SPDY

/// An exec or attach at a daemon's streaming server, over SPDY: its WebSockets can't end the input.
final class RemoteCommand: RunningCommand {
  /// A client's streams have odd numbers. The names are the protocol's.
  private enum Stream: UInt32 {
    case error = 1
    case stdin = 3
    case stdout = 5
    case stderr = 7
    case resize = 9
  }

  /// Of the HTTP response, and of the final status.
  private static let documentBytes: Int = 64 << 10

  private let connection: SPDYConnection
  private let request: ExecRequest
  /// The terminal's sizes, which must arrive in order. Only the last one counts.
  private let sizes: (stream: AsyncStream<Value>, continuation: AsyncStream<Value>.Continuation) =
    AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

  init(_ stream: ByteStream, _ target: HTTPTarget, _ request: ExecRequest) async throws {
    let head = [
      "POST \(target.path) HTTP/1.1", "Host: \(target.authority)", "Connection: Upgrade", "Upgrade: SPDY/3.1",
      "X-Stream-Protocol-Version: v4.channel.k8s.io", "Content-Length: 0", "", "",
    ]
    try await stream.write(Array(head.joined(separator: "\r\n").utf8))
    // No frame follows the response until a stream is opened.
    var response: [UInt8] = []
    while !response.contains("\r\n\r\n".utf8), response.count < Self.documentBytes, let piece = try await stream.read()
    {
      response += piece
    }
    guard response.starts(with: "HTTP/1.1 101".utf8) else {
      let line = String(decoding: response.prefix { $0 >= 32 }, as: UTF8.self)
      throw RuntimeError(.unavailable, "the container runtime's streaming server answered \"\(line)\"")
    }
    connection = SPDYConnection(stream)
    self.request = request
    let wanted: [(Stream, Bool)] = [
      (.error, true), (.stdin, request.hasInput), (.stdout, request.hasOutput), (.stderr, request.hasError),
      (.resize, request.hasTerminal),
    ]
    for (kind, isWanted) in wanted where isWanted {
      try await connection.open(kind.rawValue, [SPDYHeader(name: "streamtype", value: "\(kind)")])
      guard try await connection.next() == .accepted(stream: kind.rawValue) else {
        throw RuntimeError(.unavailable, "the container runtime's streaming server refused the stream \(kind)")
      }
    }
  }

  func pump(_ send: @escaping @Sendable ([UInt8], _ isError: Bool) async throws -> Void) async -> ExecEnd {
    let resizing = Task {
      for await size in sizes.stream { try? await connection.send(SPDYWriter.data(Stream.resize.rawValue, size.json)) }
    }
    defer {
      resizing.cancel()
      connection.close()
    }
    var status: [UInt8] = []
    while let event = try? await connection.next(), event != .goAway {
      guard case .data(let id, let bytes, _) = event, !bytes.isEmpty else { continue }
      if id == Stream.error.rawValue {
        status += bytes.prefix(Self.documentBytes - status.count)
      } else if (try? await send(bytes, id == Stream.stderr.rawValue)) == nil {
        break
      }
    }
    return Self.end((try? Value(json: status)) ?? .null)
  }

  static func end(_ status: Value) -> ExecEnd {
    if status["status"] == "Success" { return .exited(0) }
    let cause = status["details"]["causes"].elements.first { $0["reason"] == "ExitCode" }
    if let code = cause?["message"].string.flatMap({ Int32($0) }) { return .exited(code) }
    let message = status["message"].string ?? "the container runtime closed the connection"
    return .failed(
      String(
        message.trimmingPrefix("Internal error occurred: error executing command in container: ")
          .trimmingPrefix("Internal error occurred: error attaching to container: ")))
  }

  func write(_ bytes: [UInt8]) async throws {
    if request.hasInput { try await connection.send(bytes, on: Stream.stdin.rawValue) }
  }

  func endInput() {
    guard request.hasInput else { return }
    Task { try? await connection.send(SPDYWriter.data(Stream.stdin.rawValue, [], isLast: true)) }
  }

  func resize(columns: UInt16, rows: UInt16) {
    if request.hasTerminal { sizes.continuation.yield(["Width": Value(columns), "Height": Value(rows)]) }
  }

  func abandon() { connection.closeAfterDelivery() }
}
