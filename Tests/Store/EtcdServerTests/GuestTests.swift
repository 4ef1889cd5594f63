import EtcdProto
import EtcdWire
import Foundation
import HTTP2
import NIOCore
import Replica
import SwiftProtobuf
import TestKit
import Testing

@testable import EtcdServer

/// What a client that isn't trusted gets from a store with protected prefixes.
@Suite(.timeLimit(.minutes(2))) struct GuestTests {
  private struct Clients {
    let world: World
    let trusted: WireClient
    let guest: WireClient
    let guestPort: Int
  }

  private static let secret: String = "/registry/secrets/a"
  private let refusal: GRPCStatus = GuestGate.refusal

  /// Runs `body`, and checks that the protected key is as it was.
  private func withClients(connections: Int = .max, _ body: (Clients) async throws -> Void) async throws {
    var settings = EtcdServerSettings()
    settings.protectedPrefixes = ["/registry/", "compact_rev_key"].map { Array($0.utf8) }
    settings.maximumConnections = connections
    try await World.with(settings) { world, trusted in
      let revision = try await trusted.put(Self.secret, "hidden").header.revision
      let address = try await world.server.listen(
        on: .tcp(host: "127.0.0.1", port: 0), isTrusted: { $0.eventLoop.makeSucceededFuture(false) })
      let port = try #require(address.port)
      let guest = try await WireClient(port: port)
      try await body(Clients(world: world, trusted: trusted, guest: guest, guestPort: port))
      await guest.close()
      #expect(try await trusted.range(Self.secret).kvs.map(\.modRevision) == [revision])
    }
  }

  /// The first response of a call of any service.
  @discardableResult
  private func call(_ client: WireClient, _ method: EtcdMethod, _ request: some Message) async throws -> [UInt8] {
    let call = try await client.open(method.path)
    try await call.send(request)
    try await call.endSending()
    for try await message in call.messages { return message }
    return []
  }

  private func grant(_ client: WireClient, id: Int64 = 0) async throws -> Int64 {
    let request = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, 600) }
    return try await client.call("Lease/LeaseGrant", request, Etcdserverpb_LeaseGrantResponse.self).id
  }

  private func post(_ port: Int, _ path: String, _ body: String, header: String = "") async throws -> String {
    let request =
      "POST \(path) HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\(header)Content-Length: \(body.count)\r\n\r\n\(body)"
    let connection = try LoopbackConnection(port: port)
    connection.send(request)
    return String(decoding: connection.receiveAll(seconds: 30).bytes, as: UTF8.self)
  }

  @Test("A range is refused if any key of it may be protected")
  func ranges() async throws {
    try await withClients { clients in
      let refused = [
        (Self.secret, ""), ("/registry/", ""), ("/registry/", "/registry0"), ("/", "0"), ("\0", "\0"), ("a", "d"),
        ("/registry", "/registry/\0"), ("/registry/z", "\0"), ("/registry/z", "/a"), ("compact_rev_key", ""),
      ]
      for (key, end) in refused {
        let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data(key.utf8), Data(end.utf8)) }
        // DeleteRange has its key and its end in the same fields.
        for method in [EtcdMethod.range, .rangeStream, .deleteRange] {
          await #expect(throws: refusal, "\(method) \(key) \(end)") { try await call(clients.guest, method, range) }
        }
      }
      await #expect(throws: refusal) { try await clients.guest.put(Self.secret, "forged") }
      for (key, end) in [("/registry", ""), ("/", "/registry/"), ("/registry0", "c"), ("d", "\0"), ("z", "/")] {
        #expect(try await clients.guest.range(key, end).kvs.isEmpty)
      }
      try await clients.guest.put("/app/a", "1")
      #expect(try await clients.guest.range("/app/", "/app0").count == 1)
      #expect(try await clients.guest.delete("/app/a").deleted == 1)
    }
  }

  @Test("A transaction is refused for a comparison or an operation, in either branch, at any depth")
  func transactions() async throws {
    func variants(_ name: String) -> [Etcdserverpb_TxnRequest] {
      let key = Array(name.utf8)
      let operations: [Etcdserverpb_RequestOp] = [.range(.only(key)), .delete(key), .put(.with { $0.key = Data(key) })]
      var flat: [Etcdserverpb_TxnRequest] = [.with { $0.compare = [.isCreated(key, at: 0)] }]
      for operation in operations { flat += [.with { $0.success = [operation] }, .with { $0.failure = [operation] }] }
      return flat + flat.map { inner in .with { $0.failure = [.with { $0.requestTxn = inner }] } }
    }
    try await withClients { clients in
      for request in variants(Self.secret) {
        await #expect(throws: refusal, "\(request)") { try await call(clients.guest, .txn, request) }
      }
      for request in variants("/app/a") { try await call(clients.guest, .txn, request) }
    }
  }

  @Test("A refused watch leaves the stream's others alone")
  func watches() async throws {
    try await withClients { clients in
      var watch = try await WatchCall(clients.guest)
      try await watch.create("/app/", "/app0")
      #expect(try await !watch.next().canceled)
      for (key, end) in [(Self.secret, ""), ("", "\0")] {
        try await watch.create(key, end) { $0.startRevision = 1 }
        let response = try await watch.next()
        #expect(response.canceled && response.cancelReason.contains("PermissionDenied"))
      }
      try await clients.trusted.put("/registry/pods/p", "1")
      let revision = try await clients.trusted.put("/app/a", "1").header.revision
      #expect(try await watch.events(through: revision) == ["PUT /app/a@\(revision)"])
    }
  }

  @Test("The cluster's leases are out of reach, even before their first key; a guest's own work")
  func leases() async throws {
    try await withClients { clients in
      let (trusted, guest) = (clients.trusted, clients.guest)
      let fresh = try await grant(trusted)
      // A lease as an earlier release would have granted it.
      let earlier = try await grant(trusted, id: 7)
      for key in ["/a", "/registry/events/e"] { try await trusted.put(key, "1", lease: earlier) }
      let own = try await grant(guest)
      try await guest.put("/app/a", "1", lease: own)
      let chosen = try await grant(guest, id: 8)

      let listed: Etcdserverpb_LeaseLeasesResponse = try await guest.call(
        "Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest())
      #expect(Set(listed.leases.map(\.id)) == [own, chosen])
      await #expect(throws: refusal) { try await grant(guest, id: fresh + 1) }
      for lease in [fresh, earlier] {
        await #expect(throws: refusal) { try await guest.put("/app/b", "1", lease: lease) }
      }
      // All three have the id in their first field.
      for method in [EtcdMethod.leaseKeepAlive, .leaseTimeToLive, .leaseRevoke] {
        for lease in [fresh, earlier] {
          let request = Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease }
          await #expect(throws: refusal, "\(method)") { try await call(guest, method, request) }
        }
        #expect(try await !call(guest, method, Etcdserverpb_LeaseRevokeRequest.with { $0.id = own }).isEmpty)
      }
      #expect(try await guest.range("/app/a").kvs.isEmpty)
      #expect(try await trusted.range("/registry/events/e").count == 1)
    }
  }

  @Test("Locks and elections work outside the protected keys only")
  func coordination() async throws {
    try await withClients { clients in
      let lease = try await grant(clients.guest)
      func isRefused(_ method: EtcdMethod, _ request: some Message) async -> Bool {
        do { try await call(clients.guest, method, request) } catch {
          return (error as? GRPCStatus)?.message == refusal.message
        }
        return false
      }
      func lock(_ name: String) -> V3lockpb_LockRequest { .with { ($0.name, $0.lease) = (Data(name.utf8), lease) } }
      let election = V3electionpb_LeaderRequest.with { $0.name = Data("/registry/secrets".utf8) }
      #expect(await isRefused(.lock, lock("/registry")))
      #expect(await isRefused(.campaign, lock("/registry")))
      #expect(await isRefused(.unlock, V3lockpb_UnlockRequest.with { $0.key = Data(Self.secret.utf8) }))
      #expect(await isRefused(.leader, election))
      #expect(await isRefused(.observe, election))
      let held = try V3lockpb_LockResponse(serializedBytes: try await call(clients.guest, .lock, lock("/app/lock")))
      #expect(held.key.starts(with: "/app/lock/".utf8))
    }
  }

  @Test("Nothing of the store's administration is served but status, health and the list of alarms")
  func administration() async throws {
    let served: Set<EtcdMethod> = [.status, .alarm, .authStatus, .authenticate]
    try await withClients { clients in
      for method in EtcdMethod.allCases where !served.contains(method) {
        guard method == .compact || [.cluster, .maintenance, .auth].contains(method.service) else { continue }
        await #expect(throws: refusal, "\(method)") { try await call(clients.guest, method, Google_Protobuf_Empty()) }
      }
      for action in [Etcdserverpb_AlarmRequest.AlarmAction.activate, .deactivate] {
        let request = Etcdserverpb_AlarmRequest.with { ($0.action, $0.alarm) = (action, .nospace) }
        await #expect(throws: refusal) { try await call(clients.guest, .alarm, request) }
      }
      for method in [EtcdMethod.status, .alarm, .authStatus, .healthCheck] {
        let response = try await call(clients.guest, method, Google_Protobuf_Empty())
        #expect(!response.isEmpty)
      }
    }
  }

  @Test("HTTP has the same rules, and so has a request that a browser or a proxy sends for somebody else")
  func gateway() async throws {
    let range = #"{"key":"\#(Data(Self.secret.utf8).base64EncodedString())"}"#
    try await withClients { clients in
      let (guest, trusted) = (clients.guestPort, clients.world.port)
      #expect(try await post(trusted, "/v3/kv/range", range).hasPrefix("HTTP/1.1 200"))
      #expect(try await post(guest, "/v3/kv/range", range).hasPrefix("HTTP/1.1 403"))
      #expect(try await post(guest, "/v3/kv/range", #"{"key":"YQ=="}"#).hasPrefix("HTTP/1.1 200"))
      #expect(try await post(guest, "/v3/maintenance/snapshot", "{}").hasPrefix("HTTP/1.1 403"))
      for header in ["Origin: https://example.com\r\n", "X-Forwarded-For: 10.0.0.1\r\n"] {
        #expect(try await post(trusted, "/v3/kv/range", range, header: header).hasPrefix("HTTP/1.1 403"))
      }
      for (path, status) in [("/debug/vars", 403), ("/health", 200), ("/metrics", 200), ("/version", 200)] {
        #expect(Loopback.get(port: guest, path: path)?.hasPrefix("HTTP/1.1 \(status)") == true, "\(path)")
      }

      let socket = try LoopbackConnection(port: guest)
      socket.send(
        "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
          + "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
      func receives(_ text: String) -> Bool {
        waitUntil(seconds: 15) {
          String(decoding: socket.receiveAll(seconds: 0.05).bytes, as: UTF8.self).contains(text)
        }
      }
      #expect(receives("101"))
      // One text frame with a mask of zeros.
      let message = Array(#"{"create_request":\#(range)}"#.utf8)
      socket.send([0x81, 0x80 | UInt8(message.count), 0, 0, 0, 0] + message)
      #expect(receives("PermissionDenied"))
    }
  }

  @Test("Guests can't use up the quota or the connections")
  func shares() async throws {
    try await withClients(connections: 4) { clients in
      clients.world.front.setQuota(4_000)
      clients.world.front.setQuotaLeft(1_100)
      try await clients.guest.put("a", "1")
      let large = String(repeating: "x", count: 200)
      await #expect(throws: GRPCStatus(EtcdError.noSpace)) { try await clients.guest.put("a", large) }
      #expect(clients.world.front.status.alarms.isEmpty)
      try await clients.guest.delete("a")
      try await clients.trusted.put("a", large)

      let second = try await WireClient(port: clients.guestPort)
      _ = try await second.range("a")
      #expect(Loopback.get(port: clients.guestPort, path: "/version") == nil)
      #expect(waitUntil(seconds: 15) { Loopback.get(port: clients.world.port, path: "/version") != nil })
      await second.close()
    }
  }
}
