import EtcdMessages
import EtcdProto
import EtcdTransport
import Foundation
import MVCC
import Primitives
import SwiftProtobuf

/// The calls that a move makes of etcd.
struct EtcdSource: Sendable {
  let client: MessageClient
  /// The ID of the etcd cluster that the move began with; nil until the move has begun.
  let clusterID: UInt64?

  /// The header of a linearizable read: its member has applied every write that was acknowledged before this call.
  ///
  /// - Parameter revision: the one to read; zero for the newest.
  @discardableResult
  func head(reading revision: Int64 = 0) async throws -> Etcdserverpb_ResponseHeader {
    let request = Etcdserverpb_RangeRequest.with {
      $0.key = Data([0])
      $0.countOnly = true
      $0.revision = revision
    }
    return try await range(request).header
  }

  func range(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse {
    let response: Etcdserverpb_RangeResponse = try await client.call("KV/Range", request, isSafe: true)
    try checkCluster(response.header)
    return response
  }

  func checkCluster(_ header: Etcdserverpb_ResponseHeader) throws {
    guard let clusterID, header.clusterID != clusterID else { return }
    throw MoveFailure(
      "--move-from leads to cluster \(NodeID(header.clusterID)), but the move began with cluster \(NodeID(clusterID))")
  }

  // MARK: Compaction

  /// - Throws: `MoveFailure` too, if etcd doesn't have the revision yet.
  func hasCompacted(_ revision: Int64) async throws -> Bool {
    do {
      try await head(reading: revision)
      return false
    } catch let error as StoreError where error.code == .compacted {
      return true
    } catch let error as StoreError where error.code == .futureRevision {
      throw MoveFailure("etcd no longer has revision \(revision); if it was restored from a backup, start over")
    }
  }

  /// Binary-searches `revisions` for the oldest one that etcd can read; nil if it can read none. No etcd call returns
  /// the compact revision.
  func oldestReadable(of revisions: ClosedRange<Int64>) async throws -> Int64? {
    guard try await hasCompacted(revisions.lowerBound) else { return revisions.lowerBound }
    if try await hasCompacted(revisions.upperBound) { return nil }
    var (compacted, readable) = (revisions.lowerBound, revisions.upperBound)
    while readable - compacted > 1 {
      let middle = compacted + (readable - compacted) / 2
      if try await hasCompacted(middle) { compacted = middle } else { readable = middle }
    }
    return readable
  }

  // MARK: Members, users, alarms

  func members() async throws -> [Etcdserverpb_Member] {
    let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
    let response: Etcdserverpb_MemberListResponse = try await client.call("Cluster/MemberList", request, isSafe: true)
    return response.members
  }

  /// Whether these are etcd's users and roles. Every change of them raises the auth revision.
  func hasAuth(_ auth: AuthState) async throws -> Bool {
    let status: Etcdserverpb_AuthStatusResponse = try await client.call(
      "Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), isSafe: true)
    return status.enabled == auth.isEnabled && max(status.authRevision, 1) == auth.revision
  }

  /// Lists, raises or clears alarms.
  @discardableResult
  func alarms(
    _ action: Etcdserverpb_AlarmRequest.AlarmAction = .get, _ alarm: Etcdserverpb_AlarmMember = .init()
  ) async throws -> [Etcdserverpb_AlarmMember] {
    let request = Etcdserverpb_AlarmRequest.with {
      $0.action = action
      $0.alarm = alarm.alarm
      $0.memberID = alarm.memberID
    }
    let response: Etcdserverpb_AlarmResponse = try await client.call("Maintenance/Alarm", request, isSafe: true)
    return response.alarms
  }

  // MARK: Leases

  /// The IDs of all leases, as of this call or later.
  func leaseIDs() async throws -> [Int64] {
    // An etcd member lists leases from its local state without asking the leader, so do a linearizable read on it
    // first.
    let current = try await head()
    let response: Etcdserverpb_LeaseLeasesResponse = try await client.call(
      "Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest(), isSafe: true)
    guard response.header.memberID == current.memberID else {
      throw MoveFailure("the connection to etcd's member \(NodeID(current.memberID)) broke")
    }
    return response.leases.map(\.id)
  }

  /// Reads the granted and remaining TTL of each lease, with the time of the response. The results are unordered.
  func leases(_ ids: [Int64]) async throws -> [(lease: MoveCommand.Lease, time: ContinuousClock.Instant)] {
    try await withThrowingTaskGroup(of: (lease: MoveCommand.Lease, time: ContinuousClock.Instant).self) { group in
      var answers: [(lease: MoveCommand.Lease, time: ContinuousClock.Instant)] = []
      for (asked, id) in ids.enumerated() {
        if asked >= MoveLimits.leaseQueries, let answer = try await group.next() { answers.append(answer) }
        group.addTask {
          let response: Etcdserverpb_LeaseTimeToLiveResponse = try await client.call(
            "Lease/LeaseTimeToLive", Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = id }, isSafe: true)
          return (MoveCommand.Lease(id: id, grantedSeconds: response.grantedTtl, remainingSeconds: response.ttl), .now)
        }
      }
      for try await answer in group { answers.append(answer) }
      return answers
    }
  }
}
