import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica
import Synchronization

// Writing answers, and sending them once a turn.

extension ServerLoop {
  /// Writes the response header's bytes for this revision to `header`, as field 1.
  @inline(__always)
  func setHeader(_ revision: Revision, _ term: Term) {
    // Reads of one moment have one header; what was appended to it since makes it longer.
    if headerMoment == HeaderMoment(revision: revision, term: term, count: header.count) { return }
    header.removeAll(keepingCapacity: true)
    header.append(0x0A)
    header.append(0)
    header.append(contentsOf: headerPrefix)
    header.append(field: 3, int64: revision.rawValue)
    header.append(field: 4, varint: term.rawValue)
    // At most 42 bytes: the length takes one.
    header[1] = UInt8(truncatingIfNeeded: header.count &- 2)
    headerMoment = HeaderMoment(revision: revision, term: term, count: header.count)
  }

  /// Answers a unary call with the header set before and the rest of the response.
  @inline(__always)
  func respond(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod, _ rest: [UInt8]
  ) {
    let isAnswered = header.withUnsafeBytes { header in
      rest.withUnsafeBytes { rest in connection.respond(stream, header, rest) }
    }
    guard isAnswered else { return }
    ended(connection, stream, method, .ok)
    metrics.sentBytes &+= UInt64(header.count &+ rest.count)
    noteUnflushed(connection)
  }

  /// Counts a call that has got its status, or whose client has left: each once, so that what is begun and not ended is
  /// under way.
  @inline(__always)
  func ended(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ code: GRPCStatus.Code
  ) {
    metrics.count(method, code)
    if callClock != nil { callClock?.end(StreamKey(connection, stream), method, at: Self.now()) }
  }

  func fail(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ status: GRPCStatus
  ) {
    finish(connection, stream, method, status)
    // The connection reports only what the client ends.
    if method.isStreaming { forget(connection, stream) }
  }

  /// Ends a call, unless its client has given it up.
  func finish(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod, _ status: GRPCStatus
  ) {
    guard connection.finish(stream, status) else { return }
    ended(connection, stream, method, status.code)
    noteUnflushed(connection)
  }

  func fail(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ error: EtcdError
  ) {
    fail(connection, stream, method, GRPCStatus(error))
  }

  @inline(__always)
  func noteUnflushed(_ connection: GRPCServerConnection) {
    if connection.isFlushPending { return }
    connection.isFlushPending = true
    unflushed.append(connection)
    scheduleTurnEndFlush()
  }

  /// Answers given in a read burst leave with it; those given elsewhere leave when that work is done,
  /// which `flush` ends. This catches what neither does.
  private func scheduleTurnEndFlush() {
    if isFlushScheduled { return }
    isFlushScheduled = true
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    eventLoop.execute {
      bound.value.isFlushScheduled = false
      bound.value.flush()
    }
  }

  func flush() {
    if unflushed.isEmpty { return }
    let due = unflushed
    unflushed.removeAll(keepingCapacity: true)
    for connection in due {
      connection.isFlushPending = false
      connection.flush()
    }
  }
}
