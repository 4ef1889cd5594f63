import EtcdProto
import EtcdWire
import HTTP2
import MVCC
import NIOCore
import NIOPosix
import Primitives
import Replica
import SwiftProtobuf

// Cluster, Maintenance and Auth: calls that are rare, so their messages are read and
// written by the generated code.

extension ServerLoop {
  func administer(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ message: UnsafeRawBufferPointer
  ) {
    do {
      switch method {
      case .memberList:
        let request = try Etcdserverpb_MemberListRequest(serializedBytes: Array(message))
        if request.linearizable {
          front.requestRead(
            token: reserve(.memberList, connection, stream, method), sink: sink)
        } else {
          sendMembers(connection, stream, front.view, front.term)
        }
      case .status: respond(connection, stream, method, statusResponse())
      case .alarm:
        let request = try Etcdserverpb_AlarmRequest(serializedBytes: Array(message))
        if isAuthOn {
          let view = front.view
          // Who has logged in may ask about alarms; raising and clearing them is root's.
          if request.action == .get {
            try view.authorizeUser(caller)
          } else {
            try view.authorizeRoot(caller)
          }
        }
        alarm(connection, stream, request)
      case .memberAdd:
        addMember(
          connection, stream, try Etcdserverpb_MemberAddRequest(serializedBytes: Array(message)))
      case .memberRemove:
        let request = try Etcdserverpb_MemberRemoveRequest(serializedBytes: Array(message))
        change(.removeMember(NodeID(request.id)), connection, stream, method)
      case .memberUpdate:
        updateMember(
          connection, stream, try Etcdserverpb_MemberUpdateRequest(serializedBytes: Array(message)))
      case .memberPromote:
        let request = try Etcdserverpb_MemberPromoteRequest(serializedBytes: Array(message))
        change(.promoteMember(NodeID(request.id)), connection, stream, method)
      case .defragment:
        defragment(connection, stream)
      case .hash: hash(connection, stream, method, revision: 0)
      case .hashKV:
        let request = try Etcdserverpb_HashKVRequest(serializedBytes: Array(message))
        hash(connection, stream, method, revision: request.revision)
      case .moveLeader:
        let request = try Etcdserverpb_MoveLeaderRequest(serializedBytes: Array(message))
        moveLeader(connection, stream, to: NodeID(request.targetID))
      case .authStatus, .authenticate, .authEnable, .authDisable, .userAdd, .userGet, .userList,
        .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleGet,
        .roleList, .roleDelete, .roleGrantPermission, .roleRevokePermission:
        try administerAuth(connection, stream, method, message)
      case .snapshot: snapshot(connection, stream)
      case .downgrade:
        downgrade(
          connection, stream, try Etcdserverpb_DowngradeRequest(serializedBytes: Array(message)))
      case .healthCheck, .healthList: try health(connection, stream, method, message)
      default: unimplemented(connection, stream, method)
      }
    } catch let error as ApplyError {
      fail(connection, stream, method, GRPCStatus(error))
    } catch {
      fail(connection, stream, method, GRPCStatus(.internal, "grpc: error unmarshalling request"))
    }
  }

