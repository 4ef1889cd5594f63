import EtcdWire
import HTTP2
import MVCC
import Primitives

/// Encodes and sends the responses of watch streams. Any send may end the stream, if its client has just gone.
final class WatchSender {
  private let front: any ReplicaFront
  private let responder: Responder
  private let pacer: SendPacer
  /// The most event bytes in a response to a watcher that accepts fragments.
  private let fragmentBytes: Int

  init(_ context: LoopContext) {
    front = context.front
    responder = context.responder
    pacer = context.pacer
    fragmentBytes = context.settings.maxRequestBytes
  }

  // MARK: Responses without events

  func send(_ response: WatchResponse, to stream: WatchStream, _ revision: Revision) {
    responder.sendControl(stream.call, responder.encodedHeader(revision, front.term) { response.append(to: &$0) })
  }

  /// Answers a create request that is refused.
  func sendRefusal(_ reason: String, to stream: WatchStream) {
    var response = WatchResponse()
    response.watchID = -1
    response.created = true
    sendCanceled(response, reason: reason, to: stream)
  }

  func sendCancellation(of id: Int64, to stream: WatchStream, compactRevision: Int64 = 0, reason: String = "") {
    var response = WatchResponse()
    response.watchID = id
    response.compactRevision = compactRevision
    sendCanceled(response, reason: reason, to: stream)
  }

  private func sendCanceled(_ response: WatchResponse, reason: String, to stream: WatchStream) {
    var (response, reason) = (response, reason)
    response.canceled = true
    reason.withUTF8 { text in
      response.cancelReason = UnsafeRawBufferPointer(text)
      send(response, to: stream, front.view.revision)
    }
  }

  /// - Parameter id: a watcher's, or -1 for the whole stream.
  func sendProgress(of id: Int64, to stream: WatchStream, _ revision: Revision) {
    var response = WatchResponse()
    response.watchID = id
    send(response, to: stream, revision)
  }

  // MARK: Events

  /// How many bytes of events the stream's next response should have; zero if its client must read first.
  func room(on stream: WatchStream) -> Int {
    min(pacer.room(for: stream.call, ahead: EtcdServerLimits.watchQueueBytes), EtcdServerLimits.watchResponseBytes)
  }

  /// Sends the events of `run` from `watch.next` on, in responses cut at revisions' ends.
  ///
  /// - Returns: false if the stream has no room for all. The watcher then stands at the first event that is left.
  func send(_ run: EventRun, to watch: Watch, _ revision: Revision) -> Bool {
    let parts = run.parts
    var first = watch.position.firstPart(in: run)
    while first < parts.count, !watch.isEnded {
      // No earlier event matched. Otherwise a long-idle watcher would resume at a revision that may be compacted, and
      // be cancelled although it missed nothing.
      watch.position.advance(to: parts[first].revision)
      let room = room(on: watch.stream)
      if room == 0 { return false }
      var end = first
      var size = 0
      while end < parts.count {
        // All of one revision, or nothing of it.
        var next = end
        var revisionSize = 0
        while next < parts.count, parts[next].revision == parts[end].revision {
          revisionSize += parts[next].range.count
          next += 1
        }
        if end > first, size + revisionSize > room { break }
        size += revisionSize
        end = next
      }
      let (mayCopy, mayShare) = (pacer.admits(size, for: watch.stream.call), watch.stream.call.connection.takesParts)
      guard mayCopy || mayShare && pacer.memory.admitsShared(size) else { return false }
      let isShared = mayShare && (!mayCopy || size > max(room, EtcdServerLimits.leastPieceBytes / 4))
      sendParts(run, first..<end, size, to: watch, max(revision, parts[end - 1].revision), isShared: isShared)
      pacer.didSend(on: watch.stream.call)
      first = end
    }
    watch.position.advance(to: run.through.next)
    return true
  }

  private func sendParts(
    _ run: EventRun, _ range: Range<Int>, _ size: Int, to watch: Watch, _ revision: Revision, isShared: Bool
  ) {
    watch.hasSent = true
    guard watch.fragments, size > fragmentBytes else {
      let parts = run.parts[range]
      responder.metrics.watchEvents &+= UInt64(parts.reduce(0) { $0 &+ $1.count })
      sendEvents(run, parts.map(\.range), to: watch, revision, isFragment: false, isShared: isShared)
      return
    }
    let events = run.parts[range].flatMap { Self.eventRanges(in: $0, of: run.bytes) }
    responder.metrics.watchEvents &+= UInt64(events.count)
    var start = 0
    while start < events.count {
      var end = start + 1
      var bytes = events[start].count
      while end < events.count, bytes + events[end].count <= fragmentBytes {
        bytes += events[end].count
        end += 1
      }
      sendEvents(
        run, events[start..<end], to: watch, revision, isFragment: end < events.count, isShared: isShared)
      start = end
    }
  }

  /// Where each event of a part lies: fields 11, one behind the other.
  private static func eventRanges(in part: EventRun.Part, of bytes: [UInt8]) -> [Range<Int>] {
    bytes.withUnsafeBytes { bytes in
      var reader = ByteReader(UnsafeRawBufferPointer(rebasing: bytes[part.range]))
      var ranges: [Range<Int>] = []
      while !reader.isAtEnd {
        let start = reader.offset
        guard (try? reader.readVarint()) != nil, (try? reader.readLengthPrefixed()) != nil else {
          invariantFailure("events that the store encoded can't be read")
        }
        let base = part.range.lowerBound
        ranges.append((base + start)..<(base + reader.offset))
      }
      return ranges
    }
  }

  private func sendEvents(
    _ run: EventRun, _ ranges: some BidirectionalCollection<Range<Int>>, to watch: Watch,
    _ revision: Revision, isFragment: Bool, isShared: Bool
  ) {
    let head = responder.encodedHeader(revision, front.term) { fields in
      fields.append(field: 2, int64: watch.id)
      fields.append(field: 7, bool: isFragment)
    }
    func send(_ body: UnsafeRawBufferPointer) {
      guard isShared else { return responder.send(watch.stream.call, head: head, body: body) }
      responder.send(watch.stream.call, head: head, shared: pacer.sharedEvents.share(body))
    }
    run.bytes.withUnsafeBytes { bytes in
      if let whole = Self.joined(ranges) {
        return send(UnsafeRawBufferPointer(rebasing: bytes[whole]))
      }
      var gathered: [UInt8] = []
      for range in ranges { gathered.append(contentsOf: bytes[range]) }
      gathered.withUnsafeBytes { send($0) }
    }
  }

  /// The ranges as one, if they are adjacent. They usually are, and then need no copy.
  private static func joined(_ ranges: some BidirectionalCollection<Range<Int>>) -> Range<Int>? {
    guard var whole = ranges.first else { return nil }
    for range in ranges.dropFirst() {
      guard whole.upperBound == range.lowerBound else { return nil }
      whole = whole.lowerBound..<range.upperBound
    }
    return whole
  }
}
