import EtcdProto
import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica
import SwiftProtobuf

/// Writes the responses of one event loop, counts them, and flushes each connection once per batch.
///
/// Every call is counted as ended exactly once, so calls started minus calls ended are the calls in flight. A response
/// to a call that has ended is dropped.
final class Responder {
  /// The event loop's counters. Services add to their own.
  var metrics = LoopMetrics()
  /// Told when the server ends a streaming call; connections report only what clients end. Set once, by `ServerLoop`.
  var onStreamEnd: (Call) -> Void = { _ in }

  private let tick: EventLoopTick
  private let identity: ClusterIdentity
  /// Nil unless calls are timed.
  private var callClock: CallClock?
  /// Connections with responses to send. Each has `isFlushPending` set.
  private var unflushed: [GRPCServerConnection] = []

  /// The cluster id and the member id, encoded.
  private let headerPrefix: [UInt8]
  /// The last response header, as field 1, and any fields that were appended to it.
  private var headerBytes: [UInt8] = []
  /// What `headerBytes` was encoded for, and its length without appended fields.
  private var headerKey: HeaderKey?

  private struct HeaderKey: Equatable {
    var revision: Revision
    var term: Term
    var count: Int
  }

  init(tick: EventLoopTick, identity: ClusterIdentity, timesCalls: Bool) {
    self.tick = tick
    self.identity = identity
    callClock = timesCalls ? CallClock() : nil
    var prefix: [UInt8] = []
    prefix.append(field: 1, varint: identity.cluster)
    prefix.append(field: 2, varint: identity.member.rawValue)
    headerPrefix = prefix
  }

  // MARK: Response headers

  /// The encoded `ResponseHeader`, as field 1. Don't keep it: the next header reuses its memory.
  @inline(__always)
  func encodedHeader(_ revision: Revision, _ term: Term) -> [UInt8] {
    encodeHeader(revision, term)
    return headerBytes
  }

  /// The same with further fields behind it.
  @inline(__always)
  func encodedHeader(_ revision: Revision, _ term: Term, appending fields: (inout [UInt8]) -> Void) -> [UInt8] {
    encodeHeader(revision, term)
    fields(&headerBytes)
    return headerBytes
  }

  @inline(__always)
  private func encodeHeader(_ revision: Revision, _ term: Term) {
    // Reads from one view have the same header.
    if headerKey == HeaderKey(revision: revision, term: term, count: headerBytes.count) { return }
    headerBytes.removeAll(keepingCapacity: true)
    headerBytes.append(0x0A)
    headerBytes.append(0)
    headerBytes.append(contentsOf: headerPrefix)
    headerBytes.append(field: 3, int64: revision.rawValue)
    headerBytes.append(field: 4, varint: term.rawValue)
    // At most 42 bytes: the length takes one.
    headerBytes[1] = UInt8(truncatingIfNeeded: headerBytes.count &- 2)
    headerKey = HeaderKey(revision: revision, term: term, count: headerBytes.count)
  }

  /// The header for a generated message.
  func header(_ revision: Revision, _ term: Term) -> Etcdserverpb_ResponseHeader {
    var header = Etcdserverpb_ResponseHeader()
    header.clusterID = identity.cluster
    header.memberID = identity.member.rawValue
    header.revision = revision.rawValue
    header.raftTerm = term.rawValue
    return header
  }

  // MARK: Unary responses

  /// Answers a call with a response header and `body`, the response's other fields.
  @inline(__always)
  func respond(_ call: Call, _ revision: Revision, _ term: Term, body: [UInt8]) {
    respond(call, head: encodedHeader(revision, term), body: body)
  }

  /// Answers a call with `head` followed by `body`.
  @inline(__always)
  func respond(_ call: Call, head: [UInt8], body: [UInt8]) {
    let isAnswered = head.withUnsafeBytes { head in
      body.withUnsafeBytes { body in call.connection.respond(call.stream, head, body) }
    }
    guard isAnswered else { return }
    countEnd(call, .ok)
    metrics.sentBytes &+= UInt64(head.count &+ body.count)
    flushLater(call.connection)
  }

