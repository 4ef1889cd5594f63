import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives

/// Sends large reads, each from one revision: a RangeStream as a series of messages, a Range as one message in parts.
///
/// It encodes one piece per step of `LongWork`, and only while the client reads. So a large range costs little memory
/// and doesn't delay other clients. A client that stops reading pins the view, and with it all records changed since;
/// its call ends after a minute.
///
/// A gRPC message begins with its length, so a Range is measured first, also in steps. Sorted ranges and transactions
/// can't be cut into pieces and go to `BackgroundJobs`. Whatever may need a value file is encoded by `FileReads`.
///
/// The response to a write comes here too if the store has deferred it. It is sent like a Range, and is never refused.
///
/// Every request has been authorized before it comes here.
final class LargeReads {
  /// A range on its way to a client.
  private final class Transfer {
    let call: Call
    let view: StoreView
    /// The revision and the term of the response's header.
    let revision: Revision
    let term: Term
    var pager: any ResponsePager
    let begun = Instant.now
    /// When the last piece was taken.
    var lastProgress = Instant.now
    /// The next step waits in `LongWork`, or its piece is being read.
    var isScheduled = false
    var isSending: Bool = false
    /// The message of a Range has begun.
    var hasBegun = false
    /// The next piece, if `FileReads` has made it.
    var piece: FileReads.Piece?

    init(_ call: Call, _ view: StoreView, _ term: Term, _ pager: any ResponsePager, revision: Revision? = nil) {
      self.call = call
      self.revision = revision ?? view.revision
      self.view = view
      self.term = term
      self.pager = pager
    }
  }

  /// A read whose response is one piece, and waits for memory.
  private struct Postponed {
    let request: [UInt8]
    let call: Call
    let view: StoreView
    let term: Term
    let since: Instant = .now
    var cost: Int { request.count + 512 }
  }

  private let eventLoop: any EventLoop
  private let responder: Responder
  private let pacer: SendPacer
  private let fileReads: FileReads
  private let longWork: LongWork
  private let backgroundJobs: BackgroundJobs
  /// A transfer goes on only while it is in here.
  private var transfers: [StreamKey: Transfer] = [:]
  private var postponed: [StreamKey: Postponed] = [:]
  private var postponedBytes: Int = 0
  /// The buffer that parts of a Range are encoded into.
  private var part: [UInt8] = []

  init(_ context: LoopContext) {
    eventLoop = context.eventLoop
    responder = context.responder
    pacer = context.pacer
    fileReads = FileReads(eventLoop: eventLoop)
    longWork = context.longWork
    backgroundJobs = context.backgroundJobs
  }

  // MARK: Starting

  /// Answers a RangeStream.
  func stream(_ request: RangeRequest, for call: Call, from view: StoreView, _ term: Term) throws(ApplyError) {
    // A sort target without a sort order means ascending, as for Range.
    guard request.countOnly || request.sortTarget != .key else {
      return start(Transfer(call, view, term, try view.pager(request)))
    }
    var whole: [UInt8] = []
    let limit = request.countOnly ? Int.max : EtcdServerLimits.rangePartBytes
    guard try view.range(request, into: &whole, byteLimit: limit, readsFiles: false) else {
      return answerInBackground(request, for: call, from: view, term)
    }
    guard pacer.admits(whole.count, for: call) else { return postpone(request.encoded(), call, view, term) }
    defer { pacer.didSend(on: call) }
    send(piece: whole, isLast: true, call, view, term)
    responder.finish(call)
  }

  /// Answers a Range that is too large for one step.
  func answer(_ request: RangeRequest, for call: Call, from view: StoreView, _ term: Term) throws(ApplyError) {
    guard call.connection.takesParts, request.isPageable else {
      return answerInBackground(request, for: call, from: view, term)
    }
    start(Transfer(call, view, term, try view.pager(request)))
  }

