import EtcdProto
import Foundation
import HTTP2
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdServer

/// What a member holds for clients that don't read.
@Suite(.timeLimit(.minutes(2))) struct ClientMemoryTests {
  private static let limit = 3 << 20

  private func withWorld(_ body: (World, WireClient) async throws -> Void) async throws {
    var settings = EtcdServerSettings()
    settings.clientBufferBytes = Self.limit
    try await World.with(settings, loops: 1, body)
  }

  private func connect(_ world: World, window: Int = 65_535) async throws -> WireClient {
    var limits = HTTP2Limits()
    limits.streamReceiveWindow = window
    return try await WireClient(port: world.port, limits: limits)
  }

  @Test(
    "Watchers that stall at their window or socket cost a position, and lose nothing",
    arguments: [65_535, 8 << 20], [4_000, 300_000])
  func stalledWatchers(window: Int, valueSize: Int) async throws {
    try await withWorld { world, client in
      let slow = try await connect(world, window: window)
      var watches: [WatchCall] = []
      for owner in [client] + Array(repeating: slow, count: 20) {
        var watch = try await WatchCall(owner)
        try await watch.create("k")
        #expect(try await watch.next().created)
        watches.append(watch)
      }
      try await slow.setReading(false)
      let revisions = 2...Int64(2 + 600_000 / valueSize)
      for revision in revisions {
        try await client.put("k", String(repeating: "v", count: valueSize))
        #expect(try await watches[0].events(through: revision) == ["PUT k@\(revision)"])
        #expect(!world.server.memory.isFull)
      }
      try await slow.setReading(true)
      for var watch in watches.dropFirst() {
        #expect(try await watch.events(through: revisions.upperBound) == revisions.map { "PUT k@\($0)" })
      }
      await slow.close()
      while world.server.memory.held.count != 0 { try await Task.sleep(for: .milliseconds(10)) }
    }
  }

  @Test("While memory is full, small responses pass and large ones wait")
  func fullMemory() async throws {
    try await withWorld { world, client in
      var watch = try await WatchCall(client)
      try await watch.create("a", "z")
      #expect(try await watch.next().created)
      _ = world.server.memory.held.change(by: Self.limit * 7 / 8)
      try await client.put("small", "1")
      #expect(try await watch.events(through: 2) == ["PUT small@2"])
      for key in ["k1", "k2", "k3"] { try await client.put(key, String(repeating: "v", count: 100_000)) }
      async let one = client.range("k1")
      async let paged = client.range("k", "l")
      async let sorted = client.range("k", "l") { $0.sortTarget = .mod }
      while try await world.server.collectMetrics().get().started[EtcdMethod.range.rawValue] < 3 {
        try await Task.sleep(for: .milliseconds(10))
      }
      #expect(try await client.range("small").count == 1)
      #expect(try await world.server.collectMetrics().get().sentBytes < 100_000)
      _ = world.server.memory.held.change(by: -Self.limit * 7 / 8)
      let counts = try await [one.kvs.count, paged.kvs.count, sorted.kvs.count]
      #expect(counts == [1, 3, 3])
      #expect(try await watch.events(through: 5) == ["PUT k1@3", "PUT k2@4", "PUT k3@5"])
    }
  }

  @Test("Events that gRPC watchers share have a reserve in full memory")
  func sharedReserve() async throws {
    try await withWorld { world, client in
      var watch = try await WatchCall(client)
      try await watch.create("k")
      #expect(try await watch.next().created)
      _ = world.server.memory.held.change(by: Self.limit * 2 / 3)
      try await client.put("k", String(repeating: "v", count: 100_000))
      #expect(try await watch.events(through: 2) == ["PUT k@2"])
      #expect(world.server.memory.isFull)
    }
  }

  /// A connection whose socket takes a write when the test says so.
  private final class Connection: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    let channel: EmbeddedChannel
    var promises: [EventLoopPromise<Void>] = []
    var written: [UInt8] = []

    init(_ pacer: SendPacer, _ loop: EmbeddedEventLoop, sending bytes: [UInt8]) throws {
      channel = EmbeddedChannel(loop: loop)
      try channel.pipeline.syncOperations.addHandlers(self, ClientSocket(pacer: pacer, usesTLS: true) { _ in })
      try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
      channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
      written += unwrapOutboundIn(data).readableBytesView
      if let promise { promises.append(promise) }
    }

    func take() {
      promises.popLast()?.succeed()
      channel.embeddedEventLoop.run()
    }
  }

  @Test("Full memory closes the stalled connection that holds the most, and none that reads")
  func eviction() throws {
    let loop = EmbeddedEventLoop()
    let pacer = SendPacer(eventLoop: loop, memory: ClientMemory(limit: Self.limit))
    let bytes = (0..<1 << 20).map { UInt8($0 % 251) }
    let connections = try [1 << 20, 1 << 19, 1 << 10, 1 << 20].map {
      try Connection(pacer, loop, sending: Array(bytes.prefix($0)))
    }
    for _ in 0...EtcdServerLimits.stallChecks {
      connections[3].take()
      pacer.keepHouse()
    }
    #expect(connections.map(\.channel.isActive) == [false, true, true, true])
    let excessive = try Connection(pacer, loop, sending: bytes + bytes)
    #expect(!excessive.channel.isActive)
    for connection in connections + [excessive] {
      while !connection.promises.isEmpty { connection.take() }
    }
    #expect(connections[3].written.elementsEqual(bytes))
    #expect(pacer.memory.held.count == 0)
    for connection in connections { _ = try connection.channel.finish(acceptAlreadyClosed: true) }
  }

  @Test("Events that differ only near their end are not shared")
  func sharing() {
    let held = HeldBytes(bound: Self.limit)
    let events = SharedEvents(held: held)
    let start = [UInt8](repeating: 1, count: 999)
    var shared = [start + [1], start + [1], start + [2]].map { $0.withUnsafeBytes(events.share) }
    #expect(held.count == 2_000)
    #expect(shared.map(\.bytes.last) == [1, 1, 2])
    shared = []
    #expect(held.count == 0)
  }
}
