import Primitives

/// A recursive-descent parser over borrowed bytes.
///
/// Members and elements of what is still open lie on two stacks that all nesting shares. An object or array is
/// made when it ends and its size is known: one allocation, and none too large.
struct JSONParser {
  private let bytes: UnsafeRawBufferPointer
  /// How many bytes have been read.
  private(set) var position = 0
  private var depth = 0
  private let tracksPath: Bool
  private var path: [PathStep] = []
  private var members = MoveStack<Value.Object.Member>()
  private var elements = MoveStack<Value>()
  private(set) var sawDuplicate = false
  private(set) var duplicates: [String] = []
  /// How many more repeats get their path spelled out. The same path may come a million times, and be long.
  private var repeatsLeft: Int = 10 * Value.Limits.strictErrors
  /// How deep the objects lie whose `metadata.managedFields` are left out; zero for none.
  private let managedDepth: Int
  /// Whether the member of such an object that was begun last is its metadata.
  private var isInMetadata = false
  private let cache: SubtreeCache.Slots?
  /// Hashes for `cache`: of the path to the open array or object, and of the last `generateName`.
  private var pathHash: UInt64 = 0
  private var templateHash: UInt64 = 0

  private enum PathStep {
    case key(String)
    case index(Int)
  }

  init(
    _ bytes: UnsafeRawBufferPointer, tracksPath: Bool = false, managedDepth: Int = 0, cache: SubtreeCache.Slots? = nil
  ) {
    self.cache = cache
    self.bytes = bytes
    self.tracksPath = tracksPath
    self.managedDepth = managedDepth
  }

  /// - Parameter isPrefix: anything may follow the value.
  mutating func parse(isPrefix: Bool = false) throws(JSONError) -> Value {
    defer {
      members.destroy()
      elements.destroy()
    }
    skipSpace()
    let value = try parseValue()
    if isPrefix { return value }
    skipSpace()
    if position < bytes.count { throw unexpected("after top-level value") }
    return value
  }

  // MARK: Values

  private mutating func parseValue() throws(JSONError) -> Value {
    guard position < bytes.count else { throw truncated() }
    switch bytes[position] {
    case UInt8(ascii: "{"): return .object(try parseObject())
    case UInt8(ascii: "["): return .array(try parseArray())
    case UInt8(ascii: "\""): return .string(try parseString())
    case UInt8(ascii: "t"):
      try expect("true")
      return .bool(true)
    case UInt8(ascii: "f"):
      try expect("false")
      return .bool(false)
    case UInt8(ascii: "n"):
      try expect("null")
      return .null
    case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return try parseNumber()
    default: throw unexpected("looking for beginning of value")
    }
  }

  /// Parses a member or an element, or takes it from the cache.
  ///
  /// - Parameter step: a hash of its key or index.
  private mutating func parseChild(_ step: @autoclosure () -> UInt64) throws(JSONError) -> Value {
    // An object's metadata is never the same twice.
    guard let cache, depth >= managedDepth, !(depth == managedDepth && isInMetadata),
      peek() == UInt8(ascii: "{") || peek() == UInt8(ascii: "[")
    else { return try parseValue() }
    let (start, parent) = (position, pathHash)
    let own = SubtreeCache.Slots.hash(step(), after: parent)
    let slot = SubtreeCache.Slots.hash(templateHash, after: own)
    if let known = cache.find(slot, at: text(start..<bytes.count)) {
      position += known.length
      return known.value
    }
    pathHash = own
    let value = try parseValue()
    pathHash = parent
    cache.remember(value, as: text(start..<position), slot)
    return value
  }

