import EtcdProto
import EtcdWire
import Foundation
import HTTP2
import Replica
import SwiftProtobuf
import Testing

@testable import EtcdServer

/// The requests that a member rejects locally (as a learner, for size, for alarms): the messages and their precedence.
@Suite struct RequestLimitTests {
  /// The status of a call; `.ok` where it was answered.
  private func status(
    _ client: WireClient, _ path: String, _ request: some Message & Sendable, metadata: [HeaderField] = []
  ) async -> GRPCStatus {
    do {
      let call = try await client.open(path.hasPrefix("/") ? path : "/etcdserverpb." + path, metadata: metadata)
      try await call.send(request)
      try await call.endSending()
      for try await _ in call.messages {}
      return .ok
    } catch { return error as? GRPCStatus ?? GRPCStatus(.internal, "\(error)") }
  }

  /// A put under "k", with a value of so many bytes.
  private func put(_ key: String = "k", bytes: Int = 1) -> Etcdserverpb_PutRequest {
    AuthTests.make {
      $0.key = Data(key.utf8)
      $0.value = Data(repeating: 1, count: bytes)
    }
  }

  /// etcd's clients from 3.6 on try another member only after `FAILED_PRECONDITION`. Older ones do so only after
  /// `UNAVAILABLE`, which is also the code that third-party libraries retry.
  @Test(
    "A learner refuses in the code after which the client asks another member",
    arguments: [
      ("3.7", GRPCStatus.Code.failedPrecondition), ("3.6", .failedPrecondition), ("3.10", .failedPrecondition),
      ("4.0", .failedPrecondition), ("3.5", .unavailable), ("3.4", .unavailable), ("new", .unavailable),
      (nil, .unavailable),
    ] as [(String?, GRPCStatus.Code)])
  func learner(version: String?, code: GRPCStatus.Code) async throws {
    try await World.with { world, client in
      world.front.restrict(.learner)
      let metadata = version.map { [HeaderField("client-api-version", $0)] } ?? []
      let refusal = GRPCStatus(code, "etcdserver: rpc not supported for learner")
      #expect(await status(client, "KV/Put", put(), metadata: metadata) == refusal)
      #expect(await status(client, "Watch/Watch", Etcdserverpb_WatchRequest(), metadata: metadata) == refusal)
      let read = AuthTests.range("k", serializable: true)
      #expect(await status(client, "KV/Range", read, metadata: metadata) == .ok)
    }
  }

  @Test("A member that serves no keys passes its liveness probe", arguments: [Restrictions.loadingSnapshot, .disputed])
  func health(restriction: Restrictions) async throws {
    try await World.with { world, client in
      world.front.restrict(restriction)
      #expect(await status(client, "KV/Put", put()) != .ok)
      #expect(await status(client, "/grpc.health.v1.Health/Check", Grpc_Health_V1_HealthCheckRequest()) == .ok)
    }
  }

  @Test("Only what goes through the log is bounded by --max-request-bytes")
  func sizes() async throws {
    try await World.with { _, client in
      let key = String(repeating: "k", count: 1_900_000)
      let tooLarge = GRPCStatus(EtcdError.requestTooLarge)
      for (path, request, expected) in [
        ("KV/Range", AuthTests.range(key), .ok),
        ("KV/Range", AuthTests.range(key, serializable: true), .ok),
        ("KV/RangeStream", AuthTests.range(key), .ok),
        ("KV/Txn", AuthTests.txn(compare: "k", [.range(key)]), .ok),
        ("KV/Txn", AuthTests.txn(compare: "k", [.put(key)]), tooLarge),
        ("KV/Put", put(bytes: 1_900_000), tooLarge),
        ("KV/Put", put("", bytes: 1_900_000), GRPCStatus(EtcdError.emptyKey)),
        ("KV/DeleteRange", AuthTests.delete(key), tooLarge),
      ] as [(String, any Message & Sendable, GRPCStatus)] {
        #expect(await status(client, path, request) == expected, "\(path)")
      }
      let beyond = await status(client, "KV/Range", AuthTests.range(key + key))
      #expect(beyond.message == "grpc: received message larger than max (3800005 vs. 2097152)")
    }
  }

  @Test("What is wrong with a request is told before an alarm", arguments: [Restrictions.noSpace, .corrupt])
  func alarms(restriction: Restrictions) async throws {
    try await World.with { world, client in
      world.front.restrict(restriction)
      let alarm = GRPCStatus(restriction == .noSpace ? EtcdError.noSpace : .corrupt)
      let noKey = GRPCStatus(EtcdError.emptyKey)
      for (path, request, expected) in [
        ("KV/Put", put(""), noKey), ("KV/Put", put(), alarm),
        ("KV/Txn", AuthTests.txn(compare: "k", [.put("")]), noKey),
        ("KV/Txn", AuthTests.txn(compare: "k", [.put("k")]), alarm),
        ("KV/DeleteRange", AuthTests.delete(""), noKey), ("KV/Range", AuthTests.range(""), noKey),
      ] as [(String, any Message & Sendable, GRPCStatus)] {
        #expect(await status(client, path, request) == expected, "\(path)")
      }
    }
  }

  @Test("Whoever asks about a lease while there is no leader is told just that")
  func noLeader() async throws {
    try await World.with { world, client in
      world.front.setLeader(false)
      for (path, request) in [
        ("Lease/LeaseKeepAlive", AuthTests.make { $0.id = 1 } as Etcdserverpb_LeaseKeepAliveRequest),
        ("Lease/LeaseTimeToLive", AuthTests.make { $0.id = 1 } as Etcdserverpb_LeaseTimeToLiveRequest),
      ] as [(String, any Message & Sendable)] {
        #expect(await status(client, path, request) == GRPCStatus(EtcdError.noLeader), "\(path)")
      }
    }
  }

  @Test("Metadata of 100 kB, and a value that ends in a space")
  func metadata() async throws {
    try await World.with { _, client in
      let large = HeaderField("x-forwarded", String(repeating: "m", count: 100_000))
      for field in [large, HeaderField("x-client", "app/ ")] {
        #expect(await status(client, "KV/Range", AuthTests.range("k"), metadata: [field]) == .ok)
      }
    }
  }
}