  /// Answers a write that the store has applied at `revision`.
  func answer(_ call: Call, with response: DeferredResponse, _ revision: Revision, _ term: Term) {
    if call.connection.takesParts {
      return start(Transfer(call, response.view, term, response.pager(), revision: revision))
    }
    backgroundJobs.run(
      BackgroundJob(
        isWanted: { call.isOpen }, make: { try response.encoded() }, done: { self.send($0, to: call, revision, term) }))
  }

  /// Answers a Range, a RangeStream or a read-only Txn with one message, which another thread encodes.
  func answerInBackground(_ request: some WireMessage, for call: Call, from view: StoreView, _ term: Term) {
    answerInBackground(request.encoded(), for: call, from: view, term)
  }

  private func answerInBackground(_ request: [UInt8], for call: Call, from view: StoreView, _ term: Term) {
    let (method, eventLoop) = (call.method, eventLoop)
    // Asked again before the job starts and when it is done.
    let proceeds = { [self] () -> Bool in
      guard call.isOpen else { return false }
      guard pacer.memory.isFull else { return true }
      postpone(request, call, view, term)
      return false
    }
    guard proceeds() else { return }
    backgroundJobs.run(
      BackgroundJob(
        isWanted: proceeds,
        // When too many jobs wait, the event loop does the next one itself.
        make: { try view.answer(method, request, byteLimit: .max, readsFiles: !eventLoop.inEventLoop) ?? [] },
        done: { self.send($0, to: call, view.revision, term) }))
  }

  /// Answers a request that needs a value which is not in memory.
  func answerFromFiles(_ request: some WireMessage, for call: Call, from view: StoreView, _ term: Term) {
    answerFromFiles(request.encoded(), for: call, from: view, term)
  }

  private func answerFromFiles(_ request: [UInt8], for call: Call, from view: StoreView, _ term: Term) {
    guard !fileReads.isFull else { return responder.fail(call, EtcdError.tooManyRequests) }
    let (method, begun) = (call.method, Instant.now)
    fileReads.run {
      try view.answer(method, request, byteLimit: EtcdServerLimits.rangePartBytes, readsFiles: true)
    } done: { [self] result in
      guard call.isOpen else { return }
      if case .success(nil) = result { return answerInBackground(request, for: call, from: view, term) }
      if case .success(let body?) = result, !pacer.admits(body.count, for: call) {
        return postpone(request, call, view, term)
      }
      send(result.map { $0 ?? [] }, to: call, view.revision, term)
      if method != .txn {
        responder.metrics.requestTimes.recordRange(nanoseconds: Instant.now.nanoseconds(since: begun))
      }
    }
  }

  /// Answers an encoded request once there is memory for its response.
  func postpone(_ request: [UInt8], _ call: Call, _ view: StoreView, _ term: Term) {
    guard postponedBytes < EtcdServerLimits.postponedReadBytes else {
      return responder.fail(call, EtcdError.tooManyRequests)
    }
    let read = Postponed(request: request, call: call, view: view, term: term)
    postponed[call.key] = read
    postponedBytes += read.cost
    pacer.waitForMemory(call)
  }

  @discardableResult
  private func takePostponed(_ call: Call) -> Postponed? {
    guard !postponed.isEmpty, let read = postponed.removeValue(forKey: call.key) else { return nil }
    postponedBytes -= read.cost
    return read
  }

  private func start(_ transfer: Transfer) {
    transfers[transfer.call.key] = transfer
    sendNext(of: transfer)
  }

  // MARK: Events

  /// The client has read what was sent to it, or there is memory again.
  func writable(_ call: Call) {
    if let read = takePostponed(call) { return answerFromFiles(read.request, for: call, from: read.view, read.term) }
    guard let transfer = transfers[call.key] else { return }
    if !transfer.isScheduled, !transfer.isSending { sendNext(of: transfer) }
    responder.flush()
  }

  func cancelled(_ call: Call) {
    takePostponed(call)
    if !transfers.isEmpty { transfers[call.key] = nil }
  }

