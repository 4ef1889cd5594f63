import Compression

/// What SPDY/3.1's frames say, as far as Kubernetes' streams use it.
///
/// Source: "SPDY Protocol - Draft 3.1". Control frames: `1 | version 3 (15 bits) | type (16) | flags (8) |
/// length (24)`; data frames: `0 | stream (31 bits) | flags (8) | length (24)`. Header blocks are one zlib
/// stream for each direction, primed with a dictionary that the standard prints. Flow control windows are
/// left out, as in the library that Kubernetes' clients use: its peers neither count nor announce them.
public enum SPDYEvent: Equatable, Sendable {
  case opened(stream: UInt32, headers: [SPDYHeader], isLast: Bool)
  /// The other side has taken a stream that this one opened. Kubernetes drops data that comes before.
  case accepted(stream: UInt32)
  case data(stream: UInt32, [UInt8], isLast: Bool)
  case reset(stream: UInt32)
  case ping(UInt32)
  case goAway
}

public struct SPDYHeader: Equatable, Sendable {
  public var name: String
  public var value: String

  public init(name: String, value: String) {
    self.name = name
    self.value = value
  }
}

struct SPDYError: Error, Equatable, CustomStringConvertible {
  var description: String
}

/// Reads frames from bytes that come in any pieces.
struct SPDYReader: ~Copyable {
  enum Limits {
    /// The payload of one frame.
    static let frameBytes = 1 << 20
    /// A header block, inflated.
    static let headerBytes = 64 << 10
  }
  private enum FrameType {
    static let openStream: UInt16 = 1
    static let reply: UInt16 = 2
    static let reset: UInt16 = 3
    static let settings: UInt16 = 4
    static let ping: UInt16 = 6
    static let goAway: UInt16 = 7
    static let headers: UInt16 = 8
    static let window: UInt16 = 9
  }

  private var input: [UInt8] = []
  /// How much of `input` has been taken.
  private var offset = 0
  private var inflater = HeaderInflater()

  mutating func add(_ bytes: [UInt8]) {
    input.removeSubrange(..<offset)
    offset = 0
    input += bytes
  }

  /// The next event; nil until more bytes come.
  mutating func next() throws(SPDYError) -> SPDYEvent? {
    while input.count - offset >= 8 {
      let first = word(offset)
      let flags = input[offset + 4]
      let length = Int(word(offset + 4) & 0xFF_FFFF)
      guard length <= Limits.frameBytes else {
        throw SPDYError(description: "a frame of \(length) bytes is too large")
      }
      guard input.count - offset >= 8 + length else { return nil }
      let begin = offset + 8
      offset = begin + length
      let payload = input[begin..<offset]
      if first & 0x8000_0000 == 0 {
        return .data(stream: first, Array(payload), isLast: flags & 1 != 0)
      }
      guard first >> 16 & 0x7FFF == 3 else {
        throw SPDYError(description: "a frame has the unsupported SPDY version \(first >> 16 & 0x7FFF)")
      }
      if let event = try control(UInt16(truncatingIfNeeded: first), flags, payload) { return event }
    }
    return nil
  }

  private mutating func control(
    _ type: UInt16, _ flags: UInt8, _ payload: ArraySlice<UInt8>
  ) throws(SPDYError) -> SPDYEvent? {
    func need(_ count: Int) throws(SPDYError) {
      guard payload.count >= count else {
        throw SPDYError(description: "a frame of type \(type) is too short: \(payload.count) bytes")
      }
    }
    let start = payload.startIndex
    switch type {
    case FrameType.openStream:
      try need(10)
      let headers = try inflater.headers(payload[(start + 10)...])
      return .opened(
        stream: word(start) & 0x7FFF_FFFF, headers: headers, isLast: flags & 1 != 0)
    case FrameType.reply, FrameType.headers:
      // Their headers mean nothing to us, but the zlib stream must not lose them.
      try need(4)
      _ = try inflater.headers(payload[(start + 4)...])
      return type == FrameType.reply ? .accepted(stream: word(start) & 0x7FFF_FFFF) : nil
    case FrameType.reset:
      try need(8)
      return .reset(stream: word(start) & 0x7FFF_FFFF)
    case FrameType.ping:
      try need(4)
      return .ping(word(start))
    case FrameType.goAway: return .goAway
    case FrameType.settings, FrameType.window: return nil
    default: throw SPDYError(description: "a frame of the unknown type \(type)")
    }
  }

