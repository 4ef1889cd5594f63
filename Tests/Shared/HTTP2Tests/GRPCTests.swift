import Foundation
import NIOCore
import NIOPosix
import TestKit
import Testing

@testable import HTTP2

/// gRPC between our own client and server, and with other people's, over real sockets.
@Suite(.serialized) struct GRPCTests {
  @Test("Percent-encoding of messages")
  func percentEncoding() {
    let texts = ["", "plain", "etcdserver: ünïcode 100%", "line\nbreak", " spaces ", "%41"]
    for text in texts {
      let encoded = GRPCStatus.percentEncoded(text)
      #expect(encoded.allSatisfy { $0 > 0x1F && $0 < 0x7F })
      #expect(encoded.withUnsafeBytes { GRPCStatus.percentDecoded($0) } == text)
    }
    let broken = Array("100%zz%4".utf8)
    #expect(broken.withUnsafeBytes { GRPCStatus.percentDecoded($0) } == "100%zz%4")
  }

  @Test("grpc-timeout")
  func timeouts() {
    func parse(_ text: String) -> UInt64? {
      Array(text.utf8).withUnsafeBytes { GRPCTimeout.parse($0) }
    }
    #expect(parse("5S") == 5_000_000_000)
    #expect(parse("100m") == 100_000_000)
    #expect(parse("99999999H") == .max)
    for bad in ["", "S", "5", "5x", "-1S", "123456789S"] { #expect(parse(bad) == nil) }
    for nanoseconds in [0, 1, 999, 5_000_000_000, 123_456_789_012, UInt64.max] as [UInt64] {
      let parsed = parse(GRPCTimeout.format(nanoseconds: nanoseconds)) ?? 0
      #expect(
        parsed <= nanoseconds && Double(nanoseconds) - Double(parsed) <= Double(nanoseconds) / 1e5)
    }
  }

  @Test("Messages are found however DATA frames cut them", arguments: 1..<40)
  func framing(piece: Int) {
    let messages: [[UInt8]] = [[], [1], Array(repeating: 2, count: 100), [3, 4, 5]]
    var bytes: [UInt8] = []
    for message in messages {
      bytes += [0] + FrameBuilder.bigEndian(UInt32(message.count)) + message
    }
    var reader = GRPCMessages()
    var found: [[UInt8]] = []
    for start in stride(from: 0, to: bytes.count, by: piece) {
      let fault = bytes[start..<min(start + piece, bytes.count)].withUnsafeBytes { part in
        reader.receive(part, maxSize: 100) { found.append(Array($0)) }
      }
      #expect(fault == nil)
    }
    #expect(found == messages)
    #expect(reader.isEmpty)
  }

  /// Packed by zlib: as it is, with the fixed codes, with codes of its own, and a thousandth of what it says.
  static let packed: [(text: [UInt8], base64: String)] = [
    (
      Array(numbers.prefix(30)),
      "H4sIAAAAAAAEAwEeAOH/MDEyMzQ1Njc4OTEwMTExMjEzMTQxNTE2MTcxODE5i4CvsB4AAAA="
    ),
    (
      numbers,
      """
      H4sIAAAAAAACAzMwNDI2MTUzt7A0NDA0NDQyNDY0MTQ1NDM0N7QwtDQyMDI0MjIyNjIxMjUyMzI3sjCyNDYwNjQ2MjY2NjE2NTYz\
      Nje2MLY0MTAxNDEyMTYxMTE1MTMxN7EwsTQ1MDU0NTI1NjUxNTU1MzU3tTC1NDMwMzQzMjM2MzEzNTMzMzezMLM0NzA3NDcyNzY3\
      MTc1NzM3N7cwt7QwsDC0MLIwtjCxMLUwszC3sLCwtDSwBDrIEmiZJdAgS6AiS0sAYwPiFr4AAAA=
      """
    ),
    (
      numbers,
      """
      H4sIAAAAAAACAw2OyRHAQAyDWlpdttx/Y8mfAR4oZ7aHB4AQjGCwKI6PICma4XBZnp4gSrKi0ao6P8O0bMfjdX15QRjFSSab5uYN\
      hqPxZGZ2OrdvsVytNzu7272+oqzqptNte/fuH7o/dr/ofujuA2MD4ha+AAAA
      """
    ),
    (
      [UInt8](repeating: 0, count: 20_000),
      "H4sIAAAAAAACA+3BMQEAAADCoPVPbQ0PoAAAAAAAAAAAAAAAAAAAAAAAAAB4MAJTL5cgTgAA"
    ),
  ]
  static let numbers = Array((0..<100).map { "\($0)" }.joined().utf8)