  private func text(_ range: Range<Int>) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: bytes[range]) }

  private mutating func enter() throws(JSONError) {
    depth += 1
    if depth > Value.Limits.nestingDepth {
      throw JSONError(message: "exceeded max depth", offset: position)
    }
  }

  private mutating func parseObject() throws(JSONError) -> Value.Object {
    try enter()
    defer { depth -= 1 }
    position += 1
    skipSpace()
    if peek() == UInt8(ascii: "}") {
      position += 1
      return Value.Object()
    }
    let base = members.count
    // Where each key is, once there are many.
    var index: [ExactString: Int] = [:]
    while true {
      skipSpace()
      guard position < bytes.count else { throw truncated() }
      guard bytes[position] == UInt8(ascii: "\"") else {
        throw unexpected("looking for beginning of object key string")
      }
      let keyStart = position
      let key = try parseString()
      let keyText = text(keyStart..<position)
      skipSpace()
      guard position < bytes.count else { throw truncated() }
      guard bytes[position] == UInt8(ascii: ":") else { throw unexpected("after object key") }
      position += 1
      skipSpace()
      if depth == managedDepth { isInMetadata = key == "metadata" }
      if isInMetadata, depth == managedDepth + 1, key == "managedFields" {
        try skipValue()
      } else {
        if tracksPath { path.append(.key(key)) }
        let known = find(key, from: base, &index)
        if known != nil { noteDuplicate() }
        let valueStart = position
        let value = try parseChild(SubtreeCache.Slots.hash(keyText))
        if cache != nil, key.utf8.count == 12, key == "generateName" {
          templateHash = SubtreeCache.Slots.hash(text(valueStart..<position))
        }
        if tracksPath { path.removeLast() }
        if let known {
          members.all[known].value = value
        } else {
          members.push(Value.Object.Member(key: key, value: value))
        }
      }
      skipSpace()
      guard position < bytes.count else { throw truncated() }
      switch bytes[position] {
      case UInt8(ascii: ","): position += 1
      case UInt8(ascii: "}"):
        position += 1
        return Value.Object(unique: members.pop(from: base))
      default: throw unexpected("after object key:value pair")
      }
    }
  }

  /// Passes over a value. Of a list only its end is looked for.
  private mutating func skipValue() throws(JSONError) {
    guard peek() == UInt8(ascii: "[") else {
      _ = try parseValue()
      return
    }
    var open = 0
    var next = position
    while next < bytes.count {
      let byte = bytes[next]
      next += 1
      if byte == UInt8(ascii: "\"") {
        next = bytes.endOfString(from: next) + 1
      } else if byte == UInt8(ascii: "[") {
        open += 1
      } else if byte == UInt8(ascii: "]") {
        open -= 1
        if open == 0 {
          position = next
          return
        }
      }
    }
    throw truncated()
  }

  /// Where on the stack the open object's member `key` is.
  private func find(_ key: String, from base: Int, _ index: inout [ExactString: Int]) -> Int? {
    guard members.count - base > Value.Limits.linearSearch else {
      return UnsafeBufferPointer(rebasing: members.all[base...]).position(of: key).map { base + $0 }
    }
    // Keys were added since the last look.
    for place in (base + index.count)..<members.count { index[ExactString(members.all[place].key)] = place }
    return index[ExactString(key)]
  }

  private mutating func parseArray() throws(JSONError) -> [Value] {
    try enter()
    defer { depth -= 1 }
    position += 1
    skipSpace()
    if peek() == UInt8(ascii: "]") {
      position += 1
      return []
    }
    let base = elements.count
    while true {
      skipSpace()
      if tracksPath { path.append(.index(elements.count - base)) }
      let index = elements.count - base
      let element = try parseChild(UInt64(index))
      elements.push(element)
      if tracksPath { path.removeLast() }
      skipSpace()
      guard position < bytes.count else { throw truncated() }
      switch bytes[position] {
      case UInt8(ascii: ","): position += 1
      case UInt8(ascii: "]"):
        position += 1
        return elements.pop(from: base)
      default: throw unexpected("after array element")
      }
    }
  }

  // MARK: Numbers

  private mutating func parseNumber() throws(JSONError) -> Value {
    let start = position
    var isInteger = true
    var magnitude: UInt64 = 0
    var fits = true
    let isNegative = bytes[position] == UInt8(ascii: "-")
    if isNegative { position += 1 }
    guard let first = peek() else { throw truncated() }
    if first == UInt8(ascii: "0") {
      position += 1
    } else {
      guard isDigit(first) else { throw unexpected("in numeric literal") }
      while let byte = peek(), isDigit(byte) {
        let (product, overflow) = magnitude.multipliedReportingOverflow(by: 10)
        let (sum, carry) = product.addingReportingOverflow(UInt64(byte & 0x0f))
        if overflow || carry { fits = false }
        magnitude = sum
        position += 1
      }
    }
    if peek() == UInt8(ascii: ".") {
      isInteger = false
      position += 1
      try parseDigits("after decimal point in numeric literal")
    }
    if let byte = peek(), byte | 0x20 == UInt8(ascii: "e") {
      isInteger = false
      position += 1
      if let sign = peek(), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") { position += 1 }
      try parseDigits("in exponent of numeric literal")
    }
    if isInteger && fits {
      if !isNegative, let value = Int64(exactly: magnitude) { return .integer(value) }
      if isNegative, magnitude <= UInt64(Int64.max) + 1 {
        return .integer(Int64(truncatingIfNeeded: 0 &- magnitude))
      }
    }
    let text = String(decoding: bytes[start..<position], as: UTF8.self)
    guard let value = Double(text), value.isFinite else {
      throw JSONError(message: "number \(text) out of range", offset: start)
    }
    return .double(value)
  }

  private mutating func parseDigits(_ context: String) throws(JSONError) {
    guard let first = peek() else { throw truncated() }
    guard isDigit(first) else { throw unexpected(context) }
    while let byte = peek(), isDigit(byte) { position += 1 }
  }

  private func isDigit(_ byte: UInt8) -> Bool {
    byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
  }

  // MARK: Strings

  private mutating func parseString() throws(JSONError) -> String {
    let start = position + 1
    var end = bytes.endOfPlainText(from: start)
    var isASCII = true
    while end < bytes.count {
      let byte = bytes[end]
      if byte == UInt8(ascii: "\"") {
        position = end + 1
        let text = UnsafeRawBufferPointer(rebasing: bytes[start..<end])
        // Plain text needs no check, and decoding is several times faster than validating.
        return isASCII ? plainString(start..<end) : try validated(text, at: start)
      }
      if byte == UInt8(ascii: "\\") { return try parseEscaped(start, end) }
      if byte < 0x20 {
        position = end
        throw unexpected("in string literal")
      }
      if byte >= 0x80 { isASCII = false }
      end += 1
    }
    throw truncated()
  }

  private func plainString(_ range: Range<Int>) -> String {
    // Up to 15 bytes a string has no storage to share.
    guard let cache, range.count > 15 else { return String(decoding: text(range), as: UTF8.self) }
    let quoted = text((range.lowerBound - 1)..<(range.upperBound + 1))
    let slot = SubtreeCache.Slots.hash(quoted)
    if case .string(let known)? = cache.find(slot, at: quoted)?.value { return known }
    let string = String(decoding: text(range), as: UTF8.self)
    cache.remember(.string(string), as: quoted, slot)
    return string
  }

  private func validated(
    _ text: UnsafeRawBufferPointer, at offset: Int
  ) throws(JSONError) -> String {
    guard let string = String(validating: text, as: UTF8.self) else {
      throw JSONError(message: "invalid UTF-8 in string literal", offset: offset)
    }
    return string
  }

  /// The slow way, from the first backslash on.
  private mutating func parseEscaped(_ start: Int, _ firstEscape: Int) throws(JSONError) -> String {
    var text = Array(bytes[start..<firstEscape])
    position = firstEscape
    while true {
      guard position < bytes.count else { throw truncated() }
      let byte = bytes[position]
      switch byte {
      case UInt8(ascii: "\""):
        position += 1
        guard let string = String(validating: text, as: UTF8.self) else {
          throw JSONError(message: "invalid UTF-8 in string literal", offset: start)
        }
        return string
      case UInt8(ascii: "\\"):
        position += 1
        try parseEscape(into: &text)
      case 0..<0x20: throw unexpected("in string literal")
      default:
        text.append(byte)
        position += 1
      }
    }
  }

  private mutating func parseEscape(into text: inout [UInt8]) throws(JSONError) {
    guard let byte = peek() else { throw truncated() }
    switch byte {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(byte)
    case UInt8(ascii: "b"): text.append(0x08)
    case UInt8(ascii: "f"): text.append(0x0c)
    case UInt8(ascii: "n"): text.append(0x0a)
    case UInt8(ascii: "r"): text.append(0x0d)
    case UInt8(ascii: "t"): text.append(0x09)
    case UInt8(ascii: "u"):
      position += 1
      let unit = try parseHex()
      var scalar = Unicode.Scalar(UInt32(unit))
      if UTF16.isLeadSurrogate(unit) {
        // A pair makes one scalar; a surrogate alone makes U+FFFD, as in Go.
        let after = position
        if peek() == UInt8(ascii: "\\"), position + 1 < bytes.count,
          bytes[position + 1] == UInt8(ascii: "u")
        {
          position += 2
          let low = try parseHex()
          if UTF16.isTrailSurrogate(low) {
            scalar = Unicode.Scalar(
              0x1_0000 + (UInt32(unit) & 0x3ff) << 10 + UInt32(low) & 0x3ff)
          } else {
            position = after
          }
        }
      }
      text.append(contentsOf: UTF8.encode(scalar ?? "\u{FFFD}")!)
      return
    default: throw unexpected("in string escape code")
    }
    position += 1
  }

  private mutating func parseHex() throws(JSONError) -> UInt16 {
    var value: UInt16 = 0
    for _ in 0..<4 {
      guard let byte = peek() else { throw truncated() }
      let digit: UInt16
      switch byte {
      case UInt8(ascii: "0")...UInt8(ascii: "9"): digit = UInt16(byte) - 0x30
      case UInt8(ascii: "a")...UInt8(ascii: "f"): digit = UInt16(byte) - 0x57
      case UInt8(ascii: "A")...UInt8(ascii: "F"): digit = UInt16(byte) - 0x37
      default: throw unexpected("in \\u hexadecimal character escape")
      }
      value = value << 4 | digit
      position += 1
    }
    return value
  }

  // MARK: Bytes

  private func peek() -> UInt8? {
    position < bytes.count ? bytes[position] : nil
  }

  private mutating func skipSpace() {
    while position < bytes.count {
      switch bytes[position] {
      case 0x20, 0x09, 0x0a, 0x0d: position += 1
      default: return
      }
    }
  }

  private mutating func expect(_ literal: StaticString) throws(JSONError) {
    for index in 0..<literal.utf8CodeUnitCount {
      guard position < bytes.count else { throw truncated() }
      guard bytes[position] == literal.utf8Start[index] else {
        let expected = Character(Unicode.Scalar(literal.utf8Start[index]))
        throw unexpected("in literal \(literal) (expecting '\(expected)')")
      }
      position += 1
    }
  }

  private func truncated() -> JSONError {
    JSONError(message: "unexpected end of JSON input", offset: bytes.count)
  }

  private func unexpected(_ context: String) -> JSONError {
    let byte = bytes[position]
    let shown: String
    switch byte {
    case UInt8(ascii: "'"): shown = #"'\''"#
    case UInt8(ascii: "\""): shown = #"'"'"#
    case 0x0a: shown = #"'\n'"#
    case 0x0d: shown = #"'\r'"#
    case 0x09: shown = #"'\t'"#
    case 0x20..<0x7f: shown = "'\(Character(Unicode.Scalar(byte)))'"
    default:
      let hex = String(byte, radix: 16)
      shown = "'\\x\(hex.count < 2 ? "0" : "")\(hex)'"
    }
    return JSONError(message: "invalid character \(shown) \(context)", offset: position)
  }

  private mutating func noteDuplicate() {
    sawDuplicate = true
    guard tracksPath, duplicates.count < Value.Limits.strictErrors, repeatsLeft > 0 else { return }
    repeatsLeft -= 1
    var text = ""
    for step in path {
      switch step {
      case .key(let key): text += (text.isEmpty ? "" : ".") + key.abbreviatedPath
      case .index(let index): text += "[\(index)]"
      }
    }
    text = text.abbreviatedPath
    if !duplicates.contains(text) { duplicates.append(text) }
  }
}
