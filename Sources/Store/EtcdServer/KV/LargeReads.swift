import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

// Large ranges, all of one revision: KV.RangeStream as a series of messages, KV.Range as one in parts.
//
// A piece is cut from the view, sent, and the next follows in a later turn of the loop, as long as the client
// reads; so neither memory nor the loop's other clients pay for a large range. What a client that stops reading
// costs is the view: the records that were changed since stay in memory for it. It gets a minute.
//
// A message begins with its length. So the one of a Range is measured before, also in steps.

/// A range on its way to a client.
final class RangeTransfer {
  let connection: GRPCServerConnection
  let stream: StreamID
  /// `.rangeStream` or `.range`.
  let method: EtcdMethod
  let view: StoreView
  let term: Term
  fileprivate var pager: RangePager
  /// When the last piece was taken.
  fileprivate var lastProgress: Instant
  fileprivate let begun: Instant
  /// The next piece is due in the loop's next turn.
  fileprivate var isScheduled = false
  /// The message of a Range has begun.
  fileprivate var hasBegun = false

  fileprivate init(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod, _ view: StoreView,
    _ term: Term, _ pager: RangePager, now: Instant
  ) {
    self.connection = connection
    self.stream = stream
    self.method = method
    self.view = view
    self.term = term
    self.pager = pager
    lastProgress = now
    begun = now
  }
}

