import HTTPServer
import Synchronization
import Testing

@testable import RequestHandlers

@Suite("Large watch events", .timeLimit(.minutes(1)))
struct LargeEventsTests {
  private let events = LargeEvents(.init(smallBytes: 10, sliceBytes: 30, sharedBytes: 250, messageBytes: 150))

  private func event(_ first: UInt8) -> [UInt8] { Array(first..<first + 100) }

  /// Sends an event to a client that stalls in the first write. The returned closure resumes the client, and returns
  /// the pieces that it received.
  private func stall(_ event: [UInt8], asMessage: Bool = false) async -> () async throws -> [[UInt8]] {
    let (stalled, resumed) = (AsyncStream<Void>.makeStream(), AsyncStream<Void>.makeStream())
    let sending = Task {
      defer { stalled.continuation.finish() }
      let pieces = Mutex<[[UInt8]]>([])
      let writer = ResponseWriter { piece in
        pieces.withLock { $0.append(piece) }
        stalled.continuation.finish()
        for await _ in resumed.stream {}
      }
      var bytes = event
      try await events.send(&bytes, asMessage: asMessage, to: writer)
      return pieces.withLock { $0 }
    }
    for await _ in stalled.stream {}
    return {
      resumed.continuation.finish()
      return try await sending.value
    }
  }

  @Test("are kept once for all stalled watchers, and arrive whole")
  func sharing() async throws {
    var clients: [() async throws -> [[UInt8]]] = []
    for _ in 0..<20 { clients.append(await stall(event(0))) }
    #expect(events.sharedBytes == 100)
    for read in clients {
      let pieces = try await read()
      #expect(pieces.map(\.count) == [30, 30, 30, 10])
      #expect(Array(pieces.joined()) == event(0))
    }
    #expect(events.sharedBytes == 0)
  }

  @Test("fail the watch that has waited the longest, beyond their sum")
  func bound() async throws {
    let (first, second, third) = (await stall(event(1)), await stall(event(2)), await stall(event(3)))
    #expect(events.sharedBytes == 200)
    await #expect(throws: HTTPServerError.self) { try await first() }
    #expect(try await Array(second().joined()) == event(2))
    #expect(try await Array(third().joined()) == event(3))
  }

  @Test("stay one message on a WebSocket, within a sum of their own")
  func messages() async throws {
    let (first, second) = (await stall(event(1), asMessage: true), await stall(event(1), asMessage: true))
    await #expect(throws: HTTPServerError.self) { try await second() }
    #expect(try await first() == [event(1)])
    let third = await stall(event(2), asMessage: true)
    #expect(try await third() == [event(2)])
  }
}
