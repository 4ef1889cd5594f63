import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica

/// Answers ranges and read-only transactions from a view of the store.
///
/// A serializable read is answered at once, from the published view. A linearizable read waits in a group, and one
/// ReadIndex round serves the whole group (`ReadPace` says when). A large response, or one that needs the disk, is
/// left to `LargeReads`.
final class KVReads {
  private let front: any ReplicaFront
  private let sink: LoopSink
  private let replica: ReplicaRequests
  private let responder: Responder
  private let pacer: SendPacer
  private let tick: EventLoopTick
  private let authenticator: Authenticator
  private let largeReads: LargeReads

  /// The view for all serializable reads of this tick, and when the first of them came.
  private var tickView: StoreView?
  private var tickBegun = Instant.origin

  /// Linearizable reads whose ReadIndex round has not begun.
  private var waiting = ReadGroup()
  /// Groups whose round is under way.
  private var pending = PendingReplies<ReadGroup>(for: .reads)
  private var pace: ReadPace = ReadPace()

  /// Reads that were answered and are not yet in the duration metrics.
  private var answered = ReadTally()
  /// The buffer that responses are encoded into.
  private var body: [UInt8] = []

  init(_ context: LoopContext, largeReads: LargeReads) {
    front = context.front
    sink = context.sink
    replica = context.replica
    responder = context.responder
    pacer = context.pacer
    tick = context.tick
    authenticator = context.authenticator
    self.largeReads = largeReads
  }

  // MARK: Serializable reads

  func readSerializable(_ request: RangeRequest, for call: Call, _ caller: Caller) {
    let view: StoreView = currentView(for: call)
    if request.revision > view.revision.rawValue { return readAfterCatchingUp(request.encoded(), call, caller) }
    answer(request, call, caller, from: view, front.term)
  }

  func readSerializable(_ request: TxnRequest, for call: Call, _ caller: Caller) {
    let view: StoreView = currentView(for: call)
    if request.reads(after: view.revision) { return readAfterCatchingUp(request.encoded(), call, caller) }
    answer(request, call, caller, from: view, front.term)
  }

  private func readAfterCatchingUp(_ request: [UInt8], _ call: Call, _ caller: Caller) {
    var group = ReadGroup()
    request.withUnsafeBytes { group.append(call, $0, caller) }
    replica.catchUp { [self] in
      recordSerializableReads()
      let start: Instant = .now
      answer(group, from: front.view, front.term)
      recordDurations(since: group.begun, readSince: start)
    }
  }

  private func currentView(for call: Call) -> StoreView {
    if let tickView { return tickView }
    let view = front.view
    tickView = view
    tickBegun = call.connection.receivedAt
    tick.scheduleEnd()
    return view
  }

  func endTick() {
    tickView = nil
    recordSerializableReads()
  }

  // MARK: Linearizable reads

  /// Queues a valid, encoded request for the next ReadIndex round.
  func readLinearizable(_ message: UnsafeRawBufferPointer, for call: Call, _ caller: Caller) {
    waiting.append(call, message, caller)
    tick.scheduleEnd()
  }

  /// Measures how soon a client sends again after its responses.
  func didRead(_ connection: GRPCServerConnection) {
    guard let answeredAt = connection.clientSocket?.answeredAt.take() else { return }
    pace.noteTurnaround(from: answeredAt, to: connection.receivedAt, within: front.batchWait)
  }

  /// Begins a ReadIndex round for the waiting reads, if it is time.
  func requestReadIndex() {
    if waiting.isEmpty { return }
    let now = Instant.now
    switch pace.decide(for: waiting.reads.count, within: front.batchWait, at: now) {
    case .ask:
      waiting.askedAt = now
      let group = waiting
      waiting = ReadGroup(after: group)
      pace.asked(for: group.reads.count, at: now)
      front.requestRead(token: pending.add(group), sink: sink)
    case .awaitAnswer: break
    case .wait(let due): tick.scheduleEnd(at: due)
    }
  }

  func received(_ reply: Reply, at now: Instant) {
    guard let group = pending.take(reply.token) else { return }
    pace.answered(askedAt: group.askedAt, at: now)
    // The next round may begin at the end of this tick.
    if !waiting.isEmpty { tick.scheduleEnd() }
    switch reply.outcome {
    case .readable(let view, let term):
      recordSerializableReads()
      answer(group, from: view, term)
      recordDurations(since: group.begun, readSince: now)
    case .failed(let error):
      for read in group.reads { responder.fail(read.call, GRPCStatus(error)) }
    default: break
    }
  }

