import NIOCore

/// A growing buffer of bytes on their way out, with room to write frames in place.
///
/// A class over raw memory and not an array: a frame's header is filled in after its payload, and
/// appending a few bytes must cost a few instructions.
///
/// A connection may do nothing for its whole life, there may be thousands of them, and each may once have a large
/// answer to give. So a sink keeps 256 bytes; what it needs beyond them it gives back as soon as it is emptied, to a
/// `Spare` that it shares with the other connections of its event loop. Usually one of them is at work at a time, and
/// so they all write into the same memory, which stays in the processor's cache.
public final class ByteSink {
  /// Memory that no sink of an event loop uses at the moment.
  public final class Spare {
    /// A channel may still hold it too.
    fileprivate var buffer: ByteBuffer?

    public init() {}
  }

  /// What a sink keeps, in bytes.
  static let ownCapacity = 256
  /// The most that is kept for later, in bytes: one large answer doesn't stay.
  static let largestSpare = 256 << 10

  private let own: UnsafeMutableRawPointer
  private let spare: Spare
  /// The memory beyond `own`. Nobody else holds it, so it doesn't move.
  private var large: ByteBuffer?
  /// The start of `own` or of `large`.
  private(set) var base: UnsafeMutableRawPointer
  private var capacity = ByteSink.ownCapacity
  /// Bytes written so far.
  public private(set) var count = 0

  init(spare: Spare = Spare()) {
    self.spare = spare
    own = .allocate(byteCount: Self.ownCapacity, alignment: 16)
    base = own
  }

  deinit {
    giveBack()
    own.deallocate()
  }

  public var isEmpty: Bool { count == 0 }

  /// The bytes written so far, borrowed until the next change.
  public var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: count) }

  /// Forgets all bytes, and keeps no memory beyond its own.
  public func removeAll() {
    count = 0
    giveBack()
  }

  /// Takes out all bytes. Memory that they mostly fill is handed over without a copy.
  func takeBuffer() -> ByteBuffer {
    defer { removeAll() }
    guard count > capacity / 2, var whole = large else {
      var copy = ByteBufferAllocator().buffer(capacity: count)
      copy.writeBytes(bytes)
      return copy
    }
    whole.moveWriterIndex(to: count)
    return whole
  }

  private func giveBack() {
    guard base != own else { return }
    if capacity > spare.buffer?.capacity ?? 0, capacity <= Self.largestSpare { swap(&spare.buffer, &large) }
    large = nil
    base = own
    capacity = Self.ownCapacity
  }

  /// Makes room for `extra` bytes and returns where they start. Nothing counts until `advance`.
  @inline(__always)
  func reserve(_ extra: Int) -> UnsafeMutableRawPointer {
    if capacity &- count < extra { grow(by: extra) }
    return base + count
  }

  @inline(__always)
  func advance(_ written: Int) { count &+= written }

  /// Takes back everything after the first `newCount` bytes.
  func truncate(to newCount: Int) { count = min(count, newCount) }

  @inline(never)
  private func grow(by extra: Int) {
    let wanted: Int = max(capacity * 2, count + extra, 1 << 10)
    let isSpareEnough: Bool = spare.buffer?.capacity ?? 0 >= wanted
    var new: ByteBuffer = isSpareEnough ? spare.buffer.take()! : ByteBufferAllocator().buffer(capacity: wanted)
    // Takes other memory if a channel has not written this yet.
    new.clear()
    let start: UnsafeMutableRawPointer = new.withVeryUnsafeMutableBytes { $0.baseAddress! }
    start.copyMemory(from: base, byteCount: count)
    (base, capacity, large) = (start, new.capacity, new)
  }

  @inline(__always)
  func append(_ byte: UInt8) {
    reserve(1).storeBytes(of: byte, as: UInt8.self)
    count &+= 1
  }

  @inline(__always)
  func append(_ bytes: UnsafeRawBufferPointer) {
    guard let start = bytes.baseAddress else { return }
    reserve(bytes.count).copyMemory(from: start, byteCount: bytes.count)
    count &+= bytes.count
  }

  func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { append($0) } }
}
