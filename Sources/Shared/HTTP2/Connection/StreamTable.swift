import Primitives

/// The streams that are open, found by number.
///
/// Open addressing over powers of two. Numbers that follow each other lie far apart: side by side, whoever removed one
/// would have to look at all that were opened since, a thousand where a client has a thousand calls under way. Streams
/// live in slots that don't move while a stream is open.
struct StreamTable {
  private var keys: [UInt32]
  private var positions: [Int32]
  /// Keeps a peer from choosing numbers that fall on each other.
  private let seed = UInt32.random(in: 0 ... .max)
  /// How many bits of a product are too many for a place.
  private var shift: UInt64 = 58
  private var freeSlots: [Int32] = []
  var slots: [HTTP2Stream] = []
  private(set) var count = 0

  init() {
    keys = Array(repeating: 0, count: 64)
    positions = Array(repeating: 0, count: 64)
  }

  /// Where a search for a stream begins. Multiplying by the golden ratio spreads a row of numbers evenly over the upper
  /// bits. (Knuth, The Art of Computer Programming, volume 3, section 6.4)
  @inline(__always)
  private func home(of id: UInt32) -> Int {
    Int((UInt64(id ^ seed) &* 0x9E37_79B9_7F4A_7C15) &>> shift)
  }

  /// The stream's slot, or -1.
  @inline(__always)
  func find(_ id: UInt32) -> Int {
    let mask = keys.count &- 1
    var place = home(of: id)
    while true {
      let key = keys[place]
      if key == 0 { return -1 }
      if key == id { return Int(positions[place]) }
      place = (place &+ 1) & mask
    }
  }

  /// Adds a stream that is not in the table and returns its slot.
  mutating func insert(_ stream: HTTP2Stream) -> Int {
    if (count + 1) * 2 > keys.count { grow() }
    let slot: Int
    if let free = freeSlots.popLast() {
      slot = Int(free)
      slots[slot] = stream
    } else {
      slot = slots.count
      slots.append(stream)
    }
    place(stream.id, at: Int32(slot))
    count += 1
    return slot
  }

  mutating func remove(_ id: UInt32) {
    let mask = keys.count &- 1
    var hole = home(of: id)
    while keys[hole] != id {
      if keys[hole] == 0 { return }
      hole = (hole &+ 1) & mask
    }
    let slot = positions[hole]
    slots[Int(slot)].id = 0
    slots[Int(slot)].queue = nil
    freeSlots.append(slot)
    count -= 1
    // Close the gap: whatever could not lie nearer to its place because of it moves back.
    var next = (hole &+ 1) & mask
    while keys[next] != 0 {
      let home = home(of: keys[next])
      if (next &- home) & mask >= (next &- hole) & mask {
        keys[hole] = keys[next]
        positions[hole] = positions[next]
        hole = next
      }
      next = (next &+ 1) & mask
    }
    keys[hole] = 0
  }

  /// The numbers of all open streams, lowest first.
  var ids: [UInt32] { slots.lazy.map(\.id).filter { $0 != 0 }.sorted() }

  private mutating func place(_ id: UInt32, at slot: Int32) {
    let mask = keys.count &- 1
    var place = home(of: id)
    while keys[place] != 0 { place = (place &+ 1) & mask }
    keys[place] = id
    positions[place] = slot
  }

  private mutating func grow() {
    keys = Array(repeating: 0, count: keys.count * 2)
    positions = Array(repeating: 0, count: keys.count)
    shift -= 1
    for (slot, stream) in slots.enumerated() where stream.id != 0 {
      place(stream.id, at: Int32(slot))
    }
  }
}

