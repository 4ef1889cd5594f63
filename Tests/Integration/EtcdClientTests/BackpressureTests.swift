import Primitives
import TestKit
import Testing

@testable import EtcdClient
@testable import EtcdTransport

@Suite(.timeLimit(.minutes(2)), .needs("martlet", "etcd")) struct BackpressureTests {
  @Test("A stream that isn't read holds about one window, loses nothing, and blocks no other", arguments: Stores.all)
  func unreadStream(implementation: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(implementation)
    let port = try #require(Int(Stores.loneEndpoint(implementation).split(separator: ":")[2]))
    let transport = try await HTTP2Transport.connector()(.init(host: "127.0.0.1", port: port), .seconds(30))
    defer { transport.close() }
    let topic = StoreWatchTopic(StoreRange(first: Array("unread/".utf8), end: Array("unread0".utf8)))
    var streams: [any CallStream] = []
    for _ in 0..<3 {
      let stream = try await transport.open("/etcdserverpb.Watch/Watch", timeout: .seconds(30))
      try await stream.send(StoreMessages.watch(topic, from: nil))
      _ = try await stream.next()
      streams.append(stream)
    }
    let (healthy, late, cancelled) = (streams[0], streams[1], streams[2])
    var written: [Revision] = []
    for _ in 0..<32 {
      _ = try await etcd.put("unread/key", String(repeating: "v", count: 256 << 10))
      written += try await revisions(from: healthy)
    }
    // What has arrived can still be read.
    cancelled.cancel()
    var heldBytes = 0
    while let message = try? await cancelled.next() { heldBytes += message.count }
    #expect(heldBytes < 4 << 20)
    var read: [Revision] = []
    while read.count < written.count { read += try await revisions(from: late) }
    #expect(read == written)
  }

  private func revisions(from stream: any CallStream) async throws -> [Revision] {
    let message = try await stream.next()
    return try StoreMessages.watchMessage(try #require(message)).changes.map(\.record.modRevision)
  }

  private struct SilentStream: CallStream {
    func send(_ message: [UInt8]) {}
    func next() -> [UInt8]? { nil }
    func cancel() {}
  }

  @Test("A busy reader is not taken for a silent member")
  func busyReader() async throws {
    let watchdog = SilenceWatchdog(stream: SilentStream(), beginning: .seconds(1), limit: .milliseconds(20))
    watchdog.heard()
    try await Task.sleep(for: .milliseconds(1_300))
    #expect(!watchdog.hasCut)
    watchdog.beginWaiting()
    #expect(try await eventually { watchdog.hasCut })
  }

  @Test(
    "RESOURCE_EXHAUSTED tells whether a write was applied",
    arguments: [
      ("etcdserver: too many requests", EtcdClientError.Code.tooManyRequests),
      ("etcdserver: the response is too large for this member's memory; any changes were applied", .refused),
      ("grpc: received message larger than max (3 vs. 2)", .refused),
      ("a message is compressed or too large", .outcomeUnknown),
      ("the peer reports excessive load: ENHANCE_YOUR_CALM", .outcomeUnknown),
    ])
  func exhaustion(message: String, code: EtcdClientError.Code) {
    let error = EtcdClientError(StoreError(.exhausted, message))
    #expect(error.code == code)
    #expect(error.isResponseTooLarge == message.contains("the response is too large"))
  }
}