  private func word(_ index: Int) -> UInt32 {
    UInt32(input[index]) << 24 | UInt32(input[index + 1]) << 16 | UInt32(input[index + 2]) << 8
      | UInt32(input[index + 3])
  }
}

/// Writes frames.
public struct SPDYWriter: ~Copyable {
  private var deflater = HeaderDeflater()

  /// The acceptance of a stream that the other side opened, without headers.
  mutating func reply(to stream: UInt32) -> [UInt8] {
    let block = deflater.block([])
    return Self.control(2, Self.word(stream) + block)
  }

  /// A new stream, as clients open them.
  mutating func open(_ stream: UInt32, _ headers: [SPDYHeader], isLast: Bool = false) -> [UInt8] {
    let block = deflater.block(headers)
    return Self.control(
      1, Self.word(stream) + [0, 0, 0, 0, 0, 0] + block, flags: isLast ? 1 : 0)
  }

  public static func data(_ stream: UInt32, _ bytes: [UInt8], isLast: Bool = false) -> [UInt8] {
    word(stream & 0x7FFF_FFFF) + word(UInt32(bytes.count) | (isLast ? 1 << 24 : 0)) + bytes
  }

  public static func reset(_ stream: UInt32) -> [UInt8] { control(3, word(stream) + word(5)) }
  static func ping(_ id: UInt32) -> [UInt8] { control(6, word(id)) }
  static func goAway() -> [UInt8] { control(7, word(0) + word(0)) }

  private static func control(_ type: UInt16, _ payload: [UInt8], flags: UInt8 = 0) -> [UInt8] {
    word(0x8003_0000 | UInt32(type)) + word(UInt32(payload.count) | UInt32(flags) << 24) + payload
  }

  private static func word(_ value: UInt32) -> [UInt8] {
    (0..<4).map { UInt8(truncatingIfNeeded: value >> (24 - 8 * $0)) }
  }
}

// MARK: Header blocks

/// `count, (length, name, length, value)…`, all numbers of 32 bits.
private struct HeaderInflater: ~Copyable {
  /// Nil after a block that couldn't be read: each block depends on those before it.
  private var inflater = Inflater(.zlib(dictionary: SPDYDictionary.bytes))

  mutating func headers(_ block: ArraySlice<UInt8>) throws(SPDYError) -> [SPDYHeader] {
    let bytes = try inflate(block)
    var rest = bytes[...]
    func number() throws(SPDYError) -> Int {
      guard rest.count >= 4 else { throw SPDYError(description: "a header block that is cut off") }
      let value = rest.prefix(4).reduce(0) { $0 << 8 | Int($1) }
      rest = rest.dropFirst(4)
      return value
    }
    func text() throws(SPDYError) -> String {
      let count = try number()
      guard rest.count >= count else {
        throw SPDYError(description: "a header block that is cut off")
      }
      defer { rest = rest.dropFirst(count) }
      return String(decoding: rest.prefix(count), as: UTF8.self)
    }
    var headers: [SPDYHeader] = []
    for _ in 0..<(try number()) {
      let name = try text()
      headers.append(SPDYHeader(name: name, value: try text()))
    }
    return headers
  }

  private mutating func inflate(_ block: ArraySlice<UInt8>) throws(SPDYError) -> [UInt8] {
    guard let inflater else { throw SPDYError(description: "zlib could not be started") }
    var input = block
    guard let (bytes, isEnd) = inflater.inflate(&input, limit: SPDYReader.Limits.headerBytes), !isEnd, input.isEmpty
    else {
      self.inflater = nil
      throw SPDYError(description: "a header block that can't be inflated")
    }
    return bytes
  }
}

private struct HeaderDeflater: ~Copyable {
  private let deflater = Deflater(.zlib(dictionary: SPDYDictionary.bytes), level: .standard)

  mutating func block(_ headers: [SPDYHeader]) -> [UInt8] {
    func word(_ value: Int) -> [UInt8] {
      (0..<4).map { UInt8(truncatingIfNeeded: value >> (24 - 8 * $0)) }
    }
    var input = word(headers.count)
    for header in headers {
      for text in [header.name, header.value] { input += word(text.utf8.count) + Array(text.utf8) }
    }
    var output: [UInt8] = []
    _ = deflater?.deflate(input[...], flush: .sync, into: &output)
    return output
  }
}