  /// Answers a call with a generated message.
  func respond(_ call: Call, _ response: some Message) {
    do {
      let bytes: [UInt8] = try response.serializedBytes()
      respond(call, head: bytes, body: [])
    } catch {
      fail(call, GRPCStatus(.internal, "\(error)"))
    }
  }

  /// Begins a response that is sent in parts: `head` now, and `bodySize` bytes later.
  ///
  /// - Returns: false if it is larger than etcd allows, which fails the call.
  func beginResponse(_ call: Call, head: [UInt8], bodySize: Int) -> Bool {
    let size = head.count + bodySize
    if size > EtcdServerLimits.largestMessage {
      let message = "grpc: trying to send message larger than max (\(size) vs. \(EtcdServerLimits.largestMessage))"
      fail(call, GRPCStatus(.resourceExhausted, message))
      return false
    }
    call.connection.begin(call.stream, size: size)
    head.withUnsafeBytes { call.connection.send(call.stream, part: $0) }
    metrics.sentBytes &+= UInt64(size)
    return true
  }

  // MARK: Streamed responses

  /// Sends one message of a stream, `head` followed by `body`.
  func send(_ call: Call, head: [UInt8], body: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)) {
    head.withUnsafeBytes { _ = call.connection.send(call.stream, $0, body) }
    metrics.sentBytes &+= UInt64(head.count &+ body.count)
    countMessage(call)
  }

  /// The same with a body that other calls send too. Only if the connection `takesParts`.
  func send(_ call: Call, head: [UInt8], shared body: SharedBytes) {
    guard beginResponse(call, head: head, bodySize: body.bytes.count) else { return }
    call.connection.send(call.stream, part: body)
    countMessage(call)
  }

  /// Sends a message without keys or values, such as a keep-alive response. `sentBytes` leaves these out.
  @inline(__always)
  func sendControl(_ call: Call, _ message: [UInt8]) {
    message.withUnsafeBytes { _ = call.connection.send(call.stream, $0) }
    countMessage(call)
  }

  @inline(__always)
  private func countMessage(_ call: Call) {
    metrics.streamedOut[call.method.rawValue] &+= 1
    flushLater(call.connection)
  }

  // MARK: Statuses

  /// Ends a call whose messages have all been sent.
  func finish(_ call: Call) { end(call, .ok) }

  func fail(_ call: Call, _ status: GRPCStatus) { end(call, status) }

  func fail(_ call: Call, _ error: EtcdError) { end(call, GRPCStatus(error)) }

  /// For a method that its service has no handler for.
  func failUnimplemented(_ call: Call) {
    end(call, GRPCStatus(.unimplemented, "method \(call.method.name) not implemented"))
  }

  private func end(_ call: Call, _ status: GRPCStatus) {
    if call.connection.finish(call.stream, status) {
      countEnd(call, status.code)
      flushLater(call.connection)
    }
    if call.method.isStreaming { onStreamEnd(call) }
  }

  // MARK: Metrics

  @inline(__always)
  func countStart(_ call: Call) {
    metrics.started[call.method.rawValue] &+= 1
    if callClock != nil { callClock?.start(call.key, at: .now) }
  }

  /// Counts a call's end. Others call it only for a call that ends without a status: cancelled or reset.
  @inline(__always)
  func countEnd(_ call: Call, _ code: GRPCStatus.Code) {
    metrics.count(call.method, code)
    if callClock != nil { callClock?.end(call.key, call.method, at: .now) }
  }

  func currentMetrics() -> LoopMetrics {
    var current = metrics
    if let callClock { current.durations = callClock.durations }
    return current
  }

  // MARK: Flushing

  /// Notes that a connection has output to send.
  @inline(__always)
  func flushLater(_ connection: GRPCServerConnection) {
    if connection.isFlushPending { return }
    connection.isFlushPending = true
    unflushed.append(connection)
    tick.scheduleEnd()
  }

  func flush() {
    if unflushed.isEmpty { return }
    let due = unflushed
    unflushed.removeAll(keepingCapacity: true)
    let now: Instant = .now
    for connection in due {
      connection.clientSocket?.answeredAt = now
      connection.isFlushPending = false
      connection.flush()
    }
  }
}