  /// Compaction makes room for what comes next, but only to the system's eyes does that stay taken.
  private func defragment(_ connection: GRPCServerConnection, _ stream: StreamID) {
    let context = NIOLoopBound((self, connection), eventLoop: eventLoop)
    NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop, settings.releaseMemory).whenComplete { _ in
      let (loop, connection) = context.value
      guard connection.isOpen(stream) else { return }
      // As with etcd the answer is empty, its header too.
      loop.respond(connection, stream, .defragment, Etcdserverpb_DefragmentResponse())
      loop.flush()
    }
  }

  private func unimplemented(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod
  ) {
    let name = method.path.split(separator: "/").last ?? ""
    fail(connection, stream, method, GRPCStatus(.unimplemented, "method \(name) not implemented"))
  }

  func respond(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ response: some Message
  ) {
    do {
      let bytes: [UInt8] = try response.serializedBytes()
      let isAnswered = bytes.withUnsafeBytes { connection.respond(stream, $0) }
      guard isAnswered else { return }
      ended(connection, stream, method, .ok)
      metrics.sentBytes &+= UInt64(bytes.count)
      noteUnflushed(connection)
    } catch {
      fail(connection, stream, method, GRPCStatus(.internal, "\(error)"))
    }
  }

  func currentHeader() -> Etcdserverpb_ResponseHeader {
    header(revision: front.view.revision, front.term)
  }

  func header(revision: Revision, _ term: Term) -> Etcdserverpb_ResponseHeader {
    var header = Etcdserverpb_ResponseHeader()
    header.clusterID = front.identity.cluster
    header.memberID = front.identity.member.rawValue
    header.revision = revision.rawValue
    header.raftTerm = term.rawValue
    return header
  }

  // MARK: Cluster

  func sendMembers(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ view: StoreView, _ term: Term
  ) {
    var response = Etcdserverpb_MemberListResponse()
    // etcd's member lists carry no revision.
    response.header = header(revision: .zero, term)
    response.members = members(front.status)
    respond(connection, stream, .memberList, response)
  }

  // MARK: Maintenance

  private func statusResponse() -> Etcdserverpb_StatusResponse {
    let status = front.status
    var response = Etcdserverpb_StatusResponse()
    response.header = header(revision: front.view.revision, status.term)
    response.version = EtcdServerSettings.reportedVersion
    response.dbSize = Int64(clamping: status.databaseBytes)
    response.dbSizeInUse = response.dbSize
    response.leader = status.leader?.rawValue ?? 0
    response.raftIndex = status.commitIndex.rawValue
    response.raftTerm = status.term.rawValue
    response.raftAppliedIndex = status.appliedIndex.rawValue
    response.isLearner =
      status.members.first { $0.id == front.identity.member }?.isLearner ?? false
    // As in etcd -1 is no quota.
    response.dbSizeQuota = status.quotaBytes.map { Int64(clamping: $0) } ?? -1
    response.storageVersion = EtcdServerSettings.reportedClusterVersion
    // There is nothing to downgrade to, so none is ever under way.
    response.downgradeInfo = Etcdserverpb_DowngradeInfo()
    if status.leader == nil { response.errors.append(EtcdError.noLeader.text) }
    response.errors += status.alarms.map(\.statusText)
    if status.isDiskFull { response.errors.append("the disk is full") }
    return response
  }

  private func moveLeader(
    _ connection: GRPCServerConnection, _ stream: StreamID, to target: NodeID
  ) {
    let status = front.status
    guard status.leader == front.identity.member else {
      fail(connection, stream, .moveLeader, EtcdError.notLeader)
      return
    }
    guard status.members.contains(where: { $0.id == target && !$0.isLearner }) else {
      fail(connection, stream, .moveLeader, EtcdError.badLeaderTransferee)
      return
    }
    front.transferLeadership(to: target)
    awaitLeader(
      connection, stream, target, until: Self.now().advanced(by: .seconds(5)))
  }

  /// Answers when `target` leads, which shows in the status alone.
  private func awaitLeader(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ target: NodeID, until end: Instant
  ) {
    if front.status.leader == target {
      // As with etcd without a header.
      respond(connection, stream, .moveLeader, Etcdserverpb_MoveLeaderResponse())
    } else if Self.now() >= end {
      fail(connection, stream, .moveLeader, EtcdError.timeoutDueToLeaderFailure)
    } else if connection.isOpen(stream) {
      let bound = NIOLoopBound((self, connection), eventLoop: eventLoop)
      eventLoop.scheduleTask(in: .milliseconds(20)) {
        bound.value.0.awaitLeader(bound.value.1, stream, target, until: end)
      }
    }
  }

  // MARK: Hashes

  /// Hashes all records as they were at a revision (zero: now), a slice a turn of the loop.
  ///
  /// The hash is a checksum of the records' encodings in order of their keys: equal on members whose
  /// data is equal, however it came about. It is not etcd's number, which depends on etcd's files.
  private func hash(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod, revision: Int64
  ) {
    let view = front.view
    let key: [UInt8] = [0]
    do {
      let pager = try key.withUnsafeBytes { key in
        var request = RangeRequest()
        request.key = key
        request.rangeEnd = key
        request.revision = revision
        return try view.pager(request)
      }
      let hashed = revision > 0 ? Revision(revision) : view.revision
      let compactRevision = revision > 0 ? view.compactRevision(ofHashAt: hashed) : view.compactRevision
      continueHash(
        Hashing(
          connection: connection, stream: stream, method: method, view: view, revision: hashed,
          compactRevision: compactRevision, pager: pager))
    } catch let error as ApplyError {
      fail(connection, stream, method, GRPCStatus(error))
    } catch {
      fail(connection, stream, method, GRPCStatus(.internal, "\(error)"))
    }
  }

  private struct Hashing {
    var connection: GRPCServerConnection
    var stream: StreamID
    var method: EtcdMethod
    var view: StoreView
    var revision: Revision
    var compactRevision: Revision
    var pager: RangePager
    var checksum: UInt32 = 0
  }

  private func continueHash(_ current: Hashing) {
    var hashing = current
    guard hashing.connection.isOpen(hashing.stream) else { return }
    guard hashing.pager.countKeys(lookingAt: EtcdServerLimits.rangeMeasuredKeys) else {
      return later { [unowned self, hashing] in continueHash(hashing) }
    }
    var piece: [UInt8] = []
    let isMore = hashing.pager.next(byteLimit: EtcdServerLimits.catchUpBytes, into: &piece)
    hashing.checksum = CRC32C.checksum(piece, seed: hashing.checksum)
    if isMore {
      return later { [unowned self, hashing] in continueHash(hashing) }
    }
    let header = header(revision: hashing.view.revision, front.term)
    // Clients take 0 for no hash at all; it is the checksum of an empty store.
    hashing.checksum = max(hashing.checksum, 1)
    if hashing.method == .hash {
      var response = Etcdserverpb_HashResponse()
      response.header = header
      response.hash = hashing.checksum
      respond(hashing.connection, hashing.stream, hashing.method, response)
    } else {
      var response = Etcdserverpb_HashKVResponse()
      response.header = header
      response.hash = hashing.checksum
      response.compactRevision = hashing.compactRevision.rawValue
      response.hashRevision = hashing.revision.rawValue
      respond(hashing.connection, hashing.stream, hashing.method, response)
    }
  }
}

extension ReplicaStatus {
  /// What clients are told as the database's size: the bytes of the state in memory, but never fewer than an etcd's file has
  /// before anything is stored. Programs take zero for no answer.
  var databaseBytes: UInt64 { max(stateBytes, 20_480) }
}