/// One open stream. Source of the states: RFC 9113, section 5.1; here they are two halves.
struct HTTP2Stream {
  /// Zero in a slot that is free.
  var id: UInt32
  /// Bytes of DATA that the peer lets us send; negative after it has lowered its initial window.
  var sendWindow: Int
  /// Bytes of DATA that the peer may still send.
  var receiveWindow: Int
  /// Bytes received and consumed that no WINDOW_UPDATE has given back yet.
  var unannounced = 0
  /// What `content-length` leaves to come, or -1 where it said nothing.
  var contentRemaining: Int64 = -1
  /// The user's own word about the stream.
  var tag: UInt64 = 0
  /// The user's own time-out of the stream.
  var deadline: Instant?
  /// Bytes that wait for the peer's windows or for the output to empty.
  var queue: SendQueue?
  /// The peer has ended its half.
  var receiveClosed = false
  /// We have ended our half, on the wire.
  var sendClosed = false
  /// We have ended our half, perhaps behind queued bytes.
  var endRequested = false
  var headSent = false
  /// The peer's head (on a client, the final response's) has come.
  var headReceived = false
  /// In the list of streams that have something to send and a window for it.
  var isReady = false
  /// The peer gets no window back for now.
  var isReceivePaused: Bool = false

  init(id: UInt32, sendWindow: Int, receiveWindow: Int) {
    self.id = id
    self.sendWindow = sendWindow
    self.receiveWindow = receiveWindow
  }
}

/// What one stream could not send yet: chunks of DATA, then perhaps trailers.
final class SendQueue {
  private struct Chunk {
    var bytes: [UInt8] = []
    var shared: SharedBytes?
  }

  private var chunks: [Chunk] = []
  private var firstChunk = 0
  private var offset = 0
  private(set) var count = 0
  /// The part of `count` that is in `SharedBytes`.
  private var sharedCount: Int = 0
  var trailers: HeaderTemplate?

  /// Small pieces are collected in chunks of this size.
  private static let chunkSize = 16_384

  func append(_ bytes: UnsafeRawBufferPointer) {
    if bytes.isEmpty { return }
    count += bytes.count
    if let last = chunks.indices.last, last >= firstChunk, chunks[last].shared == nil,
      chunks[last].bytes.count + bytes.count <= Self.chunkSize
    {
      chunks[last].bytes.append(contentsOf: bytes)
    } else {
      chunks.append(Chunk(bytes: Array(bytes)))
    }
  }

  /// Queues `bytes`, and keeps the array itself if it is large. What lies before `start`, which only the first piece may
  /// have, was sent already.
  func append(_ bytes: [UInt8], from start: Int) {
    if bytes.count - start <= Self.chunkSize {
      return bytes.withUnsafeBytes { append(UnsafeRawBufferPointer(rebasing: $0[start...])) }
    }
    invariant(start == 0 || chunks.isEmpty, "a piece was begun while others waited")
    if start > 0 { offset = start }
    count += bytes.count - start
    chunks.append(Chunk(bytes: bytes))
  }

  func append(_ shared: SharedBytes) {
    count += shared.bytes.count
    sharedCount += shared.bytes.count
    chunks.append(Chunk(bytes: shared.bytes, shared: shared))
  }

  /// Memory that this queue alone holds. A chunk stays whole until its last byte is sent.
  var ownBytes: Int { count - sharedCount + (offset > 0 && chunks[firstChunk].shared == nil ? offset : 0) }

  /// Hands over `wanted` bytes, at most `count`, to `sink`.
  func take(_ wanted: Int, into sink: ByteSink) {
    var left = wanted
    while left > 0, firstChunk < chunks.count {
      let piece = min(left, chunks[firstChunk].bytes.count - offset)
      chunks[firstChunk].bytes.withUnsafeBytes {
        sink.append(UnsafeRawBufferPointer(rebasing: $0[offset..<(offset + piece)]))
      }
      offset += piece
      left -= piece
      count -= piece
      if chunks[firstChunk].shared != nil { sharedCount -= piece }
      if offset == chunks[firstChunk].bytes.count {
        chunks[firstChunk] = Chunk()
        firstChunk += 1
        offset = 0
      }
    }
    if firstChunk == chunks.count {
      chunks.removeAll(keepingCapacity: true)
      firstChunk = 0
    } else if firstChunk > 64, firstChunk * 2 > chunks.count {
      chunks.removeSubrange(0..<firstChunk)
      firstChunk = 0
    }
  }
}