  /// Ends every RangeStream. A Range is in the middle of its message, and goes on.
  func failStreams(_ status: GRPCStatus) {
    for (key, transfer) in transfers where transfer.call.method == .rangeStream {
      responder.fail(transfer.call, status)
      transfers[key] = nil
    }
  }

  /// Ends the transfers whose clients have stopped reading, and the reads that got no memory.
  func expire(at now: Instant) {
    for read in postponed.values where read.since.advanced(by: EtcdServerLimits.rangeStallTimeout) <= now {
      takePostponed(read.call)
      responder.fail(read.call, EtcdError.tooManyRequests)
    }
    for (key, transfer) in transfers
    where transfer.lastProgress.advanced(by: EtcdServerLimits.rangeStallTimeout) <= now {
      transfers[key] = nil
      fail(
        transfer.call,
        GRPCStatus(.aborted, "etcdserver: range aborted: the client did not read for a minute"))
    }
  }

  /// Ends a transfer's call. A Range may be in the middle of its message, where no status can follow.
  private func fail(_ call: Call, _ status: GRPCStatus) {
    guard call.method != .rangeStream else { return responder.fail(call, status) }
    call.connection.abort(call.stream)
    responder.countEnd(call, status.code)
  }

  // MARK: Sending

  private func sendNext(of transfer: Transfer) {
    let call = transfer.call
    guard transfers[call.key] === transfer else { return }
    guard call.isOpen else {
      transfers[call.key] = nil
      return
    }
    let room = pacer.room(for: call, ahead: EtcdServerLimits.rangeQueueBytes)
    guard room > 0, !pacer.memory.isFull else {
      // It would be counted nowhere, so it is read again.
      transfer.piece = nil
      return pacer.wait(call)
    }
    defer { pacer.didSend(on: call) }
    transfer.lastProgress = .now
    // The gateway reports at once that a piece was written, which must not start the next from within this one.
    transfer.isSending = true
    let isMore = call.method == .rangeStream ? sendMessage(of: transfer, room) : sendPart(of: transfer, room)
    transfer.isSending = false
    guard isMore else {
      transfers[call.key] = nil
      if call.method == .range || call.method == .rangeStream {
        responder.metrics.requestTimes.recordRange(nanoseconds: Instant.now.nanoseconds(since: transfer.begun))
      }
      return responder.finish(call)
    }
    if transfer.isScheduled { return }
    transfer.isScheduled = true
    longWork.enqueue {
      transfer.isScheduled = false
      self.sendNext(of: transfer)
    }
  }

  /// Puts the next piece into an empty buffer.
  ///
  /// - Returns: whether more follow; nil if the piece is being read from files, after which the transfer goes on.
  private func takePiece(of transfer: Transfer, byteLimit: Int, into output: inout [UInt8]) -> Bool? {
    guard transfer.view.hasExternalValues else { return transfer.pager.next(byteLimit: byteLimit, into: &output) }
    if let piece = transfer.piece.take() {
      (output, transfer.pager) = (piece.bytes, piece.rest)
      return piece.isMore
    }
    transfer.isScheduled = true
    fileReads.nextPiece(of: transfer.pager, in: transfer.view, byteLimit: byteLimit) { [self] result in
      transfer.isScheduled = false
      switch result {
      case .success(let piece):
        transfer.piece = piece
        sendNext(of: transfer)
      case .failure(let error):
        guard transfers[transfer.call.key] === transfer else { return }
        transfers[transfer.call.key] = nil
        fail(transfer.call, GRPCStatus(error))
      }
    }
    return nil
  }

