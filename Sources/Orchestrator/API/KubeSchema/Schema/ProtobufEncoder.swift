import KubeAPI
import Primitives

/// Turns an object's JSON into its protobuf message in one pass, by the schema's field numbers. No value is built.
///
/// Only the fields present in the JSON are written: Go reads a missing field as its zero value. Fields keep the order
/// of the JSON. Each field of an embedded struct gets a message of its own, and readers merge these, as protobuf
/// requires. Fields that the schema doesn't have, or has with another type, are skipped.
///
/// The JSON must come from the server itself: well-formed, and within `Value.Limits.nestingDepth`. Other input produces
/// an unspecified message.
struct ProtobufEncoder {
  private let json: UnsafeBufferPointer<UInt8>
  private var position = 0
  private var catalog = SchemaCatalog.kubernetes
  private var bytes: [UInt8] = []

  private static let quote = UInt8(ascii: "\"")
  private static let brace = UInt8(ascii: "{")
  private static let bracket = UInt8(ascii: "[")

  private init(_ json: UnsafeBufferPointer<UInt8>) { self.json = json }

  static func encode(_ json: [UInt8], as type: TypeSchema) -> [UInt8] {
    json.withUnsafeBufferPointer { json in
      var encoder = ProtobufEncoder(json)
      encoder.bytes.reserveCapacity(json.count)
      if encoder.peek() == brace { encoder.putMembers(of: type) }
      // Messages are cached, so copy the bytes to drop the spare capacity.
      return encoder.bytes.withUnsafeBufferPointer { Array($0) }
    }
  }

  // MARK: Fields

  private mutating func putMembers(of type: TypeSchema) {
    position += 1
    while peek() == Self.quote {
      if let field = type.field(text()), !field.numbers.isEmpty { put(field) } else { skip() }
    }
    position += 1
  }

  /// - Parameter level: how many of the messages in which the field is embedded are open.
  private mutating func put(_ field: FieldSchema, level: Int = 0) {
    if peek() == UInt8(ascii: "n") { return skip() }
    let number = field.numbers[level]
    if level + 1 < field.numbers.count {
      let start = open(number)
      put(field, level: level + 1)
      return close(start)
    }
    switch field.type {
    case .array(let element): putElements(element, number)
    case .map(let element): putEntries(element, number)
    case .any where field.holdsSchema:
      catalog = .definitionSchemas
      put(.object(TypeID(index: 0)), number)
      catalog = .kubernetes
    case .string where field.holdsDuration:
      let (seconds, attoseconds) = (GoDuration.parse(text()) ?? .zero).components
      let start = open(number)
      put(integer: seconds &* 1_000_000_000 &+ attoseconds / 1_000_000_000, 1)
      close(start)
    default: put(field.type, number)
    }
  }

  private mutating func putElements(_ type: FieldType, _ number: UInt32) {
    guard peek() == Self.bracket else { return skip() }
    position += 1
    while peek() != UInt8(ascii: "]"), position < json.count { put(type, number) }
    position += 1
  }

  private mutating func putEntries(_ type: FieldType, _ number: UInt32) {
    guard peek() == Self.brace else { return skip() }
    position += 1
    while peek() == Self.quote {
      let start = open(number)
      putString(1)
      put(type, 2)
      close(start)
    }
    position += 1
  }

  // MARK: Values

  private mutating func put(_ type: FieldType, _ number: UInt32) {
    let first = peek()
    let isString = first == Self.quote
    switch type {
    case .string where isString: putString(number)
    case .bool:
      skip()
      put(integer: first == UInt8(ascii: "t") ? 1 : 0, number)
    case .int32, .int64:
      let text = text()
      if let value = Int64(text) ?? Double(text).flatMap({ Int64(exactly: $0) }) { put(integer: value, number) }
    case .double:
      guard let value = Double(text()) else { return }
      bytes.appendVarint(UInt64(number) << 3 | 1)
      withUnsafeBytes(of: value.bitPattern.littleEndian) { bytes += $0 }
    case .bytes where isString:
      let decoded = Base64.decode(text()) ?? []
      bytes.appendProtobufHead(number, length: decoded.count)
      bytes += decoded
    case .string, .bytes, .map: skip()
    case .object(let id) where first != Self.brace && !catalog[id].isChoice: skip()
    default:
      let start = open(number)
      putContent(type, beginningWith: first)
      close(start)
    }
  }

