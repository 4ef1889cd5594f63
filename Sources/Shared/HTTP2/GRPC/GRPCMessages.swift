/// gRPC's framing of messages in a stream's DATA: a flag byte, the length in four bytes, the message.
///
/// Nearly always a DATA frame holds whole messages, which are then handed out where they lie. Only
/// what crosses a frame's end is collected.
struct GRPCMessages {
  enum Fault: Error {
    /// Packed by something other than gzip.
    case compressed
    case malformed
    case tooLarge(Int)
    case notSingle
  }

  static let prefixSize = 5
  private var partial: [UInt8] = []

  var isEmpty: Bool { partial.isEmpty }
  /// Bytes that are collected.
  var count: Int { partial.count }

  /// Calls `body` for each message that is complete with `data`.
  mutating func receive(
    _ data: UnsafeRawBufferPointer, maxSize: Int, _ body: (UnsafeRawBufferPointer) -> Void
  ) -> Fault? {
    if partial.isEmpty {
      switch Self.split(data, maxSize: maxSize, body) {
      case .failure(let fault): return fault
      case .success(let used):
        if used < data.count { partial = Array(data[used...]) }
        return nil
      }
    }
    partial.append(contentsOf: data)
    // Collected messages are taken out before the user sees them, who may come back here.
    let whole = partial
    partial = []
    let result = whole.withUnsafeBytes { Self.split($0, maxSize: maxSize, body) }
    switch result {
    case .failure(let fault): return fault
    case .success(let used):
      partial = used == 0 ? whole : Array(whole[used...])
      return nil
    }
  }

  /// Hands out the whole messages in `data`; returns how many bytes they took.
  static func split(
    _ data: UnsafeRawBufferPointer, maxSize: Int, _ body: (UnsafeRawBufferPointer) -> Void
  ) -> Result<Int, Fault> {
    var offset = 0
    while data.count - offset >= prefixSize {
      let length = Int(loadBigEndian(data, at: offset + 1, as: UInt32.self))
      if length > maxSize { return .failure(.tooLarge(length)) }
      guard data.count - offset - prefixSize >= length else { break }
      let start = offset + prefixSize
      let flag = data[offset]
      offset = start + length
      let message = UnsafeRawBufferPointer(rebasing: data[start..<offset])
      if let fault = unpack(message, flag, maxSize: maxSize, body) { return .failure(fault) }
    }
    return .success(offset)
  }

  /// Hands a message out, unpacked if its flag says that it is packed.
  private static func unpack(
    _ message: UnsafeRawBufferPointer, _ flag: UInt8, maxSize: Int, _ body: (UnsafeRawBufferPointer) -> Void
  ) -> Fault? {
    if flag == 0 {
      body(message)
      return nil
    }
    // The head need not be looked at: gzip is the one packing that is known, and shows itself.
    guard flag == 1, message.starts(with: [0x1F, 0x8B]) else { return .compressed }
    do throws(GzipReader.Fault) {
      let unpacked = try GzipReader.unpack(message, maxSize: maxSize)
      unpacked.withUnsafeBytes { body($0) }
      return nil
    } catch {
      return error == .tooLarge ? Fault.tooLarge(maxSize + 1) : Fault.malformed
    }
  }

  /// Adds to what is collected without handing anything out.
  mutating func collect(_ data: UnsafeRawBufferPointer, maxSize: Int) -> Fault? {
    partial.append(contentsOf: data)
    guard partial.count >= Self.prefixSize else { return nil }
    let length = partial.withUnsafeBytes { Int(loadBigEndian($0, at: 1, as: UInt32.self)) }
    // Spares the copies of doubling, but only for a client that has sent a good part of what it announced.
    if length <= maxSize, partial.count >= length / 16 { partial.reserveCapacity(Self.prefixSize + length) }
    return max(length, partial.count - Self.prefixSize) > maxSize
      ? .tooLarge(max(length, partial.count - Self.prefixSize)) : nil
  }

  /// Hands out what is collected if it is exactly one message.
  func withSingle(maxSize: Int, _ body: (UnsafeRawBufferPointer) -> Void) -> Fault? {
    partial.withUnsafeBytes { bytes in
      guard bytes.count >= Self.prefixSize,
        Int(loadBigEndian(bytes, at: 1, as: UInt32.self)) == bytes.count - Self.prefixSize
      else { return .notSingle }
      return Self.unpack(
        UnsafeRawBufferPointer(rebasing: bytes[Self.prefixSize...]), bytes[0], maxSize: maxSize, body)
    }
  }

  /// The one message that `data` is, if it is exactly one: the short way for unary calls.
  @inline(__always)
  static func single(_ data: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    guard data.count >= prefixSize, data[0] == 0,
      Int(loadBigEndian(data, at: 1, as: UInt32.self)) == data.count &- prefixSize
    else { return nil }
    return UnsafeRawBufferPointer(rebasing: data[prefixSize...])
  }

  /// Writes the five bytes before a message of `length` bytes.
  @inline(__always)
  static func writePrefix(_ length: Int, to start: UnsafeMutableRawPointer) {
    start.storeBytes(of: 0, as: UInt8.self)
    start.storeBytes(
      of: UInt32(truncatingIfNeeded: length).bigEndian, toByteOffset: 1, as: UInt32.self)
  }
}
