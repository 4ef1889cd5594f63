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
  var messageSize: Int { Self.prefixSize + header.count + Self.largestID + events.count }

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
    let place = stream.call.connection.reserve(stream.call.stream, size)
    isInPlace = place != nil
    buffer = place ?? UnsafeMutableRawBufferPointer(rebasing: own[..<size])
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
      stream.call.connection.sendReserved(stream.call.stream, used)
    } else if used > 0 {
      stream.call.connection.send(
        stream.call.stream, framed: UnsafeRawBufferPointer(rebasing: buffer[..<used]))
    }
    return used
  }
}
