import Glibc
import HTTPServer
import KubeAPI
import Linux
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Containers
@testable import KubeClient
@testable import NodeAgent
@testable import SPDY

@Suite("SPDY/3.1") struct SPDYTests {
  @Test func `the dictionary is the standard's`() {
    #expect(SPDYDictionary.bytes.count == 1_423)
    #expect(Self.adler32(SPDYDictionary.bytes) == 0xE3C6_A7C2)
  }

  /// Source: RFC 1950, section 8.2.
  private static func adler32(_ bytes: [UInt8]) -> UInt32 {
    var (low, high): (UInt32, UInt32) = (1, 0)
    for byte in bytes {
      low = (low + UInt32(byte)) % 65_521
      high = (high + low) % 65_521
    }
    return high << 16 | low
  }

  private static let headers = [
    SPDYHeader(name: "streamtype", value: "data"), SPDYHeader(name: "port", value: "8080"),
  ]

  @Test(arguments: [1, 3, 7, 1_000])
  func `frames are read back from any pieces`(piece: Int) throws {
    var writer = SPDYWriter()
    var bytes = writer.open(1, Self.headers)
    // The second block is compressed against the first.
    bytes += writer.open(3, Self.headers + [SPDYHeader(name: "requestid", value: "0")], isLast: true)
    bytes += SPDYWriter.data(1, Array("hello".utf8))
    bytes += writer.reply(to: 5)
    bytes += SPDYWriter.ping(9) + SPDYWriter.data(1, [], isLast: true) + SPDYWriter.reset(3)
    bytes += SPDYWriter.goAway()
    var reader = SPDYReader()
    var events: [SPDYEvent] = []
    for start in stride(from: 0, to: bytes.count, by: piece) {
      reader.add(Array(bytes[start..<min(start + piece, bytes.count)]))
      while let event = try reader.next() { events.append(event) }
    }
    #expect(
      events == [
        .opened(stream: 1, headers: Self.headers, isLast: false),
        .opened(
          stream: 3, headers: Self.headers + [SPDYHeader(name: "requestid", value: "0")],
          isLast: true),
        .data(stream: 1, Array("hello".utf8), isLast: false), .accepted(stream: 5), .ping(9),
        .data(stream: 1, [], isLast: true), .reset(stream: 3), .goAway,
      ])
  }

  @Test func `bytes that are no frames are an error, never a crash`() throws {
    var random = SystemRandomNumberGenerator()
    var writer = SPDYWriter()
    let good = writer.open(1, Self.headers) + SPDYWriter.data(1, [1, 2, 3])
    for round in 0..<2_000 {
      var bytes = good
      if round % 2 == 0 {
        bytes = (0..<64).map { _ in UInt8.random(in: 0...255, using: &random) }
      } else {
        for _ in 0..<3 {
          bytes[Int.random(in: 0..<bytes.count, using: &random)] = UInt8.random(
            in: 0...255, using: &random)
        }
      }
      var reader = SPDYReader()
      reader.add(bytes)
      do { while try reader.next() != nil {} } catch {}
    }
  }

  @Test func `too long a frame is refused before it is read`() {
    var reader = SPDYReader()
    reader.add([0, 0, 0, 1, 0, 0xFF, 0xFF, 0xFF])
    #expect(throws: SPDYError.self) { try reader.next() }
  }
}