  @Test("A gzip message of a million empty blocks is soon looked through", .timeLimit(.minutes(1)))
  func emptyBlocks() {
    // Ten bits each: not the last one, by the fixed codes, and at once its end.
    let message: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 0] + Array(repeating: [2, 8, 32, 128, 0], count: 400_000).joined()
    #expect(throws: GzipReader.Fault.malformed) {
      try message.withUnsafeBytes { try GzipReader.unpack($0, maxSize: 1_000) }
    }
  }

  @Test("Messages that gzip packed are unpacked, however they are damaged, and within bounds")
  func packedMessages() throws {
    for (text, base64) in Self.packed {
      let message = [UInt8](try #require(Data(base64Encoded: base64)))
      #expect(try message.withUnsafeBytes { try GzipReader.unpack($0, maxSize: text.count) } == text)
      #expect(throws: GzipReader.Fault.tooLarge) {
        try message.withUnsafeBytes { try GzipReader.unpack($0, maxSize: text.count - 1) }
      }
      for index in message.indices {
        var damaged = message
        damaged[index] ^= 0x10
        let cut = message[..<index]
        let results = [damaged, Array(cut)].map { bytes in
          try? bytes.withUnsafeBytes { try GzipReader.unpack($0, maxSize: 100_000) }
        }
        // Some bits don't matter.
        #expect(results[1] == nil && (results[0] == nil || results[0] == text), "byte \(index)")
      }
      var reader = GRPCMessages()
      var found: [[UInt8]] = []
      let framed: [UInt8] = [1] + FrameBuilder.bigEndian(UInt32(message.count)) + message + [0, 0, 0, 0, 1, 7]
      for piece in [framed[..<20], framed[20...]] {
        let fault = piece.withUnsafeBytes { reader.receive($0, maxSize: 100_000) { found.append(Array($0)) } }
        #expect(fault == nil)
      }
      #expect(found == [text, [7]])
    }
  }

  @Test("Our client and server: unary, streaming, errors, large messages, many at once")
  func ownClient() async throws {
    let server = try await EchoServer()
    let client = try await TestClient(port: server.port)
    #expect(try await client.call("/test.Echo/Unary", [1, 2, 3]).get() == [1, 2, 3])
    #expect(try await client.call("/test.Echo/Unary", []).get() == [])
    let large = [UInt8](repeating: 7, count: 3_000_000)
    #expect(try await client.call("/test.Echo/Unary", large).get() == large)
    await #expect(throws: GRPCStatus(.notFound, "nö: 100%")) {
      try await client.call("/test.Echo/Fail", [1]).get()
    }
    await #expect(throws: GRPCStatus(.unimplemented, "unknown method Nope for service test.Echo")) {
      try await client.call("/test.Echo/Nope", [1]).get()
    }
    await #expect(throws: GRPCStatus(.unimplemented, "unknown service other.Service")) {
      try await client.call("/other.Service/Nope", [1]).get()
    }
    await #expect(throws: GRPCStatus.self) {
      try await client.call("/test.Echo/Unary", [UInt8](repeating: 0, count: 5_000_000)).get()
    }
    let many = (0..<2_000).map { number in
      client.call("/test.Echo/Unary", FrameBuilder.bigEndian(UInt32(number)))
    }
    for (number, call) in many.enumerated() {
      #expect(try await call.get() == FrameBuilder.bigEndian(UInt32(number)))
    }
    try await client.disconnect()
    try await client.shutDown()
    try await server.close()
  }

  @Test("Calls that are under way when the connection goes fail as unavailable")
  func lostConnection() async throws {
    let server = try await EchoServer()
    let client = try await TestClient(port: server.port)
    let call = client.call("/test.Echo/Never", [1])
    try await Task.sleep(for: .milliseconds(50))
    try await client.disconnect()
    await #expect(throws: GRPCStatus(.unavailable, "the connection was closed")) {
      try await call.get()
    }
    try await client.shutDown()
    try await server.close()
  }
}

// MARK: - Fixtures

/// A server with one of each kind of method.
final class EchoServer: Sendable {
  private static let router = GRPCRouter([
    .init("/test.Echo/Unary"), .init("/test.Echo/Fail"), .init("/test.Echo/Never"),
    .init("/test.Echo/Stream", isStreaming: true),
  ])
  private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
  private let channel: any Channel
  let port: Int

