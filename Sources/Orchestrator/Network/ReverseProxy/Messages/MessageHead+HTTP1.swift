// Parses HTTP/1 heads in place. Syntax that two parsers could interpret differently is refused: a space before the
// colon, a folded line, a bare CR, and in requests a bare LF. Source: RFC 9112.

extension MessageHead {
  /// - Returns: the head's size; nil if its end has not arrived.
  func parseRequest(_ bytes: Bytes, limit: Int = ProxyLimits.headBytes) throws(Refusal) -> Int? {
    reset()
    var cursor = LineCursor(bytes, allowsBareLineFeed: false, limit: limit)
    method = cursor.take { $0.isToken }
    guard try cursor.skip(.space) else { return nil }
    target = cursor.take { $0.isVisible }
    guard try cursor.skip(.space) else { return nil }
    let version = cursor.take { $0.isVisible }
    guard try cursor.skipLineEnd() else { return nil }
    guard !method.isEmpty, !target.isEmpty else { throw .badRequest }
    try setVersion(version)
    guard try parseFields(&cursor) else { return nil }
    guard authority != nil || isHTTP10 else { throw .badRequest }
    if target[0] != .slash { takeAuthorityFromTarget() }
    return cursor.offset
  }

  /// - Returns: the head's size; nil if its end has not arrived.
  func parseResponse(_ bytes: Bytes) throws(Refusal) -> Int? {
    reset()
    var cursor = LineCursor(bytes, allowsBareLineFeed: true)
    let version = cursor.take { $0.isVisible }
    guard try cursor.skip(.space) else { return nil }
    let code = cursor.take { $0.isDigit }
    reason = cursor.take { $0.isFieldText }.trimmed
    guard try cursor.skipLineEnd() else { return nil }
    try setVersion(version)
    guard code.count == 3, code[0] != 0x30 else { throw .badRequest }
    status = code.reduce(0) { $0 * 10 + Int($1 - 0x30) }
    return try parseFields(&cursor) ? cursor.offset : nil
  }

  /// - Returns: the size of what follows the last chunk; nil if its end has not arrived.
  func parseTrailers(_ bytes: Bytes) throws(Refusal) -> Int? {
    reset()
    var cursor = LineCursor(bytes, allowsBareLineFeed: false)
    return try parseFields(&cursor) ? cursor.offset : nil
  }

  private func setVersion(_ version: Bytes) throws(Refusal) {
    if version.equals("HTTP/1.1") { return }
    guard version.equals("HTTP/1.0") else {
      throw version.count == 8 && version.part(0, 5).equals("HTTP/") ? .unknownVersion : .badRequest
    }
    isHTTP10 = true
  }

  private func parseFields(_ cursor: inout LineCursor) throws(Refusal) -> Bool {
    while true {
      let name = cursor.take { $0.isToken }
      if name.isEmpty {
        guard try cursor.skipLineEnd() else { return false }
        try finish()
        return true
      }
      guard try cursor.skip(UInt8(ascii: ":")) else { return false }
      let value = cursor.take { $0.isFieldText }
      guard try cursor.skipLineEnd() else { return false }
      try add(name, value.trimmed)
    }
  }

  /// The host in `GET http://host/path` counts, whatever `Host` says.
  private func takeAuthorityFromTarget() {
    guard let start = target.begins("http://") ? 7 : target.begins("https://") ? 8 : nil else { return }
    let end = target[start...].firstIndex(of: .slash) ?? target.count
    authority = target.part(start, end)
    target = end == target.count ? Bytes(text: "/") : target.part(end, target.count)
  }
}

/// A position in a head or in a chunk's line.
struct LineCursor {
  private let bytes: Bytes
  private let allowsBareLineFeed: Bool
  private let limit: Int
  private(set) var offset = 0

  /// - Parameter limit: a head or line that doesn't end within this many bytes is refused.
  @inline(__always)
  init(_ bytes: Bytes, allowsBareLineFeed: Bool, limit: Int = ProxyLimits.headBytes) {
    self.bytes = bytes.part(0, min(bytes.count, limit))
    self.allowsBareLineFeed = allowsBareLineFeed
    self.limit = limit
  }

  @inline(__always)
  mutating func take(while belongs: (UInt8) -> Bool) -> Bytes {
    let start = offset
    var end = start
    while end < bytes.count, belongs(bytes[end]) { end &+= 1 }
    offset = end
    return bytes.part(start, end)
  }

  /// False if the byte has not arrived; throws if another one stands there.
  @inline(__always)
  mutating func skip(_ byte: UInt8) throws(Refusal) -> Bool {
    guard offset < bytes.count else {
      if offset == limit { throw .headTooLarge }
      return false
    }
    guard bytes[offset] == byte else { throw .badRequest }
    offset &+= 1
    return true
  }

  @inline(__always)
  mutating func skipLineEnd() throws(Refusal) -> Bool {
    let isBare = allowsBareLineFeed && offset < bytes.count && bytes[offset] == .lineFeed
    if !isBare, try !skip(.carriageReturn) { return false }
    return try skip(.lineFeed)
  }
}