  private func answer(_ group: ReadGroup, from view: StoreView, _ term: Term) {
    group.bytes.withUnsafeBytes { bytes in
      for read in group.reads where read.call.isOpen {
        let caller = group.caller(of: read)
        // The token was valid when the read came. A write before this view may have revoked it.
        if view.isAuthEnabled, authenticator.isRevoked(caller, read.call.connection) {
          responder.fail(read.call, EtcdError.invalidAuthToken)
          continue
        }
        do throws(WireError) {
          if read.call.method == .txn {
            answer(try TxnRequest(read.message(in: bytes)), read.call, caller, from: view, term)
          } else {
            answer(try RangeRequest(read.message(in: bytes)), read.call, caller, from: view, term)
          }
        } catch {
          responder.fail(read.call, GRPCStatus(error))
        }
      }
    }
  }

  // MARK: Reading

  private func answer(_ request: RangeRequest, _ call: Call, _ caller: Caller, from view: StoreView, _ term: Term) {
    do throws(ApplyError) {
      if view.isAuthEnabled { try view.authorize(request, caller.user) }
      if call.method == .rangeStream { return try largeReads.stream(request, for: call, from: view, term) }
      body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
      guard try view.range(request, into: &body, byteLimit: EtcdServerLimits.rangePartBytes, readsFiles: false) else {
        return try largeReads.answer(request, for: call, from: view, term)
      }
      guard respond(call, view, term) else { return largeReads.postpone(request.encoded(), call, view, term) }
      answered.ranges &+= 1
    } catch {
      if error == .valueUnavailable { return largeReads.answerFromFiles(request, for: call, from: view, term) }
      if call.method == .range { answered.failedRanges &+= 1 }
      responder.fail(call, GRPCStatus(error))
    }
  }

  private func answer(_ request: TxnRequest, _ call: Call, _ caller: Caller, from view: StoreView, _ term: Term) {
    do throws(ApplyError) {
      if view.isAuthEnabled { try view.authorize(request, caller.user) }
      body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
      let limit = EtcdServerLimits.rangePartBytes
      guard try view.transaction(request, into: &body, byteLimit: limit, readsFiles: false) else {
        return largeReads.answerInBackground(request, for: call, from: view, term)
      }
      guard respond(call, view, term) else { return largeReads.postpone(request.encoded(), call, view, term) }
      answered.transactions &+= 1
    } catch {
      if error == .valueUnavailable { return largeReads.answerFromFiles(request, for: call, from: view, term) }
      answered.failedTransactions &+= 1
      responder.fail(call, GRPCStatus(error))
    }
  }

  /// Sends `body`; false if there is no memory for it now.
  @inline(__always)
  private func respond(_ call: Call, _ view: StoreView, _ term: Term) -> Bool {
    let isPaced = body.count > EtcdServerLimits.leastPieceBytes
    if isPaced, !pacer.admits(body.count, for: call) { return false }
    responder.respond(call, view.revision, term, body: body)
    if isPaced { pacer.didSend(on: call) }
    return true
  }

  // MARK: Metrics

  private func recordSerializableReads() {
    if answered.count > 0 { recordDurations(since: tickBegun, readSince: tickBegun) }
  }

  /// Records the reads answered since the last time, each with the duration of the first.
  private func recordDurations(since begun: Instant, readSince start: Instant) {
    let now = Instant.now
    responder.metrics.requestTimes.record(
      answered, waiting: now.nanoseconds(since: begun), reading: now.nanoseconds(since: start))
    answered = ReadTally()
  }
}

extension TxnRequest {
  /// Whether a range request in any branch asks for a revision later than `revision`.
  fileprivate func reads(after revision: Revision) -> Bool {
    func isLater(_ operation: RequestOp) -> Bool {
      switch operation.request {
      case .range(let range): range.revision > revision.rawValue
      case .txn(let inner): inner.reads(after: revision)
      default: false
      }
    }
    return success.contains(where: isLater) || failure.contains(where: isLater)
  }
}
