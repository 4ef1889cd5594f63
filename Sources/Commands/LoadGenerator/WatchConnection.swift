import EtcdWire
import HTTP2
import NIOCore
import NIOPosix
import Primitives

/// A client's connection that only opens, and is told when it is up.
class StreamConnection: HTTP2Delegate, @unchecked Sendable {
  // Confined to the event loop.
  let eventLoop: any EventLoop
  let server: ClientChannel
  var handler: HTTP2Handler?
  private var connected: EventLoopPromise<Void>?

  init(eventLoop: any EventLoop, server: ClientChannel) {
    self.eventLoop = eventLoop
    self.server = server
  }

  func connect() -> EventLoopFuture<Void> {
    eventLoop.flatSubmit {
      let promise = self.eventLoop.makePromise(of: Void.self)
      self.connected = promise
      self.server.open(on: self.eventLoop, delegate: self)
        .whenFailure { promise.fail($0) }
      return promise.futureResult
    }
  }

  func http2Connected(_ handler: HTTP2Handler) {
    self.handler = handler
    connected?.succeed(())
    connected = nil
  }
  func http2(
    _ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool
  ) {}
  func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {}
  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) {}
  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {}
  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    self.handler = nil
    connected?.fail(error ?? ChannelError.eof)
    connected = nil
  }
}

/// One stream with many watchers.
final class WatchConnection: StreamConnection, @unchecked Sendable {
  let observations: LoopRecorder
  private let prefixes: [[UInt8]]
  private var created = 0
  private var ready: EventLoopPromise<Void>?
  private var events = 0
  private var partial: [UInt8] = []

  init(observations: LoopRecorder, server: ClientChannel, prefixes: [[UInt8]]) {
    self.observations = observations
    self.prefixes = prefixes
    super.init(eventLoop: observations.eventLoop, server: server)
  }

  /// Creates the watchers; done when the server has confirmed each.
  func watch(from revision: Int64 = 0, wantsPrevious: Bool = false) -> EventLoopFuture<Void> {
    eventLoop.flatSubmit {
      let promise = self.eventLoop.makePromise(of: Void.self)
      guard let handler = self.handler,
        let stream = handler.connection.openStream(
          self.server.head("/etcdserverpb.Watch/Watch"), endStream: false, tag: 0)
      else {
        promise.fail(ChannelError.eof)
        return promise.futureResult
      }
      self.ready = promise
      if self.prefixes.isEmpty { promise.succeed(()) }
      for prefix in self.prefixes { self.create(prefix, from: revision, wantsPrevious: wantsPrevious, on: stream) }
      handler.flush()
      return promise.futureResult
    }
  }

  private func create(_ prefix: [UInt8], from revision: Int64, wantsPrevious: Bool, on stream: StreamID) {
    var end = prefix
    end[end.count - 1] += 1
    var message: [UInt8] = []
    prefix.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var request = WatchCreateRequest()
        request.key = key
        (request.rangeEnd, request.startRevision, request.wantsPrevious) = (end, revision, wantsPrevious)
        WatchRequest(.create(request)).append(to: &message)
      }
    }
    GRPCMessage.framed(message).withUnsafeBytes {
      _ = handler?.connection.sendData(stream, $0, endStream: false)
    }
  }

  func eventCount() -> EventLoopFuture<Int> { eventLoop.submit { self.events } }

  override func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {
    if partial.isEmpty {
      let rest = take(data)
      if rest < data.count { partial.append(contentsOf: data[rest...]) }
    } else {
      partial.append(contentsOf: data)
      let taken = partial.withUnsafeBytes { take($0) }
      partial.removeFirst(taken)
    }
  }

  /// Takes the whole messages at the start of `bytes`; returns how many bytes they were.
  private func take(_ bytes: UnsafeRawBufferPointer) -> Int {
    var offset = 0
    var arrivals = Arrivals(now: monotonicNanoseconds())
    while bytes.count - offset >= GRPCMessage.prefixSize {
      let length = bytes.loadUnaligned(fromByteOffset: offset + 1, as: UInt32.self).bigEndian
      let end = offset + GRPCMessage.prefixSize + Int(length)
      guard end <= bytes.count else { break }
      let message = UnsafeRawBufferPointer(rebasing: bytes[(offset + GRPCMessage.prefixSize)..<end])
      do throws(WireError) {
        try received(message, &arrivals)
      } catch {
        observations.recorder.record(error: "an answer that is not a WatchResponse")
      }
      offset = end
    }
    arrivals.note(due: nil, in: &observations.recorder)
    return offset
  }

  /// Events that arrived together and were due together: one entry for all of them.
  private struct Arrivals {
    let now: UInt64
    var due: UInt64 = 0
    var count: UInt64 = 0

    mutating func note(due next: UInt64?, in recorder: inout Recorder) {
      if let next, next == due {
        count += 1
        return
      }
      if count > 0 { recorder.record(nanoseconds: now - min(due, now), count: count) }
      due = next ?? 0
      count = next == nil ? 0 : 1
    }
  }

  /// Reads of a response what is measured and no more: this runs ten thousand times a put, on the machine that is
  /// measured.
  private func received(_ message: UnsafeRawBufferPointer, _ arrivals: inout Arrivals) throws(WireError) {
    var response = FieldReader(message)
    while try response.next() {
      switch response.tag {
      case 0x18:
        if try response.bool() { created += 1 }
        if created == prefixes.count { ready?.succeed(()) }
      case 0x20:
        if try response.bool() { observations.recorder.record(error: "a watch was cancelled") }
      case 0x5A:
        events += 1
        var event = FieldReader(try response.bytes())
        while try event.next() {
          guard event.tag == 0x12 else {
            try event.skip()
            continue
          }
          var record = FieldReader(try event.bytes())
          while try record.next() {
            guard record.tag == 0x2A else {
              try record.skip()
              continue
            }
            let value = try record.bytes()
            if value.count >= 8 {
              arrivals.note(due: value.loadUnaligned(as: UInt64.self), in: &observations.recorder)
            }
          }
        }
      default: try response.skip()
      }
    }
  }
}
