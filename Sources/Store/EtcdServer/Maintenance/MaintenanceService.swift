import EtcdProto
import EtcdWire
import HTTP2
import MVCC
import NIOCore
import NIOPosix
import Primitives
import Replica
import SwiftProtobuf

/// The Maintenance service. Its calls are rare, so the generated code reads and writes their messages.
final class MaintenanceService {
  private let context: LoopContext
  private let fileReads: FileReads
  private var front: any ReplicaFront { context.front }
  private var responder: Responder { context.responder }

  init(_ context: LoopContext) {
    self.context = context
    fileReads = FileReads(eventLoop: context.eventLoop)
  }

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws {
    let bytes = Array(message)
    switch call.method {
    case .status: responder.respond(call, statusResponse())
    case .alarm:
      let request = try Etcdserverpb_AlarmRequest(serializedBytes: bytes)
      if caller.isChecked {
        let view = front.view
        if request.action == .get { try view.authorizeUser(caller.user) } else { try view.authorizeRoot(caller.user) }
      }
      alarm(call, request)
    case .defragment: defragment(call)
    case .hash: try KeySpaceHash(context, fileReads, call, revision: 0).run()
    case .hashKV:
      let request = try Etcdserverpb_HashKVRequest(serializedBytes: bytes)
      let hash = { [self] in try KeySpaceHash(context, fileReads, call, revision: request.revision).run() }
      guard request.revision > front.view.revision.rawValue else { return try hash() }
      context.replica.catchUp { [responder] in
        guard call.isOpen else { return }
        do { try hash() } catch { responder.fail(call, GRPCStatus(error as? ApplyError ?? .futureRevision)) }
      }
    case .snapshot:
      context.replica.request(for: call, front.exportSnapshot) { [unowned self] outcome in
        if case .exported(let export) = outcome { SnapshotTransfer(context, call, export).run() }
      }
    case .moveLeader: moveLeader(call, to: NodeID(try Etcdserverpb_MoveLeaderRequest(serializedBytes: bytes).targetID))
    case .downgrade: downgrade(call, try Etcdserverpb_DowngradeRequest(serializedBytes: bytes))
    default: responder.failUnimplemented(call)
    }
  }

  /// There is no file to defragment. This returns the memory that compaction freed to the operating system.
  private func defragment(_ call: Call) {
    let bound = NIOLoopBound((responder, call), eventLoop: context.eventLoop)
    let released = NIOThreadPool.singleton.runIfActive(eventLoop: context.eventLoop, context.settings.releaseMemory)
    released.whenComplete { _ in
      let (responder, call) = bound.value
      guard call.isOpen else { return }
      // As in etcd, the response has no header.
      responder.respond(call, Etcdserverpb_DefragmentResponse())
      responder.flush()
    }
  }

  /// No version of etcd can read Martlet's files, so every target is invalid and no downgrade is ever in flight. The
  /// errors are etcd's.
  private func downgrade(_ call: Call, _ request: Etcdserverpb_DowngradeRequest) {
    let error: EtcdError
    switch request.action {
    case .cancel: error = .noInflightDowngrade
    default:
      let parts = request.version.split(separator: ".", omittingEmptySubsequences: false)
      let isVersion = (2...3).contains(parts.count) && parts.allSatisfy { UInt32($0) != nil }
      error = isVersion ? .invalidDowngradeTargetVersion : .wrongDowngradeVersionFormat
    }
    responder.fail(call, error)
  }

  // MARK: Status

  private func statusResponse() -> Etcdserverpb_StatusResponse {
    let status = front.status
    var response = Etcdserverpb_StatusResponse()
    response.header = responder.header(front.view.revision, status.term)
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
    if let reason = status.waitReason { response.errors.append(reason) }
    response.errors += status.alarms.map(\.statusText)
    if status.isDiskFull { response.errors.append("the disk is full") }
    return response
  }

  // MARK: MoveLeader

  private func moveLeader(_ call: Call, to target: NodeID) {
    let status = front.status
    guard status.leader == front.identity.member else {
      responder.fail(call, EtcdError.notLeader)
      return
    }
    guard status.members.contains(where: { $0.id == target && !$0.isLearner }) else {
      responder.fail(call, EtcdError.badLeaderTransferee)
      return
    }
    front.transferLeadership(to: target)
    awaitLeader(call, target, until: Instant.now.advanced(by: .seconds(5)))
  }

  /// Answers when `target` leads, which shows in the status alone.
  private func awaitLeader(_ call: Call, _ target: NodeID, until end: Instant) {
    if front.status.leader == target {
      // As with etcd without a header.
      responder.respond(call, Etcdserverpb_MoveLeaderResponse())
    } else if Instant.now >= end {
      responder.fail(call, EtcdError.timeoutDueToLeaderFailure)
    } else if call.isOpen {
      context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(20)) {
        self.awaitLeader(call, target, until: end)
      }
    }
  }

  // MARK: Alarm

  private func alarm(_ call: Call, _ request: Etcdserverpb_AlarmRequest) {
    let kind = Alarm.Kind(request.alarm)
    let member = NodeID(request.memberID)
    switch (request.action, kind) {
    case (.get, _):
      context.replica.linearizableRead(for: call) { [unowned self] _, _ in
        sendAlarms(call, front.status.alarms.filter { kind == nil || $0.kind == kind })
      }
    case (.activate, let kind?):
      let alarm = Alarm(kind, member: member)
      setAlarm(alarm, isActive: true, call, respondingWith: [alarm])
    case (.deactivate, let kind?):
      let cleared = front.status.alarms.filter {
        $0.kind == kind && (member.rawValue == 0 || $0.member == member)
      }
      setAlarm(Alarm(kind, member: member), isActive: false, call, respondingWith: cleared)
    default:
      // No alarm of this kind can be raised, so there is none to be cleared either.
      sendAlarms(call, [])
    }
  }

  private func setAlarm(_ alarm: Alarm, isActive: Bool, _ call: Call, respondingWith alarms: [Alarm]) {
    context.replica.change(.setAlarm(alarm, isActive: isActive, isAutomatic: false), for: call) { [unowned self] in
      sendAlarms(call, alarms)
    }
  }

  private func sendAlarms(_ call: Call, _ alarms: [Alarm]) {
    var response = Etcdserverpb_AlarmResponse()
    response.header = responder.header(front.view.revision, front.term)
    response.alarms = alarms.map { alarm in
      var shown = Etcdserverpb_AlarmMember()
      shown.memberID = alarm.member.rawValue
      shown.alarm = Etcdserverpb_AlarmType(alarm.kind)
      return shown
    }
    responder.respond(call, response)
  }
}

extension ReplicaStatus {
  /// What clients are told as the database's size: the bytes of the state, but never fewer than an etcd's file has
  /// before anything is stored. Programs take zero for no answer.
  var databaseBytes: UInt64 { max(stateBytes, 20_480) }
}