  /// Counts more keys, or sends the next message of a RangeStream. False after the last.
  private func sendMessage(of transfer: Transfer, _ room: Int) -> Bool {
    guard transfer.pager.countKeys(lookingAt: EtcdServerLimits.rangeMeasuredKeys) else { return true }
    var piece: [UInt8] = []
    let limit = min(room, EtcdServerLimits.rangePieceBytes)
    guard let isMore = takePiece(of: transfer, byteLimit: limit, into: &piece) else {
      return true
    }
    send(piece: piece, isLast: !isMore, transfer.call, transfer.view, transfer.term)
    return isMore
  }

  /// Measures more records, or sends the next part of a Range's message. False after the last.
  private func sendPart(of transfer: Transfer, _ room: Int) -> Bool {
    let call = transfer.call
    if !transfer.hasBegun {
      guard let size = transfer.pager.measure(records: EtcdServerLimits.rangeMeasuredKeys) else { return true }
      let header = responder.encodedHeader(transfer.revision, transfer.term)
      guard responder.beginResponse(call, head: header, bodySize: size) else {
        transfers[call.key] = nil
        return true
      }
      transfer.hasBegun = true
    }
    let limit = min(room, EtcdServerLimits.rangePartBytes)
    guard let isMore = takePiece(of: transfer, byteLimit: limit, into: &part) else {
      return true
    }
    part.withUnsafeBytes { call.connection.send(call.stream, part: $0) }
    part.removeAll(keepingCapacity: isMore || part.capacity <= 1 << 20)
    // While the part is in the processor's cache. The next one would also be copied into the stream's queue.
    if isMore { call.connection.flush() }
    responder.flushLater(call.connection)
    return isMore
  }

  /// Sends records of a `RangeResponse` in a `RangeStreamResponse`. Only the last message has a header.
  private func send(piece: [UInt8], isLast: Bool, _ call: Call, _ view: StoreView, _ term: Term) {
    let header = isLast ? responder.encodedHeader(view.revision, term) : []
    let head = Self.streamHead(header: header, bodySize: piece.count)
    piece.withUnsafeBytes { responder.send(call, head: head, body: $0) }
  }

  /// Sends the result of a background job.
  private func send(_ result: Result<[UInt8], any Error>, to call: Call, _ revision: Revision, _ term: Term) {
    do {
      let body = try result.get()
      var head = responder.encodedHeader(revision, term)
      if call.method == .rangeStream {
        head = Self.streamHead(header: head, bodySize: body.count)
        responder.metrics.streamedOut[call.method.rawValue] &+= 1
      }
      guard call.connection.takesParts else { return responder.respond(call, head: head, body: body) }
      guard responder.beginResponse(call, head: head, bodySize: body.count) else { return }
      call.connection.send(call.stream, part: body)
      responder.finish(call)
      pacer.didSend(on: call)
    } catch let error as ApplyError {
      responder.fail(call, GRPCStatus(error))
    } catch {
      responder.fail(call, GRPCStatus(.internal, "\(error)"))
    }
  }

  /// The start of a `RangeStreamResponse`: the length of the `RangeResponse` in it, and that one's header.
  private static func streamHead(header: [UInt8], bodySize: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(tag: 1 << 3 | 2)
    bytes.append(varint: UInt64(bodySize + header.count))
    return bytes + header
  }
}

extension RangeRequest {
  /// Whether the response is all records up to the limit, in key order.
  fileprivate var isPageable: Bool { !countOnly && sortTarget == .key && checkForStream() == nil }
}

extension StoreView {
  /// The response to an encoded request of KV that only reads, without its header; nil if it exceeds `byteLimit`.
  fileprivate func answer(_ method: EtcdMethod, _ request: [UInt8], byteLimit: Int, readsFiles: Bool) throws -> [UInt8]?
  {
    var answer: [UInt8] = []
    let isWhole = try request.withUnsafeBytes { request in
      method == .txn
        ? try transaction(TxnRequest(request), into: &answer, byteLimit: byteLimit, readsFiles: readsFiles)
        : try range(RangeRequest(request), into: &answer, byteLimit: byteLimit, readsFiles: readsFiles)
    }
    return isWhole ? answer : nil
  }
}