  /// The fields of a value that is a message.
  private mutating func putContent(_ type: FieldType, beginningWith first: UInt8) {
    switch type {
    case .object(let id):
      let type = catalog[id]
      guard catalog !== SchemaCatalog.kubernetes, type.isChoice else { return putMembers(of: type) }
      let shape = first == Self.brace ? "object" : first == Self.bracket ? "list" : "flag"
      // A schema given for `additionalProperties` implies that they are allowed, so set the flag too.
      if shape == "object", let flag = type.field("flag") { put(integer: 1, flag.numbers[0]) }
      if let field = type.field(shape) { put(field) } else { skip() }
    case .array(let element): putElements(element, 1)
    case .time, .microTime:
      guard let time = try? Timestamp(text()) else { return }
      put(integer: time.secondsSinceEpoch, 1)
      if case .microTime = type { put(integer: Int64(time.nanoseconds), 2) }
    case .intOrString where first == Self.quote:
      put(integer: 1, 1)
      putString(3)
    case .intOrString: put(.int32, 2)
    case .quantity where first == Self.quote: putString(1)
    default:
      // The JSON itself, which serves for a quantity that is a number, too.
      let start = position
      skip()
      if first != UInt8(ascii: "n") { put(start..<position, 1) }
    }
  }

  private mutating func putString(_ number: UInt32) {
    let start = position
    guard skipString() else { return put(start + 1..<max(position - 1, start + 1), number) }
    let text = unescaped(start..<position)
    bytes.appendProtobufHead(number, length: text.utf8.count)
    bytes += text.utf8
  }

  // MARK: Writing

  private mutating func put(integer: Int64, _ number: UInt32) {
    bytes.appendVarint(UInt64(number) << 3)
    bytes.appendVarint(UInt64(bitPattern: integer))
  }

  private mutating func put(_ range: Range<Int>, _ number: UInt32) {
    let part = self.part(range)
    bytes.appendProtobufHead(number, length: part.count)
    bytes.append(contentsOf: part)
  }

  /// Begins a message, with one byte for its length.
  ///
  /// - Returns: where its content begins.
  private mutating func open(_ number: UInt32) -> Int {
    bytes.appendProtobufHead(number, length: 0)
    return bytes.count
  }

  private mutating func close(_ start: Int) {
    var length = bytes.count - start
    let size = Self.varintSize(length)
    if size > 1 { bytes.insert(contentsOf: repeatElement(0, count: size - 1), at: start) }
    for index in start - 1..<start - 1 + size {
      bytes[index] = UInt8(length & 0x7F) | (length > 0x7F ? 0x80 : 0)
      length >>= 7
    }
  }

  static func varintSize(_ number: Int) -> Int { (Int.bitWidth - (number | 1).leadingZeroBitCount + 6) / 7 }

  // MARK: Reading

  /// The first byte of the next token; zero at the end. Commas and colons are skipped, since the order of the tokens
  /// implies them.
  private mutating func peek() -> UInt8 {
    while position < json.count {
      let byte = json[position]
      if byte > 0x20, byte != UInt8(ascii: ","), byte != UInt8(ascii: ":") { return byte }
      position += 1
    }
    return 0
  }

  private func part(_ range: Range<Int>) -> UnsafeBufferPointer<UInt8> {
    UnsafeBufferPointer(rebasing: json[range.clamped(to: 0..<json.count)])
  }

  /// The next value: a string's content, or the JSON of any other.
  private mutating func text() -> String {
    let isString = peek() == Self.quote
    let start = position
    guard isString else {
      skip()
      return String(decoding: part(start..<position), as: UTF8.self)
    }
    if skipString() { return unescaped(start..<position) }
    return String(decoding: part(start + 1..<max(position - 1, start + 1)), as: UTF8.self)
  }

  private func unescaped(_ range: Range<Int>) -> String {
    (try? Value(json: UnsafeRawBufferPointer(part(range))))?.string ?? ""
  }

  /// - Returns: whether the string has an escape.
  private mutating func skipString() -> Bool {
    var hasEscape = false
    var index = position + 1
    while index < json.count, json[index] != Self.quote {
      if json[index] == UInt8(ascii: "\\") {
        hasEscape = true
        index += 1
      }
      index += 1
    }
    position = index + 1
    return hasEscape
  }

  private mutating func skip() {
    var depth = 0
    repeat {
      switch peek() {
      case Self.quote: _ = skipString()
      case Self.brace, Self.bracket:
        depth += 1
        position += 1
      case UInt8(ascii: "}"), UInt8(ascii: "]"):
        depth -= 1
        position += 1
      default:
        // A number, `true`, `false` or `null`.
        repeat { position += 1 } while position < json.count && Self.isInWord(json[position])
      }
    } while depth > 0 && position < json.count
  }

  private static func isInWord(_ byte: UInt8) -> Bool {
    byte > 0x20 && byte != UInt8(ascii: ",") && byte != UInt8(ascii: "}") && byte != UInt8(ascii: "]")
  }
}

extension [UInt8] {
  package mutating func appendVarint(_ number: UInt64) {
    var rest = number
    while rest > 0x7F {
      append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    append(UInt8(rest))
  }

  /// The number and the length of a field of bytes.
  package mutating func appendProtobufHead(_ number: UInt32, length: Int) {
    appendVarint(UInt64(number) << 3 | 2)
    appendVarint(UInt64(length))
  }
}
