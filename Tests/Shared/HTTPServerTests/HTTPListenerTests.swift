import HTTPServer
import NIOCore
import NIOPosix
import Synchronization
import Testing

@Suite("A listener", .timeLimit(.minutes(1)))
struct HTTPListenerTests {
  @Test("answers requests one after the other on one connection")
  func keepAlive() async throws {
    try await withListener { request in
      .text(200, "\(request.method) \(request.target.path) \(request.body.count)")
    } body: { port in
      let client = try await RawClient(port: port)
      // Two requests in one write: the second waits for the first one's answer.
      try await client.send(
        "GET /one HTTP/1.1\r\nHost: x\r\n\r\nPOST /two HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc"
      )
      let answer = try await client.receive { $0.contains("POST /two 3") }
      #expect(answer.contains("GET /one 0"))
      #expect(answer.contains("Content-Length: 11\r\n"))
      try await client.close()
    }
  }

  @Test("answers pipelined requests in their order, and nonsense behind them last")
  func pipelining() async throws {
    try await withListener { request in
      let path = request.target.path
      if path == "/slow" { try? await Task.sleep(for: .milliseconds(100)) }
      guard path == "/stream" else { return .text(200, "<\(path)>") }
      return HTTPResponse(status: 200, body: .stream { try await $0.write(Array("<\(path)>".utf8)) })
    } body: { port in
      let client = try await RawClient(port: port)
      func requests(_ paths: String...) -> String { paths.map { "GET \($0) HTTP/1.1\r\nHost: x\r\n\r\n" }.joined() }
      try await client.send(requests("/slow", "/stream"))
      try await Task.sleep(for: .milliseconds(20))
      try await client.send(requests("/slow", "/last") + "\u{1} nonsense\r\n\r\n")
      let answers = try await client.receiveToEnd().split(separator: "HTTP/1.1 ")
      #expect(answers.map { $0.prefix(3) } == ["200", "200", "200", "200", "400"])
      for (answer, path) in zip(answers, ["/slow", "/stream", "/slow", "/last"]) {
        #expect(answer.contains("<\(path)>"))
      }
    }
  }

  @Test(
    "frames each kind of response",
    arguments: [
      ("GET /bytes HTTP/1.1", "Content-Length: 2\r\nConnection: close\r\n\r\nab"),
      ("HEAD /bytes HTTP/1.1", "Content-Length: 2\r\nConnection: close\r\n\r\n"),
      ("GET /empty HTTP/1.1", "GMT\r\nConnection: close\r\n\r\n"),
      ("GET /stream HTTP/1.1", "transfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n"),
      ("GET /stream HTTP/1.0", "GMT\r\nConnection: close\r\n\r\nab"),
      ("GET /measured HTTP/1.1", "GMT\r\n\r\nab"),
    ])
  func framing(request: String, end: String) async throws {
    let bytes = Array("ab".utf8)
    try await withListener { request in
      switch request.target.path {
      case "/bytes": HTTPResponse(status: 200, fields: ["Content-Length": "7"], body: .bytes(bytes))
      case "/empty": HTTPResponse(status: 204, body: .bytes(bytes))
      case "/measured":
        HTTPResponse(status: 200, fields: ["Content-Length": "2"], body: .stream { try await $0.write(bytes) })
      default: HTTPResponse(status: 200, body: .stream { try await $0.write(bytes) })
      }
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("\(request)\r\nHost: x\r\nConnection: close\r\n\r\n")
      let answer = try await client.receiveToEnd()
      #expect(answer.hasSuffix(end), "\(answer)")
      #expect(!answer.contains("Content-Length: 7"))
    }
  }

  @Test(
    "sends nothing of a response whose field would end early",
    arguments: [("Location", "/a\r\nSet-Cookie: b"), ("Location", "/a\nb"), ("A: b", "c"), ("", "c")])
  func malformedField(name: String, value: String) async throws {
    try await withListener { _ in
      HTTPResponse(status: 302, fields: [name: value])
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      #expect(try await client.receiveToEnd() == "")
    }
  }

  @Test("closes the longest stalled connection when all together buffer too much")
  func bufferedBytes() async throws {
    var limits = HTTPLimits()
    limits.bufferedBytes = 150_000
    try await withListener(limits: limits) { request in
      .text(200, "got \(request.body.count)")
    } body: { port in
      let request =
        "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n" + String(repeating: "x", count: 100_000)
      let (stalled, healthy) = (try await RawClient(port: port), try await RawClient(port: port))
      try await stalled.send(String(request.dropLast()))
      try await Task.sleep(for: .milliseconds(500))
      try await healthy.send(request)
      _ = try await healthy.receive { $0.contains("got 100000") }
      #expect(try await stalled.receiveToEnd() == "")
      try await healthy.close()
    }
  }

