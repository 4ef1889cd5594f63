import EtcdWire
import HTTP2
import MVCC
import Primitives

/// Encodes and sends the responses of watch streams. Any send may end the stream, if its client has just gone.
final class WatchSender {
  private let front: any ReplicaFront
  private let responder: Responder
  /// The most event bytes in a response to a watcher that accepts fragments.
  private let fragmentBytes: Int

  init(_ context: LoopContext) {
    front = context.front
    responder = context.responder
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

  /// Sends the events of `run` from `watch.next` on, in responses cut at revisions' ends.
  func send(_ run: EventRun, to watch: Watch, _ revision: Revision) {
    let parts = run.parts
    var first = watch.position.firstPart(in: run)
    while first < parts.count, !watch.isEnded {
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
        if end > first, size + revisionSize > EtcdServerLimits.watchResponseBytes { break }
        size += revisionSize
        end = next
      }
      sendParts(run, first..<end, size, to: watch, max(revision, parts[end - 1].revision))
      first = end
    }
    watch.position.advance(to: run.through.next)
  }

  private func sendParts(
    _ run: EventRun, _ range: Range<Int>, _ size: Int, to watch: Watch, _ revision: Revision
  ) {
    watch.hasSent = true
    guard watch.fragments, size > fragmentBytes else {
      let parts = run.parts[range]
      responder.metrics.watchEvents &+= UInt64(parts.reduce(0) { $0 &+ $1.count })
      sendEvents(run, parts.map(\.range), to: watch, revision, isFragment: false)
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
        run, events[start..<end], to: watch, revision, isFragment: end < events.count)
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
    _ revision: Revision, isFragment: Bool
  ) {
    let head = responder.encodedHeader(revision, front.term) { fields in
      fields.append(field: 2, int64: watch.id)
      fields.append(field: 7, bool: isFragment)
    }
    run.bytes.withUnsafeBytes { bytes in
      if let whole = Self.joined(ranges) {
        return responder.send(watch.stream.call, head: head, body: UnsafeRawBufferPointer(rebasing: bytes[whole]))
      }
      var gathered: [UInt8] = []
      for range in ranges { gathered.append(contentsOf: bytes[range]) }
      gathered.withUnsafeBytes { responder.send(watch.stream.call, head: head, body: $0) }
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
