/// Writes compact JSON.
///
/// Every write to a cluster and most answers end here. An array asks at each byte whether there is room and whether
/// somebody else holds it; here room is asked for once for each text.
struct JSONWriter {
  private var start: UnsafeMutablePointer<UInt8>
  private var capacity: Int
  private var count = 0
  /// How many arrays and objects are open, and the most that were.
  private var depth = 0
  private var deepest = 0
  /// Where the outermost open object that begins with `$patch` starts; -1 for none.
  private var patchStart: Int = -1

  private init(capacity: Int) {
    start = .allocate(capacity: capacity)
    self.capacity = capacity
  }

  /// Writes a value, with an object's members in their order.
  ///
  /// - Parameter take: gets the text, which is there until it returns, and the value's nesting depth.
  static func write<Taken>(_ value: Value, _ take: (UnsafeBufferPointer<UInt8>, Int) -> Taken) -> Taken {
    // Most values fit, and the allocator has such pieces at hand.
    var writer = JSONWriter(capacity: 1_024)
    defer { writer.start.deallocate() }
    writer.put(value)
    return take(UnsafeBufferPointer(start: writer.start, count: writer.count), writer.deepest)
  }

  private mutating func put(_ value: Value) {
    switch value {
    case .null: put(literal: "null")
    case .bool(let value): put(literal: value ? "true" : "false")
    case .integer(let value): put(integer: value)
    case .double(let value):
      for byte in Value.text(of: value).utf8 { put(byte: byte) }
    case .string(let value): put(string: value)
    case .array(let elements):
      open("[")
      elements.withUnsafeBufferPointer { elements in
        for index in elements.indices {
          if index > 0 { put(byte: UInt8(ascii: ",")) }
          put(elements[index])
        }
      }
      close("]")
    case .object(let object):
      let begin = count
      open("{")
      object.members.withUnsafeBufferPointer { members in
        for index in members.indices {
          if index > 0 { put(byte: UInt8(ascii: ",")) }
          put(string: members[index].key)
          if index == 0, start[begin + 2] == UInt8(ascii: "$"), patchStart < 0, members[0].key == "$patch" {
            patchStart = begin
          }
          put(byte: UInt8(ascii: ":"))
          put(members[index].value)
        }
      }
      close("}")
      if patchStart == begin { escapePatchAsGo() }
    }
  }

  /// Go also escapes `<`, `>`, `&`, U+2028 and U+2029. That matters in one place: Kubernetes' controllers and kubectl
  /// compare the patch in a ControllerRevision with their own, byte for byte.
  @inline(never)
  private mutating func escapePatchAsGo() {
    let patch = UnsafeBufferPointer(start: start + patchStart, count: count - patchStart)
    let text = String(decoding: patch, as: UTF8.self)
    (count, patchStart) = (patchStart, -1)
    for scalar in text.unicodeScalars {
      switch scalar {
      case "<": put(literal: #"\u003c"#)
      case ">": put(literal: #"\u003e"#)
      case "&": put(literal: #"\u0026"#)
      case "\u{2028}": put(literal: #"\u2028"#)
      case "\u{2029}": put(literal: #"\u2029"#)
      default: for byte in scalar.utf8 { put(byte: byte) }
      }
    }
  }

  @inline(__always)
  private mutating func open(_ bracket: Unicode.Scalar) {
    put(byte: UInt8(ascii: bracket))
    depth += 1
    deepest = max(deepest, depth)
  }

  @inline(__always)
  private mutating func close(_ bracket: Unicode.Scalar) {
    put(byte: UInt8(ascii: bracket))
    depth -= 1
  }

  // MARK: Room

  @inline(__always)
  private mutating func reserve(_ bytes: Int) {
    if capacity &- count < bytes { grow(by: bytes) }
  }

  @inline(never)
  private mutating func grow(by bytes: Int) {
    capacity = max(2 * capacity, count + bytes, 8 << 10)
    let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
    larger.initialize(from: start, count: count)
    start.deallocate()
    start = larger
  }

  // MARK: Scalars

  private mutating func put(byte: UInt8) {
    reserve(1)
    start[count] = byte
    count += 1
  }

  private mutating func put(literal: StaticString) {
    reserve(literal.utf8CodeUnitCount)
    (start + count).initialize(from: literal.utf8Start, count: literal.utf8CodeUnitCount)
    count += literal.utf8CodeUnitCount
  }

  private mutating func put(integer: Int64) {
    // A sign and nineteen digits, from the last one on.
    reserve(20)
    if integer < 0 { put(byte: UInt8(ascii: "-")) }
    var magnitude = integer.magnitude
    let first = count
    repeat {
      start[count] = UInt8(ascii: "0") + UInt8(magnitude % 10)
      count += 1
      magnitude /= 10
    } while magnitude > 0
    var digits = UnsafeMutableBufferPointer(start: start + first, count: count - first)
    digits.reverse()
  }

  private mutating func put(string: String) {
    let done: Void? = string.utf8.withContiguousStorageIfAvailable { put(units: $0) }
    if done == nil { Array(string.utf8).withUnsafeBufferPointer { put(units: $0) } }
  }

  /// Only what JSON demands is escaped.
  @inline(__always)
  private mutating func put(units: UnsafeBufferPointer<UInt8>) {
    reserve(units.count &+ 9)
    var next = start + count
    next.pointee = UInt8(ascii: "\"")
    next += 1
    if let first = units.baseAddress { next.initialize(from: first, count: units.count) }
    // The copy is scanned, since quotation marks behind it let the last bytes be read as a word too.
    UnsafeMutableRawPointer(next + units.count).storeBytes(of: 0x2222_2222_2222_2222, as: UInt64.self)
    let plain = UnsafeRawBufferPointer(start: next, count: units.count &+ 8).endOfPlainText(from: 0)
    count &+= plain &+ 2
    if plain < units.count { putRest(of: units, from: plain) }
  }

  /// Goes on in the place of the closing quotation mark.
  @inline(never)
  private mutating func putRest(of units: UnsafeBufferPointer<UInt8>, from plain: Int) {
    var next = start + count - 1
    for index in plain..<units.count {
      let unit = units[index]
      if unit >= 0x20, unit != UInt8(ascii: "\""), unit != UInt8(ascii: "\\") {
        next.pointee = unit
        next += 1
        continue
      }
      // Six bytes at most, the units behind this one and the quotation mark.
      count = next - start
      reserve(6 + units.count - index)
      putEscaped(unit)
      next = start + count
    }
    next.pointee = UInt8(ascii: "\"")
    count = next + 1 - start
  }

  private mutating func putEscaped(_ unit: UInt8) {
    switch unit {
    case UInt8(ascii: "\""): put(literal: #"\""#)
    case UInt8(ascii: "\\"): put(literal: #"\\"#)
    case 0x08: put(literal: #"\b"#)
    case 0x0c: put(literal: #"\f"#)
    case 0x0a: put(literal: #"\n"#)
    case 0x0d: put(literal: #"\r"#)
    case 0x09: put(literal: #"\t"#)
    default:
      put(literal: #"\u00"#)
      for digit in [unit >> 4, unit & 15] {
        put(byte: digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
      }
    }
  }
}