  @Test("refuses a body over its limit, by its length or as it comes, and closes")
  func bodyLimit() async throws {
    var limits = HTTPLimits()
    limits.requestBodyBytes = 10
    try await withListener(limits: limits) { _ in
      .text(200, "never")
    } body: { port in
      for request in [
        "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 11\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nb\r\nabcdefghijk\r\n0\r\n\r\n",
      ] {
        let client = try await RawClient(port: port)
        try await client.send(request)
        #expect(try await client.receiveToEnd().hasPrefix("HTTP/1.1 413"))
      }
    }
  }

  @Test("lets a client that is refused early send the rest, so that it reads the answer and no reset")
  func refusedEarly() async throws {
    var limits = HTTPLimits()
    limits.requestBodyBytes = 10
    limits.linger = .seconds(50)
    try await withListener(limits: limits) { _ in
      .text(200, "never")
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5000000\r\n\r\n")
      _ = try await client.receive { $0.hasPrefix("HTTP/1.1 413") }
      for _ in 0..<50 { try await client.send(bytes: [UInt8](repeating: 0x78, count: 100_000)) }
      #expect(try await client.receiveToEnd().hasPrefix("HTTP/1.1 413"))
    }
  }

  @Test("hands a streamed body over as it comes, of any size")
  func streamedBody() async throws {
    var limits = HTTPLimits()
    limits.requestBodyBytes = 10
    var policy = HTTPListener.Policy()
    policy.streamsBody = { _, target in target == "/any" }
    let (begun, begin) = AsyncStream.makeStream(of: Int.self)
    try await withListener(limits: limits, policy: policy) { request in
      guard let body = request.stream else { return .text(200, "\(request.body.count) collected") }
      var count = 0
      do {
        while let piece = try await body.next() {
          count += piece.count
          begin.yield(count)
        }
      } catch { return .text(500, "\(error)") }
      return .text(200, "\(count) streamed")
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("POST /any HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
      // The handler has it before the client sends the rest.
      for await count in begun where count == 3 { break }
      let rest = String(repeating: "x", count: 100_000)
      try await client.send("186a0\r\n\(rest)\r\n0\r\n\r\n")
      _ = try await client.receive { $0.contains("100003 streamed") }
      // The connection serves others after it.
      try await client.send("POST /any HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nabcd")
      _ = try await client.receive { $0.contains("4 streamed") }
      try await client.send("POST /other HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nabcd")
      _ = try await client.receive { $0.contains("4 collected") }
      try await client.close()
    }
  }

  @Test("runs handlers on their connection's event loop where that is wanted")
  func onLoop() async throws {
    var policy = HTTPListener.Policy()
    policy.runsOnLoop = { $0.target.path == "/loop" }
    try await withListener(policy: policy) { _ in
      await Task.yield()
      return .text(200, MultiThreadedEventLoopGroup.currentEventLoop == nil ? "elsewhere" : "on the loop")
    } body: { port in
      let client = try await RawClient(port: port)
      for (path, place) in [("/loop", "on the loop"), ("/other", "elsewhere")] {
        try await client.send("GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n")
        _ = try await client.receive { $0.contains(place) }
      }
      try await client.close()
    }
  }

  @Test("answers a client that has closed its sending side")
  func halfClosed() async throws {
    try await withListener { _ in
      try? await Task.sleep(for: .milliseconds(100))
      return .text(200, "answered")
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      try await client.closeOutput()
      #expect(try await client.receiveToEnd().hasSuffix("answered\n"))
    }
  }

  @Test("answers nonsense with 400 and closes")
  func nonsense() async throws {
    try await withListener { _ in
      .text(200, "never")
    } body: { port in
      for request in ["\u{16}\u{3}\u{1} nonsense\r\n\r\n", "GET /../x HTTP/1.1\r\nHost: x\r\n\r\n"] {
        let client = try await RawClient(port: port)
        try await client.send(request)
        #expect(try await client.receiveToEnd().hasPrefix("HTTP/1.1 400"))
      }
    }
  }

  @Test("hands a connection over, with what was sent behind the request")
  func upgradeToBytes() async throws {
    try await withListener { _ in
      HTTPResponse(
        status: 101, fields: ["Connection": "Upgrade", "Upgrade": "echo"],
        body: .upgrade(.bytes) { stream in
          while let bytes = try? await stream.read() { try? await stream.write(bytes) }
        })
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send(
        "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nearly ")
      let answer = try await client.receive { $0.hasSuffix("early ") }
      #expect(answer.hasPrefix("HTTP/1.1 101 Switching Protocols\r\n"))
      #expect(!answer.lowercased().contains("transfer-encoding"))
      try await client.send("GET is no request any more")
      #expect(try await client.receive { $0.hasSuffix("any more") }.hasSuffix("GET is no request any more"))
      try await client.close()
    }
  }

  @Test("closes behind an upgrade that it refuses")
  func refusedUpgrade() async throws {
    try await withListener { _ in
      .text(400, "no")
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send(
        "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nearly")
      #expect(try await client.receiveToEnd().hasPrefix("HTTP/1.1 400"))
    }
  }

  @Test("speaks WebSocket: whole messages from fragments, ping, a bound, a clean end")
  func webSocket() async throws {
    var limits = HTTPLimits()
    limits.messageBytes = 64
    try await withListener(limits: limits) { _ in
      HTTPResponse(
        status: 101, fields: ["Connection": "Upgrade", "Upgrade": "websocket"],
        body: .upgrade(.webSocket) { stream in
          while let bytes = try? await stream.read(), bytes != Array("bye".utf8) {
            try? await stream.write(bytes)
          }
        })
    } body: { port in
      func open() async throws -> RawClient {
        let client = try await RawClient(port: port)
        try await client.send(
          "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        _ = try await client.receive { $0.hasSuffix("\r\n\r\n") }
        return client
      }
      // A mask of zeros keeps the payload readable. 0x02 binary, 0x00 continuation, 0x80 final.
      let client = try await open()
      try await client.send(bytes: [0x02, 0x82, 0, 0, 0, 0] + Array("he".utf8))
      try await client.send(bytes: [0x89, 0x81, 0, 0, 0, 0] + Array("?".utf8))
      try await client.send(bytes: [0x80, 0x83, 0, 0, 0, 0] + Array("llo".utf8))
      _ = try await client.receive { $0.hasSuffix("hello") }
      try await client.send(bytes: [0x82, 0x83, 0, 0, 0, 0] + Array("bye".utf8))
      // The pong, the message, then close with code 1000.
      let all = try await client.receiveToEnd()
      #expect(all.contains("?"))
      let long = try await open()
      try await long.send(bytes: [0x82, 0xFE, 0x01, 0x00, 0, 0, 0, 0])
      _ = try await long.receiveToEnd()
    }
  }

  @Test("streams piece by piece, each of them at once")
  func streaming() async throws {
    let (released, release) = AsyncStream.makeStream(of: Void.self)
    try await withListener { _ in
      HTTPResponse(
        status: 200,
        body: .stream { writer in
          try await writer.write(Array("first".utf8))
          for await _ in released { break }
          try await writer.write(Array("second".utf8))
        })
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      let early = try await client.receive { $0.contains("first") }
      #expect(early.contains("transfer-encoding: chunked"))
      #expect(!early.contains("second"))
      release.yield()
      let whole = try await client.receive { $0.hasSuffix("0\r\n\r\n") }
      #expect(whole.contains("6\r\nsecond\r\n"))
      try await client.close()
    }
  }

  @Test("cancels a stream's producer when its reader leaves")
  func cancellation() async throws {
    let (cancelled, cancel) = AsyncStream.makeStream(of: Void.self)
    try await withListener { _ in
      HTTPResponse(
        status: 200,
        body: .stream { writer in
          try await writer.write(Array("x".utf8))
          do { try await Task.sleep(for: .seconds(60)) } catch { cancel.yield() }
        })
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      _ = try await client.receive { $0.contains("x") }
      try await client.close()
      for await _ in cancelled { break }
    }
  }

  @Test("holds a producer back while its reader doesn't read")
  func backPressure() async throws {
    let written = Counter()
    try await withListener { _ in
      HTTPResponse(
        status: 200,
        body: .stream { writer in
          let piece = [UInt8](repeating: 0x61, count: 1 << 20)
          for _ in 0..<200 {
            try await writer.write(piece)
            written.increment()
          }
        })
    } body: { port in
      let client = try await RawClient(port: port, reads: false)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      // Kernel buffers take a few pieces; then nothing more is produced.
      var last = -1
      while written.value != last || last == 0 {
        last = written.value
        try await Task.sleep(for: .milliseconds(200))
      }
      #expect(written.value < 100)
      try await client.close()
    }
  }

  @Test(
    "cuts the connection where a producer fails, so that half a body isn't taken for a whole one")
  func producerFailure() async throws {
    struct Failure: Error {}
    try await withListener { _ in
      HTTPResponse(
        status: 200,
        body: .stream { writer in
          try await writer.write(Array("half".utf8))
          throw Failure()
        })
    } body: { port in
      let client = try await RawClient(port: port)
      try await client.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
      #expect(try await !client.receiveToEnd().hasSuffix("0\r\n\r\n"))
    }
  }

  @Test("lets a request in flight end when it is stopped, and closes idle connections")
  func drain() async throws {
    let (entered, enter) = AsyncStream.makeStream(of: Void.self)
    var limits = HTTPLimits()
    limits.drain = .seconds(50)
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: nil, limits: limits) { _ in
      enter.yield()
      try? await Task.sleep(for: .milliseconds(300))
      return .text(200, "done")
    }
    let port = try await listener.bind()
    let running = Task { try await listener.run() }
    let idle = try await RawClient(port: port)
    let busy = try await RawClient(port: port)
    try await busy.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    for await _ in entered { break }
    running.cancel()
    #expect(try await busy.receiveToEnd().hasSuffix("done\n"))
    #expect(try await idle.receiveToEnd() == "")
    try await running.value
    await #expect(throws: (any Error).self) { try await RawClient(port: port) }
  }

  @Test("says which address it can't listen on")
  func portInUse() async throws {
    try await withListener { _ in
      .text(200, "")
    } body: { port in
      let second = HTTPListener(address: "127.0.0.1", port: port, tls: nil) { _ in .text(200, "") }
      let error = await #expect(throws: HTTPServerError.self) { try await second.bind() }
      #expect(error?.message.contains("can't listen on 127.0.0.1:\(port)") == true)
    }
  }

  private func withListener(
    limits: HTTPLimits = HTTPLimits(), policy: HTTPListener.Policy = .init(),
    handler: @escaping HTTPListener.Handler,
    body: (Int) async throws -> Void
  ) async throws {
    let listener = HTTPListener(
      address: "127.0.0.1", port: 0, tls: nil, limits: limits, policy: policy, handler: handler)
    let port = try await listener.bind()
    let running = Task { try await listener.run() }
    try await body(port)
    running.cancel()
    try await running.value
  }
}

private final class Counter: Sendable {
  private let count = Atomic(0)
  var value: Int { count.load(ordering: .relaxed) }
  func increment() { count.wrappingAdd(1, ordering: .relaxed) }
}

/// A connection that sends text and collects what comes.
private final class RawClient: Sendable {
  private let channel: any Channel
  private let received = Mutex("")

