import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

/// The KV service: Range, RangeStream, Put, DeleteRange, Txn, Compact.
///
/// It validates a request, then passes a write to `ProposalBatcher` and a read to `KVReads`.
final class KVService {
  let reads: KVReads
  let largeReads: LargeReads

  private let eventLoop: any EventLoop
  private let front: any ReplicaFront
  private let responder: Responder
  private let proposals: ProposalBatcher
  private let admission: WriteAdmission
  private let replica: ReplicaRequests
  private let maxTxnOperations: Int
  /// Writes over the quota that wait for the NOSPACE alarm. While there are any, the alarm is being proposed.
  private var overQuota: [Call] = []

  init(_ context: LoopContext) {
    largeReads = LargeReads(context)
    reads = KVReads(context, largeReads: largeReads)
    eventLoop = context.eventLoop
    front = context.front
    responder = context.responder
    proposals = context.proposals
    replica = context.replica
    maxTxnOperations = context.settings.maxTxnOperations
    admission = WriteAdmission(context)
    proposals.onDeferred = { [unowned self] call, response, revision, term in
      guard admission.canSend(response.size, to: call, isApplied: true) else {
        return responder.fail(call, WriteAdmission.outgrown)
      }
      largeReads.answer(call, with: response, revision, term)
    }
  }

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) {
    do throws(WireError) {
      switch call.method {
      case .range, .rangeStream: try range(call, message, caller)
      case .put: try put(call, message, caller)
      case .deleteRange: try deleteRange(call, message, caller)
      case .txn: try transaction(call, message, caller)
      case .compact: try compact(call, message, caller)
      default: responder.failUnimplemented(call)
      }
    } catch {
      responder.fail(call, GRPCStatus(error))
    }
  }

  private func range(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws(WireError) {
    let request = try RangeRequest(message)
    if let error = call.method == .range ? request.check() : request.checkForStream() {
      responder.fail(call, error)
    } else if request.serializable {
      reads.readSerializable(request, for: call, caller)
    } else {
      reads.readLinearizable(message, for: call, caller)
    }
  }

  private func put(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws(WireError) {
    let request = try PutRequest(message)
    if let error = request.check() {
      responder.fail(call, error)
    } else if exceedsQuota(message) {
      refuseForQuota(call)
    } else if request.wantsPrevious,
      let refusal = admission.refusal(ofPrevious: KeyRange(key: request.key, rangeEnd: .none), for: call)
    {
      responder.fail(call, refusal)
    } else {
      proposals.propose(.put, request, message, for: call, caller)
    }
  }

  private func deleteRange(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws(WireError) {
    let request = try DeleteRangeRequest(message)
    if let error = request.check() { return responder.fail(call, error) }
    if request.wantsPrevious, let refusal = admission.refusal(ofPrevious: request.range, for: call) {
      return responder.fail(call, refusal)
    }
    proposals.propose(.deleteRange, request, message, for: call, caller)
  }

  private func transaction(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws(WireError) {
    let request = try TxnRequest(message)
    if let error = request.check(maximumOperations: maxTxnOperations) {
      responder.fail(call, error)
    } else if !StoreView.isReadOnly(request) {
      if exceedsQuota(message), request.hasPuts { return refuseForQuota(call) }
      if let refusal = admission.refusal(of: request, message, for: call) { return responder.fail(call, refusal) }
      proposals.propose(.txn, request, message, for: call, caller)
    } else if request.isSerializable {
      reads.readSerializable(request, for: call, caller)
    } else {
      reads.readLinearizable(message, for: call, caller)
    }
  }

  // MARK: Compaction

  private func compact(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws(WireError) {
    let request = try CompactionRequest(message)
    guard request.physical else { return proposals.propose(.compact, request, message, for: call, caller) }
    let compacted = Revision(request.revision)
    proposals.propose(.compact, request, message, for: call, caller) { [unowned self] result, term in
      guard case .empty = result.body else { return false }
      awaitPhysicalCompaction(call, to: compacted, result.revision, term)
      return true
    }
  }

  /// Answers a compaction when this member has freed the compacted revisions.
  private func awaitPhysicalCompaction(_ call: Call, to compacted: Revision, _ revision: Revision, _ term: Term) {
    if front.status.physicallyCompacted >= compacted {
      responder.respond(call, revision, term, body: [])
    } else if call.isOpen {
      eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(10)) {
        self.awaitPhysicalCompaction(call, to: compacted, revision, term)
      }
    }
  }

  // MARK: The quota

  @inline(__always)
  private func exceedsQuota(_ message: UnsafeRawBufferPointer) -> Bool { UInt64(message.count) >= front.quotaLeft }

  /// Raises the NOSPACE alarm and then refuses the write, as etcd does: a refused client finds the alarm.
  private func refuseForQuota(_ call: Call) {
    if front.restrictions.contains(.noSpace) { return responder.fail(call, EtcdError.noSpace) }
    overQuota.append(call)
    guard overQuota.count == 1 else { return }
    let alarm = Alarm(.noSpace, member: front.identity.member)
    replica.request { token, sink in
      front.change(.setAlarm(alarm, isActive: true, isAutomatic: true), token: token, sink: sink)
    } then: { [unowned self] _ in
      // The writes are refused even if the alarm could not be raised.
      let refused = overQuota
      overQuota = []
      for call in refused where call.isOpen { responder.fail(call, EtcdError.noSpace) }
    }
  }
}

extension TxnRequest {
  /// Whether a read-only transaction may be answered from this member's own state: every read in it says so.
  /// One that only compares says nothing of the kind, so it is linearizable.
  fileprivate var isSerializable: Bool {
    !(success.isEmpty && failure.isEmpty) && hasOnlySerializableReads
  }

  private var hasOnlySerializableReads: Bool {
    for list in [success, failure] {
      for operation in list {
        switch operation.request {
        case .range(let range) where range.serializable: continue
        case .txn(let inner) where inner.hasOnlySerializableReads: continue
        default: return false
        }
      }
    }
    return true
  }
}