@Suite("Port forwarding") struct PortForwarderTests {
  /// Both ends of a connection.
  private static func pair() async throws -> (ByteStream, ByteStream) {
    var ends: [Int32] = [-1, -1]
    guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &ends) == 0 else { throw CancellationError() }
    return (try await stream(ends[0]), try await stream(ends[1]))
  }

  private static func stream(_ descriptor: Int32) async throws -> ByteStream {
    let opening = ByteStream.Opening()
    _ = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .channelOption(.autoRead, value: false)
      .channelOption(.allowRemoteHalfClosure, value: true)
      .channelInitializer { opening.initialize($0) }
      .withConnectedSocket(descriptor).get()
    return try opening.stream
  }

  private let sandbox = SandboxStatus(
    id: SandboxID(rawValue: "s"), podUID: "u", podName: "web", podNamespace: "default", attempt: 0,
    isReady: true, createdAt: .wallClock(), address: nil, containers: [])

  @Test(arguments: [(ECONNREFUSED, "connect: connection refused"), (EMFILE, "Too many open files")])
  func `a failed connection names its cause`(number: Int32, cause: String) async {
    let runtime = NoRuntime(connection: { throw SystemError("connect", number: number) })
    let outcome = await PortForwarder(runtime: runtime, sandbox: sandbox).connect(80)
    let refusal = #expect(throws: PortForwarder.Refusal.self) { try outcome.get() }
    #expect(refusal?.message.hasSuffix(cause) == true)
  }

  @Test(.timeLimit(.minutes(1)), arguments: [false, true])
  func `a connection that its client has left ends on both sides`(isReset: Bool) async throws {
    let (client, server): (ByteStream, ByteStream) = try await Self.pair()
    let (ours, pod): (ByteStream, ByteStream) = try await Self.pair()
    let forwarder: PortForwarder = PortForwarder(
      runtime: NoRuntime(connection: { ours }), sandbox: sandbox, halfClose: .milliseconds(50))
    let serving: Task<Void, Never> = Task { await forwarder.run(server) }
    let spdy: SPDYConnection = SPDYConnection(client)
    let headers: [SPDYHeader] = [SPDYHeader(name: "port", value: "80"), SPDYHeader(name: "requestid", value: "0")]
    try await spdy.open(1, headers + [SPDYHeader(name: "streamtype", value: "error")])
    try await spdy.open(3, headers + [SPDYHeader(name: "streamtype", value: "data")])
    try await spdy.send(isReset ? SPDYWriter.reset(3) : SPDYWriter.data(3, [], isLast: true))
    // kubectl keeps its own socket until the stream of errors has ended.
    while try #require(await spdy.next()) != .data(stream: 1, [], isLast: true) {}
    await #expect(throws: (any Error).self) { try await pod.write([1]) }
    client.close()
    await serving.value
  }

  @Test(.timeLimit(.minutes(1)))
  func `a connection that waits for its server holds up no other, and loses nothing`() async throws {
    let (client, server): (ByteStream, ByteStream) = try await Self.pair()
    let (early, earlyPod): (ByteStream, ByteStream) = try await Self.pair()
    let (late, latePod): (ByteStream, ByteStream) = try await Self.pair()
    let (backlog, accept): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream()
    let isFirst: Atomic<Bool> = Atomic(true)
    let runtime: NoRuntime = NoRuntime(connection: {
      if isFirst.exchange(false, ordering: .relaxed) { return early }
      for await _ in backlog {}
      return late
    })
    let serving: Task<Void, Never> = Task { await PortForwarder(runtime: runtime, sandbox: sandbox).run(server) }
    let spdy: SPDYConnection = SPDYConnection(client)
    try await spdy.open(1, [SPDYHeader(name: "port", value: "80")])
    try await spdy.send([1], on: 1)
    #expect(try await earlyPod.read() == [1])
    try await spdy.open(3, [SPDYHeader(name: "port", value: "80")])
    try await spdy.send(SPDYWriter.data(3, [7]) + SPDYWriter.data(3, [8], isLast: true) + SPDYWriter.data(1, [2]))
    #expect(try await earlyPod.read() == [2])
    accept.finish()
    var received: [UInt8] = []
    while let piece: [UInt8] = try await latePod.read() { received += piece }
    #expect(received == [7, 8])

    // More than the queue holds.
    let large: [UInt8] = [UInt8](repeating: 9, count: PortForwarder.Limits.queuedBytes + (1 << 20))
    async let sent: Void = spdy.send(large, on: 1)
    var count: Int = 0
    while count < large.count { count += try #require(await earlyPod.read()).count }
    try await sent
    client.close()
    await serving.value
  }

  @Test(.timeLimit(.minutes(1)))
  func `a server that listens only at the pod's address is reached, unless the sandbox has stopped`() async throws {
    let server: MockRegistry = try await MockRegistry()
    var pod: SandboxStatus = sandbox
    pod.address = "127.0.0.1"
    let refusing: NoRuntime = NoRuntime(connection: { throw SystemError("connect", number: ECONNREFUSED) })
    let connection: ByteStream = try await PortForwarder(runtime: refusing, sandbox: pod).connect(UInt16(server.port))
      .get()
    try await connection.write(Array("GET /x HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
    #expect(try await connection.read()?.starts(with: "HTTP/1.1 404".utf8) == true)
    connection.close()
    let stopped: NoRuntime = NoRuntime(connection: { throw RuntimeError(.notFound, "not running") })
    let outcome = await PortForwarder(runtime: stopped, sandbox: pod).connect(UInt16(server.port))
    #expect(throws: PortForwarder.Refusal.self) { try outcome.get() }
    withExtendedLifetime(server) {}
  }

  @Test(.timeLimit(.minutes(1)), arguments: [false, true])
  func `an error stream that is opened after its data stream gets the failure`(isAfterFailure: Bool) async throws {
    let (client, server): (ByteStream, ByteStream) = try await Self.pair()
    let (gate, open): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream()
    let runtime: NoRuntime = NoRuntime(connection: {
      for await _ in gate {}
      throw SystemError("connect", number: ECONNREFUSED)
    })
    let serving: Task<Void, Never> = Task { await PortForwarder(runtime: runtime, sandbox: sandbox).run(server) }
    let spdy: SPDYConnection = SPDYConnection(client)
    let headers: [SPDYHeader] = [SPDYHeader(name: "port", value: "80"), SPDYHeader(name: "requestid", value: "0")]
    try await spdy.open(1, headers + [SPDYHeader(name: "streamtype", value: "data")])
    if isAfterFailure {
      open.finish()
      while try #require(await spdy.next()) != .data(stream: 1, [], isLast: true) {}
    }
    try await spdy.open(3, headers + [SPDYHeader(name: "streamtype", value: "error")])
    while try #require(await spdy.next()) != .accepted(stream: 3) {}
    open.finish()
    var message: [UInt8] = []
    while message.isEmpty {
      if case .data(3, let bytes, true) = try #require(await spdy.next()) { message = bytes }
    }
    #expect(String(decoding: message, as: UTF8.self).hasSuffix("connection refused"))
    client.close()
    await serving.value
  }

  @Test func `connections that have ended make room for others`() async throws {
    let (client, server) = try await Self.pair()
    let runtime = NoRuntime(connection: {
      let (ours, theirs) = try await Self.pair()
      theirs.close()
      return ours
    })
    let serving = Task { await PortForwarder(runtime: runtime, sandbox: sandbox).run(server) }
    var writer = SPDYWriter()
    var reader = SPDYReader()
    for round in 0..<UInt32(PortForwarder.Limits.pairs + 10) {
      let (errors, data) = (4 * round + 1, 4 * round + 3)
      let headers = [SPDYHeader(name: "port", value: "80"), SPDYHeader(name: "requestid", value: "\(round)")]
      var frames = writer.open(errors, headers + [SPDYHeader(name: "streamtype", value: "error")], isLast: true)
      frames += writer.open(data, headers + [SPDYHeader(name: "streamtype", value: "data")])
      frames += SPDYWriter.data(data, [], isLast: true)
      try await client.write(frames)
      var end: SPDYEvent?
      while end == nil {
        while let event = try reader.next() {
          if event == .data(stream: data, [], isLast: true) || event == .reset(stream: data) { end = event }
        }
        if end != nil { break }
        guard let bytes = try await client.read() else { throw CancellationError() }
        reader.add(bytes)
      }
      try #require(end == .data(stream: data, [], isLast: true), "connection \(round)")
    }
    client.close()
    await serving.value
  }
}

@Suite("Upgrades") struct StreamUpgradeTests {
  private func request(_ fields: HTTPFields) -> HTTPRequest {
    HTTPRequest(
      method: "GET", target: RequestTarget("/exec")!, fields: fields, body: [],
      connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil))
  }

  private func upgrade(_ fields: HTTPFields) -> Result<StreamUpgrade, StreamUpgrade.Refusal> {
    Result { () throws(StreamUpgrade.Refusal) in
      try StreamUpgrade(
        request(fields), webSocket: ["v5.channel.k8s.io", "v4.channel.k8s.io"],
        spdy: ["v4.channel.k8s.io"])
    }
  }

  @Test func `a WebSocket gets the best protocol that both speak`() throws {
    let answer = try upgrade([
      "Upgrade": "WebSocket", "Sec-WebSocket-Version": "13",
      "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
      "Sec-WebSocket-Protocol": "v4.channel.k8s.io, v5.channel.k8s.io",
    ]).get()
    #expect(answer.protocolName == "v5.channel.k8s.io")
    let response = answer.response { _ in }
    #expect(response.status == 101)
    // The example of RFC 6455, section 1.3.
    #expect(response.fields["Sec-WebSocket-Accept"] == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
  }

  @Test func `the first protocol, by its name and without one`() throws {
    func agreed(_ protocolName: String?) throws -> HTTPResponse {
      var fields: HTTPFields = [
        "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "x",
      ]
      fields["Sec-WebSocket-Protocol"] = protocolName
      return try StreamUpgrade(
        request(fields), webSocket: WebSocketCommandChannel.protocols, spdy: []
      ).response { _ in }
    }
    #expect(
      try agreed("unknown, channel.k8s.io, v4.channel.k8s.io").fields["Sec-WebSocket-Protocol"]
        == "channel.k8s.io")
    #expect(
      try agreed("base64.channel.k8s.io").fields["Sec-WebSocket-Protocol"] == "base64.channel.k8s.io")
    #expect(try agreed(nil).fields["Sec-WebSocket-Protocol"] == nil)

    let success: Value = CommandBridge.status(.exited(0), of: ["true"])
    let failure: Value = CommandBridge.status(.exited(3), of: ["ls", "/x"])
    for name in ["channel.k8s.io", "", "v3.channel.k8s.io"] {
      #expect(CommandProtocol.end(success, in: name) == [])
      #expect(
        CommandProtocol.end(failure, in: name)
          == Array("command terminated with non-zero exit code: error executing command [ls /x], exit code 3".utf8))
    }
    #expect(CommandProtocol.end(success, in: "v4.channel.k8s.io") == success.json)
  }

  @Test func `messages name their channel by a byte or by a digit`() throws {
    for (name, message) in [("v4.channel.k8s.io", "\u{1}hi"), ("v4.base64.channel.k8s.io", "1aGk=")] {
      let coding = ChannelCoding(protocolName: name)
      #expect(coding.encode(1, Array("hi".utf8)) == Array(message.utf8))
      let (channel, bytes) = try #require(coding.decode(Array(message.utf8)))
      #expect(channel == 1)
      #expect(bytes == Array("hi".utf8))
      #expect(coding.decode([])?.channel == nil)
    }
    #expect(ChannelCoding(protocolName: "base64.channel.k8s.io").decode(Array("0?".utf8))?.channel == nil)
  }

  @Test func `what can't be agreed on is refused`() {
    func status(_ fields: HTTPFields) -> Int? {
      if case .failure(let refusal) = upgrade(fields) { refusal.response.status } else { nil }
    }
    #expect(status([:]) == 400)
    #expect(status(["Upgrade": "websocket"]) == 400)
    #expect(
      status([
        "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "x",
        "Sec-WebSocket-Protocol": "other",
      ]) == 403)
    #expect(status(["Upgrade": "SPDY/3.1"]) == 400)
    #expect(status(["Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": "other"]) == 403)
    #expect(
      status(["Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": "v4.channel.k8s.io"]) == nil)
  }

  @Test func `a terminal's size is read as Go reads it`() {
    func size(_ text: String) -> CommandInput? { CommandInput(resize: Array(text.utf8)) }
    #expect(size(#"{"height":24,"width":80}"#) == .resize(columns: 80, rows: 24))
    #expect(size(#"{"Width":1,"Height":2} {"Width":80,"Height":24}"# + "\n") == .resize(columns: 80, rows: 24))
    #expect(size(#"{"Width":0,"Height":0}"#) == nil)
  }

  @Test func `a terminal's size may be split anywhere`() {
    let (sizes, text): (TerminalSizes, [UInt8]) = (TerminalSizes(), Array(#"{"Width":80,"Height":24} {"Wi"#.utf8))
    #expect(text.compactMap { sizes.read([$0]) } == [.resize(columns: 80, rows: 24)])
    #expect(sizes.read(Array(#"dth":9,"Height":8}{"#.utf8)) == .resize(columns: 9, rows: 8))
  }

  @Test func `ends are told as clients read them`() {
    #expect(CommandBridge.status(.exited(0), of: ["true"])["status"].string == "Success")
    #expect(
      CommandBridge.status(.failed("x"), of: [])["message"]
        == "Internal error occurred: error attaching to container: x")
    let failure = CommandBridge.status(.exited(3), of: ["ls"])
    #expect(failure["reason"].string == "NonZeroExitCode")
    #expect(failure["details"]["causes"][0]["message"].string == "3")
    #expect(
      CommandInput(resize: Array(#"{"Width":80,"Height":24}"#.utf8))
        == .resize(columns: 80, rows: 24))
    #expect(CommandInput(resize: Array(#"{"Width":-1,"Height":24}"#.utf8)) == nil)
    #expect(CommandInput(resize: Array("x".utf8)) == nil)
  }
}
