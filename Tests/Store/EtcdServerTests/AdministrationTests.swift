import EtcdProto
import EtcdServer
import EtcdWire
import Foundation
import HTTP2
import MVCC
import Primitives
import Replica
import SwiftProtobuf
import Synchronization
import TestKit
import Testing

/// Leases, members, status, and what is not there yet.
@Suite struct AdministrationTests {
  @Test("A lease's life: granted, attached, renewed, told, revoked")
  func leases() async throws {
    try await World.with { _, client in
      var grant = Etcdserverpb_LeaseGrantRequest()
      grant.ttl = 60
      let granted: Etcdserverpb_LeaseGrantResponse = try await client.call(
        "Lease/LeaseGrant", grant)
      #expect(granted.ttl == 60 && granted.id > 0 && granted.error.isEmpty)
      try await client.put("a", "1", lease: granted.id)

      var time = Etcdserverpb_LeaseTimeToLiveRequest()
      time.id = granted.id
      time.keys = true
      let told: Etcdserverpb_LeaseTimeToLiveResponse =
        try await client.call("Lease/LeaseTimeToLive", time)
      #expect(told.ttl == 60 && told.grantedTtl == 60 && told.keys == [.init("a".utf8)])

      let keepAlive = try await client.open("/etcdserverpb.Lease/LeaseKeepAlive")
      var messages = keepAlive.messages.makeAsyncIterator()
      for (id, expected) in [(granted.id, Int64(60)), (12345, 0)] {
        var renew = Etcdserverpb_LeaseKeepAliveRequest()
        renew.id = id
        try await keepAlive.send(renew)
        let answer = try Etcdserverpb_LeaseKeepAliveResponse(
          serializedBytes: try await messages.next() ?? [])
        #expect(answer.id == id && answer.ttl == expected && answer.header.revision == 2)
      }

      // Who asks once and ends its half at once still gets the answer.
      let once = try await client.open("/etcdserverpb.Lease/LeaseKeepAlive")
      var renew = Etcdserverpb_LeaseKeepAliveRequest()
      renew.id = granted.id
      try await once.send(renew)
      try await once.endSending()
      var answers: [Int64] = []
      for try await answer in once.messages {
        answers.append(try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: answer).ttl)
      }
      #expect(answers == [60])

      // They are listed as they will end, and those that end together as they were granted.
      var ids = [granted.id]
      for _ in 0..<5 {
        let next: Etcdserverpb_LeaseGrantResponse = try await client.call("Lease/LeaseGrant", grant)
        ids.append(next.id)
      }
      grant.ttl = 30
      let short: Etcdserverpb_LeaseGrantResponse = try await client.call("Lease/LeaseGrant", grant)
      ids.insert(short.id, at: 0)
      let all: Etcdserverpb_LeaseLeasesResponse =
        try await client.call("Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest())
      #expect(all.leases.map(\.id) == ids)

      var revoke = Etcdserverpb_LeaseRevokeRequest()
      revoke.id = granted.id
      let _: Etcdserverpb_LeaseRevokeResponse = try await client.call("Lease/LeaseRevoke", revoke)
      #expect(try await client.range("a").kvs.isEmpty)
      let gone: Etcdserverpb_LeaseTimeToLiveResponse =
        try await client.call("Lease/LeaseTimeToLive", time)
      #expect(gone.ttl == -1 && gone.id == granted.id)
      let second = revoke
      await #expect(throws: GRPCStatus(.notFound, EtcdError.leaseNotFound.text)) {
        let _: Etcdserverpb_LeaseRevokeResponse =
          try await client.call("Lease/LeaseRevoke", second)
      }
      grant.ttl = 9_000_000_001
      let tooLong = grant
      await #expect(throws: GRPCStatus(.outOfRange, EtcdError.leaseTimeToLiveTooLarge.text)) {
        let _: Etcdserverpb_LeaseGrantResponse =
          try await client.call("Lease/LeaseGrant", tooLong)
      }
    }
  }

  @Test("Members, status, alarms, defragmentation, health")
  func maintenance() async throws {
    try await World.with { world, client in
      for linearizable in [false, true] {
        var list = Etcdserverpb_MemberListRequest()
        list.linearizable = linearizable
        let members: Etcdserverpb_MemberListResponse =
          try await client.call("Cluster/MemberList", list)
        #expect(members.members.map(\.name) == ["one"])
      }
      let status: Etcdserverpb_StatusResponse =
        try await client.call("Maintenance/Status", Etcdserverpb_StatusRequest())
      #expect(status.version == EtcdServerSettings.reportedVersion)
      #expect(status.leader == world.front.identity.member.rawValue && status.errors.isEmpty)
      #expect(status.storageVersion == "3.7.0" && status.dbSizeQuota == -1)
      #expect(status.dbSize > 0 && status.dbSizeInUse > 0, "an empty store has a size, too")
      let alarms: Etcdserverpb_AlarmResponse =
        try await client.call("Maintenance/Alarm", Etcdserverpb_AlarmRequest())
      #expect(alarms.alarms.isEmpty)
      let _: Etcdserverpb_DefragmentResponse =
        try await client.call("Maintenance/Defragment", Etcdserverpb_DefragmentRequest())
    }
  }

  @Test("A member that could not publish itself yet tells its own clients where it is")
  func unpublishedMember() async throws {
    var settings = EtcdServerSettings()
    settings.name = "one"
    settings.clientURLs = ["http://localhost:2379"]
    try await World.with(settings) { world, client in
      world.front.forgetAttributes()
      let list: Etcdserverpb_MemberListResponse =
        try await client.call("Cluster/MemberList", Etcdserverpb_MemberListRequest())
      #expect(list.members.map(\.name) == ["one"])
      #expect(list.members.map(\.clientUrls) == [["http://localhost:2379"]])
    }
  }

  @Test("HashKV is a function of the data at a revision")
  func hashKV() async throws {
    try await World.with { _, client in
      for number in 0..<3_000 { try await client.put("k\(number)", "v") }
      func hash(_ revision: Int64) async throws -> Etcdserverpb_HashKVResponse {
        var request = Etcdserverpb_HashKVRequest()
        request.revision = revision
        return try await client.call("Maintenance/HashKV", request)
      }
      let before = try await hash(0)
      #expect(before.hashRevision == 3_001)
      try await client.put("k1", "other")
      let after = try await hash(0)
      #expect(after.hash != before.hash)
      #expect(try await hash(3_001).hash == before.hash)
      // Members are compared by all three, whichever of them has compacted already.
      for revision in [3_001, 3_002] as [Int64] {
        let uncompacted = try await hash(revision)
        try await client.compact(revision)
        let compacted = try await hash(revision)
        #expect(compacted.hash == uncompacted.hash && compacted.hashRevision == revision)
        #expect(compacted.compactRevision == uncompacted.compactRevision)
      }
      #expect(try await hash(0).compactRevision == 3_002)
    }
  }

  /// Its steps queued one another, and NIO looks at sockets only when no task is left.
  @Test("While a hash is made, others are served", .timeLimit(.minutes(5)))
  func hashBesideOthers() async throws {
    try await World.with(loops: 1) { world, client in
      let value = String(repeating: "v", count: 1 << 20)
      for number in 0..<50 { try await client.put("k\(number)", value) }
      let other = try await WireClient(port: world.port)
      // How many questions one after the other are answered in the time of one hash. A busy machine may delay this client,
      // but hardly each time.
      var most = 0
      for _ in 0..<100 where most < 4 {
        let isDone = Atomic(false)
        async let hash: Etcdserverpb_HashKVResponse = client.call("Maintenance/HashKV", Etcdserverpb_HashKVRequest())
        async let count = {
          var count = 0
          while !isDone.load(ordering: .relaxed) {
            let _: Etcdserverpb_StatusResponse = try await other.call("Maintenance/Status", Etcdserverpb_StatusRequest())
            count += 1
          }
          return count
        }()
        _ = try await hash
        isDone.store(true, ordering: .relaxed)
        most = max(most, try await count)
      }
      await other.close()
      #expect(most >= 4)
    }
  }

  @Test(
    "There is nothing to downgrade to",
    arguments: [
      (
        Etcdserverpb_DowngradeRequest.DowngradeAction.validate, "3.4.0",
        EtcdError.invalidDowngradeTargetVersion
      ),
      (.enable, "3.4", .invalidDowngradeTargetVersion),
      (.enable, "old", .wrongDowngradeVersionFormat), (.validate, "", .wrongDowngradeVersionFormat),
      (.cancel, "", .noInflightDowngrade),
    ])
  func downgrade(
    action: Etcdserverpb_DowngradeRequest.DowngradeAction, version: String, expected: EtcdError
  ) async throws {
    var request = Etcdserverpb_DowngradeRequest()
    request.action = action
    request.version = version
    let sent = request
    try await World.with { _, client in
      await #expect(
        throws: GRPCStatus(
          GRPCStatus.Code(rawValue: Int(expected.status.rawValue))!, expected.text)
      ) {
        let _: Etcdserverpb_DowngradeResponse =
          try await client.call("Maintenance/Downgrade", sent)
      }
    }
  }

  @Test(
    "What is not there says so",
    arguments: [
      (
        "Auth/Nothing",
        GRPCStatus(.unimplemented, "unknown method Nothing for service etcdserverpb.Auth")
      ),
      ("Auth/Authenticate", GRPCStatus(.failedPrecondition, EtcdError.authNotEnabled.text)),
    ])
  func unimplemented(method: String, expected: GRPCStatus) async throws {
    try await World.with { _, client in
      await #expect(throws: expected) {
        let _: Etcdserverpb_AuthEnableResponse =
          try await client.call(method, Etcdserverpb_AuthEnableRequest())
      }
    }
  }
}
