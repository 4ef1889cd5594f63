import HTTP2
import MVCC
import Primitives
import Replica

/// The messages of one delivery on their way to the watchers of one stream after the other.
///
/// Clients put many watchers on one stream, and what they get of one batch differs in the watcher's id alone. So the
/// messages for a stream are laid behind each other and leave together, which costs a frame and a look at the
/// stream's windows for all of them instead of for each.
struct WatchFanOut {
  /// How much is gathered: what a DATA frame of the size that every peer takes holds.
  static let space = 16_384
  private static let prefixSize = 5
  /// The field's tag and the longest varint.
  private static let largestID = 11

  /// Where messages wait that can't be written in place.
  private let own: UnsafeMutableRawBufferPointer
  /// Where the messages are written: in the connection's output if they can leave at once, else in `own`.
  private var buffer: UnsafeMutableRawBufferPointer
  private var isInPlace = false
  /// The response's header, encoded.
  private let header: UnsafeRawBufferPointer
  /// Its events, encoded.
  private let events: UnsafeRawBufferPointer
  private var used = 0

  /// All three are borrowed.
  ///
  /// - Parameter buffer: room for `space` bytes.
  init(
    buffer: UnsafeMutableRawBufferPointer, header: UnsafeRawBufferPointer,
    events: UnsafeRawBufferPointer
  ) {
    own = buffer
    self.buffer = buffer
    self.header = header
    self.events = events
  }

  /// The most that a message takes.
  private var messageSize: Int { Self.prefixSize + header.count + Self.largestID + events.count }

  /// Whether even one message fits.
  static func takes(header: Int, events: Int) -> Bool {
    prefixSize + header + largestID + events <= space
  }

  /// Whether another message fits.
  var hasRoom: Bool { used + messageSize <= buffer.count }

  /// Begins with the messages of a stream, of which there will be up to `count`, and at least one.
  ///
  /// Nothing else may be sent on the stream's connection until `send`.
  mutating func begin(_ stream: WatchStream, _ count: Int) {
    let size = min(count * messageSize, Self.space / messageSize * messageSize)
    let place = stream.connection.reserve(stream.stream, size)
    isInPlace = place != nil
    buffer = place ?? own
  }

  /// Adds the message for a watcher; there must be room.
  mutating func append(_ watch: Int64) {
    let start = buffer.baseAddress! + used
    var end = start + Self.prefixSize
    end.copyMemory(from: header.baseAddress!, byteCount: header.count)
    end += header.count
    if watch != 0 {
      // Field 2, a varint.
      end.storeBytes(of: 0x10, as: UInt8.self)
      end += 1
      var rest = UInt64(bitPattern: watch)
      while rest >= 0x80 {
        end.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
        end += 1
        rest >>= 7
      }
      end.storeBytes(of: UInt8(truncatingIfNeeded: rest), as: UInt8.self)
      end += 1
    }
    end.copyMemory(from: events.baseAddress!, byteCount: events.count)
    end += events.count
    let size = end - start - Self.prefixSize
    start.storeBytes(of: 0, as: UInt8.self)
    start.storeBytes(of: UInt32(truncatingIfNeeded: size).bigEndian, toByteOffset: 1, as: UInt32.self)
    used = end - buffer.baseAddress!
  }

  /// Sends what was gathered; returns how many bytes that were.
  mutating func send(to stream: WatchStream) -> Int {
    defer { used = 0 }
    if isInPlace {
      stream.connection.sendReserved(stream.stream, used)
    } else if used > 0 {
      stream.connection.send(
        stream.stream, framed: UnsafeRawBufferPointer(rebasing: buffer[..<used]))
    }
    return used
  }
}

extension ServerLoop {
  /// Hands the events of a batch to the watchers that they concern.
  func deliver(_ delivery: WatchDelivery) {
    let run = delivery.events
    guard let first = run.parts.first, let last = run.parts.last else { return }
    let revision = max(run.through, last.revision)
    let term = front.term
    setHeader(revision, term)
    let limit = min(EtcdServerLimits.watchResponseBytes, settings.maxRequestBytes)
    // Usually the whole run goes to every watcher in one piece: then only the watcher's id differs.
    guard let whole = run.contiguousRange, whole.count <= limit,
      WatchFanOut.takes(header: header.count, events: whole.count)
    else {
      for id in delivery.watchers {
        if let watch = ready(id, for: first.revision) { send(run, to: watch, run.through) }
      }
      return
    }
    let header = header
    withUnsafeTemporaryAllocation(byteCount: WatchFanOut.space, alignment: 8) { buffer in
      header.withUnsafeBytes { header in
        run.bytes.withUnsafeBytes { bytes in
          var fanOut = WatchFanOut(
            buffer: buffer, header: header, events: UnsafeRawBufferPointer(rebasing: bytes[whole]))
          var stream: WatchStream?
          var messages: UInt64 = 0
          defer {
            metrics.streamedOut[EtcdMethod.watch.rawValue] &+= messages
            metrics.watchEvents &+= messages &* UInt64(run.count)
          }
          func leave(isDone: Bool) {
            guard let stream else { return }
            metrics.sentBytes &+= UInt64(fanOut.send(to: stream))
            // Much leaves at once: its client reads while the next one's is written.
            if stream.connection.unflushedBytes >= (isDone ? 8 << 10 : 64 << 10) { stream.connection.flush() }
            if stream.connection.unflushedBytes > 0 { noteUnflushed(stream.connection) }
          }
          var left = delivery.watchers.count
          for id in delivery.watchers {
            defer { left -= 1 }
            guard let watch = liveWatches[id] else { continue }
            if watch.stream !== stream || !fanOut.hasRoom {
              leave(isDone: watch.stream !== stream)
              stream = nil
              // What left may have let others go on, or ended a connection.
              guard ready(id, for: first.revision) != nil else { continue }
              guard watch.next <= first.revision else {
                send(run, to: watch, run.through)
                continue
              }
              stream = watch.stream
              fanOut.begin(watch.stream, min(left, watch.stream.watches.count))
            } else if watch.next > first.revision {
              leave(isDone: false)
              stream = nil
              send(run, to: watch, run.through)
              continue
            }
            watch.hasSent = true
            watch.position.advance(to: run.through.next)
            fanOut.append(watch.id)
            messages &+= 1
          }
          leave(isDone: true)
        }
      }
    }
  }

  /// The watch, if its stream takes more; if not, it will catch up once its client has read: it would hold up nobody,
  /// but cost memory without bound.
  ///
  /// - Parameter event: the revision of the first event that the watch is to get.
  private func ready(_ id: WatcherID, for event: Revision) -> Watch? {
    guard let watch = liveWatches[id] else { return nil }
    guard watch.stream.isCongested else { return watch }
    liveWatches[id] = nil
    front.cancelWatch(id)
    watch.state = .waitingForClient
    // Nothing before concerned it. A watcher that was quiet for long would else look for its past where that may have
    // been compacted, and be cancelled though it missed nothing.
    watch.position.advance(to: event)
    return nil
  }
}
