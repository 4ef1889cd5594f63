import HTTP2
import NIOCore

/// Finds the bytes and the end of an HTTP/1 body. Source: RFC 9112, sections 6 and 7.
struct BodyReader {
  private enum State {
    case done
    /// Within a body of known length.
    case counted
    case untilClose
    case chunkLine, chunk, chunkEnd, trailers
  }

  private var state = State.done
  /// Bytes that are left of a counted body, or of a chunk.
  private var remaining: Int64 = 0
  /// Set when a chunked body is done.
  private(set) var trailers: [HeaderField] = []

  /// No body.
  init() {}

  /// The body that a head announces; none if it announces none.
  init(after head: MessageHead) {
    remaining = head.contentLength
    state = head.isChunked ? .chunkLine : remaining > 0 ? .counted : .done
  }

  /// A body that lasts until the connection closes.
  static var untilClose: BodyReader {
    var reader = BodyReader()
    reader.state = .untilClose
    return reader
  }

  var isDone: Bool { state == .done }
  var endsWithConnection: Bool { state == .untilClose }
  /// What is left of a body of known length; 0 for others.
  var knownRest: Int { state == .counted ? Int(remaining) : 0 }

  /// Accounts for bytes of `knownRest` that were forwarded without passing through this reader.
  mutating func skip(_ count: Int) {
    remaining -= Int64(count)
    if remaining == 0 { state = .done }
  }

  /// The next piece from `offset` on; nil if the body is done or more must arrive.
  mutating func next(in bytes: Bytes, at offset: inout Int) throws(Refusal) -> Bytes? {
    while offset < bytes.count {
      let rest = bytes.part(offset, bytes.count)
      switch state {
      case .done: return nil
      case .untilClose:
        offset = bytes.count
        return rest
      case .counted, .chunk:
        let size = Int(min(remaining, Int64(rest.count)))
        remaining -= Int64(size)
        offset += size
        if remaining == 0 { state = state == .counted ? .done : .chunkEnd }
        return rest.part(0, size)
      case .chunkLine, .chunkEnd, .trailers:
        guard let size = try readFraming(rest) else { return nil }
        offset += size
      }
    }
    return nil
  }

  /// Reads the framing between chunks, and returns its size in bytes.
  private mutating func readFraming(_ bytes: Bytes) throws(Refusal) -> Int? {
    var cursor = LineCursor(bytes, allowsBareLineFeed: false, limit: ProxyLimits.chunkLineBytes)
    switch state {
    case .chunkLine:
      let digits = cursor.take { $0.hexValue != nil }
      let extensions = cursor.take { $0.isFieldText }.trimmed
      guard try cursor.skipLineEnd() else { return nil }
      let significant = digits.drop { $0 == 0x30 }
      guard !digits.isEmpty, significant.count <= 15, extensions.isEmpty || extensions[0] == UInt8(ascii: ";") else {
        throw .badRequest
      }
      remaining = significant.reduce(0) { $0 << 4 | Int64($1.hexValue ?? 0) }
      state = remaining == 0 ? .trailers : .chunk
    case .trailers where bytes[0] != .carriageReturn:
      let head = MessageHead()
      guard let size = try head.parseTrailers(bytes) else { return nil }
      trailers = head.trailers
      state = .done
      return size
    default:
      guard try cursor.skipLineEnd() else { return nil }
      state = state == .trailers ? .done : .chunkLine
    }
    return cursor.offset
  }
}

extension ByteBuffer {
  mutating func putChunk(_ bytes: Bytes) {
    // An empty chunk would end the body.
    if bytes.isEmpty { return }
    put(number: Int64(bytes.count), radix: 16)
    put(text: "\r\n")
    put(bytes)
    put(text: "\r\n")
  }

  mutating func putLastChunk(trailers: [HeaderField]) {
    put(text: "0\r\n")
    for field in trailers {
      field.name.withUnsafeBytes { name in field.value.withUnsafeBytes { putField(name, $0) } }
    }
    put(text: "\r\n")
  }
}
