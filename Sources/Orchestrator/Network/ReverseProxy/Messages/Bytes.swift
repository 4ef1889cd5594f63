import NIOCore

/// Bytes borrowed from a read buffer: good until the call that got them returns.
typealias Bytes = UnsafeRawBufferPointer

extension UnsafeRawBufferPointer {
  @inline(__always) static var empty: Bytes { Bytes(start: nil, count: 0) }

  @inline(__always)
  init(text: StaticString) { self.init(start: text.utf8Start, count: text.utf8CodeUnitCount) }

  @inline(__always)
  func part(_ start: Int, _ end: Int) -> Bytes { Bytes(rebasing: self[start..<end]) }

  /// Whether the bytes equal `text`, ignoring case. `text` must be in lower case.
  @inline(__always)
  func spells(_ text: StaticString) -> Bool { count == text.utf8CodeUnitCount && begins(text) }

  /// Whether the bytes start with `text`, ignoring case. `text` must be in lower case.
  @inline(__always)
  func begins(_ text: StaticString) -> Bool {
    guard count >= text.utf8CodeUnitCount else { return false }
    for index in 0..<text.utf8CodeUnitCount where self[index].lowercased != text.utf8Start[index] { return false }
    return true
  }

  /// Whether the bytes are exactly `text`.
  @inline(__always)
  func equals(_ text: StaticString) -> Bool {
    guard count == text.utf8CodeUnitCount else { return false }
    for index in 0..<count where self[index] != text.utf8Start[index] { return false }
    return true
  }

  /// Without spaces and tabs at the ends.
  @inline(__always)
  var trimmed: Bytes {
    var (start, end) = (0, count)
    while start < end, self[start].isBlank { start += 1 }
    while start < end, self[end - 1].isBlank { end -= 1 }
    return part(start, end)
  }

  /// Calls `body` for each item of a list that commas separate.
  @inline(__always)
  func forEachItem(_ body: (Bytes) -> Void) {
    var start = 0
    for index in 0...count where index == count || self[index] == UInt8(ascii: ",") {
      body(part(start, index).trimmed)
      start = index + 1
    }
  }
}

extension UInt8 {
  @inline(__always) static var carriageReturn: UInt8 { 0x0D }
  @inline(__always) static var lineFeed: UInt8 { 0x0A }
  @inline(__always) static var space: UInt8 { 0x20 }
  @inline(__always) static var slash: UInt8 { 0x2F }

  @inline(__always) var lowercased: UInt8 { self &- 0x41 < 26 ? self | 0x20 : self }
  @inline(__always) var isBlank: Bool { self == 0x20 || self == 0x09 }
  @inline(__always) var isDigit: Bool { self &- 0x30 < 10 }

  /// Whether a method or a field's name may contain this byte. Source: RFC 9110, section 5.6.2.
  @inline(__always) var isToken: Bool {
    let mask: UInt64 = self < 64 ? 0x03FF_6CFA_0000_0000 : self < 128 ? 0x57FF_FFFF_C7FF_FFFE : 0
    return mask &>> UInt64(self & 63) & 1 != 0
  }

  /// Whether the byte is a letter, a digit or `-`. A field name of only these bytes can't be mistaken for another name.
  @inline(__always) var isPlainName: Bool { (self | 0x20) &- 0x61 < 26 || self == 0x2D || isDigit }

  /// The byte as a backend may read it in a field name: CGI, WSGI and PHP treat `_` and `.` like `-`.
  @inline(__always) var folded: UInt8 { isPlainName ? lowercased : 0x2D }

  /// Whether a field's value may contain this byte. Only control characters other than tab are excluded.
  @inline(__always) var isFieldText: Bool { self >= 0x20 ? self != 0x7F : self == 0x09 }

  /// Whether a request's target may contain this byte.
  @inline(__always) var isVisible: Bool { self > 0x20 && self != 0x7F }

  @inline(__always) var hexValue: UInt8? {
    isDigit ? self &- 0x30 : lowercased &- 0x61 < 6 ? lowercased &- 0x57 : nil
  }
}

extension ByteBuffer {
  @inline(__always)
  mutating func put(_ bytes: Bytes) { writeBytes(bytes) }

  @inline(__always)
  mutating func put(text: StaticString) { writeBytes(Bytes(text: text)) }

  /// Writes a number that is not negative, in base 10 or 16.
  @inline(__always)
  mutating func put(number: Int64, radix: Int64 = 10) {
    var digits = 1
    var rest = number / radix
    while rest > 0 { (digits, rest) = (digits + 1, rest / radix) }
    writeWithUnsafeMutableBytes(minimumWritableBytes: digits) { room in
      var rest = number
      for index in (0..<digits).reversed() {
        let digit = UInt8(truncatingIfNeeded: rest % radix)
        room[index] = digit < 10 ? 0x30 + digit : 0x57 + digit
        rest /= radix
      }
      return digits
    }
  }

  /// Writes one line of a head.
  @inline(__always)
  mutating func putField(_ name: Bytes, _ value: Bytes) {
    let size = name.count + value.count + 4
    writeWithUnsafeMutableBytes(minimumWritableBytes: size) { room in
      room.copyMemory(from: name)
      room[name.count] = UInt8(ascii: ":")
      room[name.count + 1] = .space
      UnsafeMutableRawBufferPointer(rebasing: room[(name.count + 2)...]).copyMemory(from: value)
      room[size - 2] = .carriageReturn
      room[size - 1] = .lineFeed
      return size
    }
  }

  mutating func putContentLength(_ length: Int64) {
    put(text: "Content-Length: ")
    put(number: length)
    put(text: "\r\n")
  }
}