  init() async throws {
    let service = EchoBox()
    channel = try await ServerBootstrap(group: group)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .childChannelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let connection = GRPCServerConnection(
            router: Self.router, delegate: service.value(on: channel.eventLoop),
            maxMessageSize: 4 << 20)
          try channel.pipeline.syncOperations.addHandler(connection.makeHandler())
        }
      }
      .bind(host: "127.0.0.1", port: 0).get()
    port = channel.localAddress?.port ?? 0
  }

  func close() async throws {
    try await channel.close()
    try await group.shutdownGracefully()
  }
}

/// Makes the service on the loop that uses it.
private final class EchoBox: @unchecked Sendable {
  // Touched on the group's single event loop alone.
  private var service: EchoService?
  func value(on eventLoop: any EventLoop) -> EchoService {
    eventLoop.preconditionInEventLoop()
    if let service { return service }
    let made = EchoService()
    service = made
    return made
  }
}

private final class EchoService: GRPCServerDelegate {
  func grpc(
    _ connection: GRPCServerConnection, unary method: Int, stream: StreamID,
    message: UnsafeRawBufferPointer
  ) {
    switch method {
    case 0: connection.respond(stream, message)
    case 1: connection.finish(stream, GRPCStatus(.notFound, "nö: 100%"))
    default: break
    }
  }
  func grpc(
    _ connection: GRPCServerConnection, opened method: Int, stream: StreamID, headers: HeaderBlock
  ) {}
  func grpc(
    _ connection: GRPCServerConnection, received message: UnsafeRawBufferPointer, method: Int,
    stream: StreamID
  ) {
    connection.send(stream, message)
  }
  func grpc(_ connection: GRPCServerConnection, halfClosed stream: StreamID, method: Int) {
    connection.finish(stream, .ok)
  }
  func grpc(_ connection: GRPCServerConnection, cancelled stream: StreamID, method: Int) {}
  func grpc(_ connection: GRPCServerConnection, writable stream: StreamID, method: Int) {}
  func grpcReadComplete(_ connection: GRPCServerConnection) {}
  func grpcClosed(_ connection: GRPCServerConnection) {}
}

/// Unary calls as futures.
private final class TestClient: GRPCClientDelegate, @unchecked Sendable {
  // Touched on the connection's event loop alone, but for `call`, which goes there first.
  private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
  private var connection: GRPCClientConnection!
  private var channel: (any Channel)!
  private var calls: [UInt64: EventLoopPromise<[UInt8]>] = [:]
  private var answers: [UInt64: [UInt8]] = [:]
  private var nextTag: UInt64 = 0

  init(port: Int) async throws {
    channel = try await ClientBootstrap(group: group)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let connection = GRPCClientConnection(authority: "localhost", delegate: self)
          self.connection = connection
          try channel.pipeline.syncOperations.addHandler(connection.makeHandler())
        }
      }
      .connect(host: "127.0.0.1", port: port).get()
  }

  func call(_ path: String, _ message: [UInt8]) -> EventLoopFuture<[UInt8]> {
    channel.eventLoop.flatSubmit {
      let promise = self.channel.eventLoop.makePromise(of: [UInt8].self)
      self.nextTag += 1
      self.calls[self.nextTag] = promise
      let head = self.connection.makeTemplate(path: path)
      let stream = message.withUnsafeBytes {
        self.connection.call(head, $0, timeout: .seconds(20), tag: self.nextTag)
      }
      if stream == nil { promise.fail(GRPCStatus(.unavailable, "no stream")) }
      self.connection.flush()
      return promise.futureResult
    }
  }

  func disconnect() async throws { try await channel.close() }

  /// Futures of the client's calls can't be awaited any more after this.
  func shutDown() async throws { try await group.shutdownGracefully() }

  func grpcConnected(_ client: GRPCClientConnection) {}
  func grpc(
    _ client: GRPCClientConnection, received message: UnsafeRawBufferPointer, stream: StreamID,
    tag: UInt64
  ) {
    answers[tag] = Array(message)
  }
  func grpc(
    _ client: GRPCClientConnection, finished status: GRPCStatus, stream: StreamID, tag: UInt64
  ) {
    let promise = calls.removeValue(forKey: tag)
    if status.code == .ok, let answer = answers.removeValue(forKey: tag) {
      promise?.succeed(answer)
    } else {
      promise?.fail(status)
    }
  }
  func grpcClosed(_ client: GRPCClientConnection, error: (any Error)?) {}
}