  private final class Collector: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    let append: (String) -> Void
    init(append: @escaping (String) -> Void) { self.append = append }
    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      append(String(buffer: unwrapInboundIn(data)))
    }
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
      context.close(promise: nil)
    }
  }

  init(port: Int, reads: Bool = true) async throws {
    channel = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
      .channelOption(.autoRead, value: false)
      .connect(host: "127.0.0.1", port: port).get()
    guard reads else { return }
    try await channel.eventLoop.submit { [self, channel] in
      try channel.pipeline.syncOperations.addHandler(
        Collector { text in self.received.withLock { $0 += text } })
    }.get()
    try await channel.setOption(.autoRead, value: true).get()
  }

  func send(_ text: String) async throws {
    try await channel.writeAndFlush(ByteBuffer(string: text))
  }

  func send(bytes: [UInt8]) async throws {
    try await channel.writeAndFlush(ByteBuffer(bytes: bytes))
  }

  func receive(until condition: (String) -> Bool) async throws -> String {
    while true {
      let text = received.withLock { $0 }
      if condition(text) { return text }
      guard channel.isActive else { return text }
      try await Task.sleep(for: .milliseconds(5))
    }
  }

  func receiveToEnd() async throws -> String {
    try await channel.closeFuture.get()
    return received.withLock { $0 }
  }

  func closeOutput() async throws { try await channel.close(mode: .output) }

  func close() async throws { try await channel.close() }
}