extension ServerLoop {
  func rangeStream(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try RangeRequest(message)
      if let error = request.checkForStream() {
        fail(connection, stream, .rangeStream, error)
      } else if request.serializable {
        startRange(request, connection, stream, from: currentView(for: connection), front.term, caller)
      } else {
        group.append(connection, stream, .rangeStream, message, caller, credential: credential)
        scheduleTurnEnd()
      }
    } catch {
      fail(connection, stream, .rangeStream, GRPCStatus(error))
    }
  }

  /// Begins to send what a request asks for as of `view`.
  func startRange(
    _ request: RangeRequest, _ connection: GRPCServerConnection, _ stream: StreamID,
    from view: StoreView, _ term: Term, _ caller: AuthCaller?
  ) {
    do throws(ApplyError) {
      if view.isAuthEnabled { try view.authorize(request, caller) }
      // Who names no order, but what to sort by, gets it ascending, as from Range. That can't be cut into pieces.
      if request.countOnly || request.sortTarget != .key {
        body.removeAll(keepingCapacity: true)
        let limit = request.countOnly ? Int.max : EtcdServerLimits.rangePartBytes
        guard try view.range(request, into: &body, byteLimit: limit) else {
          return answerInBackground(request, connection, stream, .rangeStream, from: view, term)
        }
        send(piece: body, isLast: true, connection, stream, view, term)
        return finish(connection, stream, .rangeStream, .ok)
      }
      start(
        RangeTransfer(
          connection, stream, .rangeStream, view, term, try view.pager(request), now: Self.now()))
    } catch {
      fail(connection, stream, .rangeStream, GRPCStatus(error))
    }
  }

  /// Begins to answer a Range that is too large for one turn. The caller was authorized.
  func startParts(
    _ request: RangeRequest, _ connection: GRPCServerConnection, _ stream: StreamID,
    from view: StoreView, _ term: Term
  ) throws(ApplyError) {
    start(
      RangeTransfer(
        connection, stream, .range, view, term, try view.pager(request), now: Self.now()))
  }

  private func start(_ transfer: RangeTransfer) {
    rangeStreams[StreamKey(transfer.connection, transfer.stream)] = transfer
    sendNext(of: transfer)
  }

  /// The client has read what was sent to it.
  func resume(_ transfer: RangeTransfer) {
    if !transfer.isScheduled { sendNext(of: transfer) }
    flush()
  }

  private func sendNext(of transfer: RangeTransfer) {
    let (connection, stream) = (transfer.connection, transfer.stream)
    let key = StreamKey(connection, stream)
    guard rangeStreams[key] === transfer else { return }
    guard connection.isOpen(stream) else {
      rangeStreams[key] = nil
      return
    }
    if connection.queuedBytes(on: stream) >= EtcdServerLimits.rangeQueueBytes { return }
    transfer.lastProgress = Self.now()
    let isMore =
      transfer.method == .range ? sendPart(of: transfer) : sendMessage(of: transfer)
    guard isMore else {
      rangeStreams[key] = nil
      metrics.requestTimes.recordRange(nanoseconds: Self.now().nanoseconds(since: transfer.begun))
      return finish(connection, stream, transfer.method, .ok)
    }
    transfer.isScheduled = true
    later { [unowned self] in
      transfer.isScheduled = false
      sendNext(of: transfer)
    }
  }

  private func sendMessage(of transfer: RangeTransfer) -> Bool {
    guard transfer.pager.countKeys(lookingAt: EtcdServerLimits.rangeMeasuredKeys) else { return true }
    var piece: [UInt8] = []
    let isMore = transfer.pager.next(byteLimit: EtcdServerLimits.rangePieceBytes, into: &piece)
    send(
      piece: piece, isLast: !isMore, transfer.connection, transfer.stream, transfer.view,
      transfer.term)
    return isMore
  }

  /// Measures on, or sends the next part of a Range's message. False after the last.
  private func sendPart(of transfer: RangeTransfer) -> Bool {
    let (connection, stream) = (transfer.connection, transfer.stream)
    body.removeAll(keepingCapacity: true)
    if !transfer.hasBegun {
      guard let size = transfer.pager.measure(records: EtcdServerLimits.rangeMeasuredKeys) else {
        return true
      }
      setHeader(transfer.view.revision, transfer.term)
      guard begin(connection, stream, .range, size: size) else {
        rangeStreams[StreamKey(connection, stream)] = nil
        return true
      }
      transfer.hasBegun = true
    }
    let isMore = transfer.pager.next(byteLimit: EtcdServerLimits.rangePartBytes, into: &body)
    body.withUnsafeBytes { connection.send(stream, part: $0) }
    noteUnflushed(connection)
    return isMore
  }

  /// Begins the message that answers a call, with the header set before and `size` bytes to come. False if it would be
  /// larger than etcd's may be, which ends the call.
  func begin(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod, size: Int
  ) -> Bool {
    let whole = header.count + size
    if whole > EtcdServerLimits.largestMessage {
      let message =
        "grpc: trying to send message larger than max (\(whole) vs. \(EtcdServerLimits.largestMessage))"
      fail(connection, stream, method, GRPCStatus(.resourceExhausted, message))
      return false
    }
    connection.begin(stream, size: whole)
    header.withUnsafeBytes { connection.send(stream, part: $0) }
    metrics.sentBytes &+= UInt64(whole)
    return true
  }

  /// Sends a message: `RangeResponse` records in a `RangeStreamResponse`, of which the last one has the header.
  private func send(
    piece: [UInt8], isLast: Bool, _ connection: GRPCServerConnection, _ stream: StreamID,
    _ view: StoreView, _ term: Term
  ) {
    setHeader(view.revision, term)
    let first = Self.opening(of: piece.count, header: isLast ? header : [])
    first.withUnsafeBytes { first in
      piece.withUnsafeBytes { _ = connection.send(stream, first, $0) }
    }
    metrics.sentBytes &+= UInt64(first.count &+ piece.count)
    metrics.streamedOut[EtcdMethod.rangeStream.rawValue] &+= 1
    noteUnflushed(connection)
  }

  /// What a `RangeStreamResponse` begins with: the length of the `RangeResponse` in it, and that one's header.
  static func opening(of pieceBytes: Int, header: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(tag: 1 << 3 | 2)
    bytes.append(varint: UInt64(pieceBytes + header.count))
    return bytes + header
  }

  /// Ends the transfers whose clients have stopped to read.
  func expireRangeStreams(at now: Instant) {
    for (key, transfer) in rangeStreams
    where transfer.lastProgress.advanced(by: EtcdServerLimits.rangeStallTimeout) <= now {
      rangeStreams[key] = nil
      if transfer.method == .range {
        transfer.connection.abort(transfer.stream)
        ended(transfer.connection, transfer.stream, .range, .aborted)
        continue
      }
      fail(
        transfer.connection, transfer.stream, .rangeStream,
        GRPCStatus(
          .aborted, "etcdserver: the client did not read for a minute; its revision is not kept"))
    }
  }
}
