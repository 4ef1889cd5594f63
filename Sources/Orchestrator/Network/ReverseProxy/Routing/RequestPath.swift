/// Brings a request's path into the form that rules are compared with. Pure.
///
/// A backend may resolve `/public/../admin` or `/%61dmin`, so the proxy must do so first: otherwise a request could
/// pass by one rule and mean another's path. For matching, escapes are decoded (except `%2F`), slashes merged, and dot
/// segments resolved. The backend gets the client's own spelling, but without the dot segments.
enum RequestPath {
  struct Normalized: Equatable {
    /// The path that routes are matched against.
    var path: [UInt8]
    /// The target that is forwarded to the backend, including the query.
    var target: [UInt8]
  }

  /// The target's path if it is in normal form already, as nearly all are.
  @inline(__always)
  static func plain(in target: Bytes) -> Bytes? {
    guard target.first == .slash else { return nil }
    for index in 1..<target.count {
      switch target[index] {
      case UInt8(ascii: "?"): return target.part(0, index)
      case UInt8(ascii: "%"), UInt8(ascii: "\\"), UInt8(ascii: "#"): return nil
      case .slash, UInt8(ascii: "."): if target[index - 1] == .slash { return nil }
      default: break
      }
    }
    return target
  }

  static func normalize(_ target: Bytes) throws(Refusal) -> Normalized {
    let end = target.firstIndex(of: UInt8(ascii: "?")) ?? target.count
    guard target.first == .slash, !target[..<end].contains(UInt8(ascii: "#")) else { throw .badRequest }
    let dot = UInt8(ascii: ".")
    var kept: [(sent: Slice<Bytes>, decoded: [UInt8])] = []
    for sent in target[1..<end].split(separator: .slash, omittingEmptySubsequences: false) {
      let decoded = try decode(sent)
      guard decoded == [dot] || decoded == [dot, dot] else {
        kept.append((sent, decoded))
        continue
      }
      if decoded.count == 2 { kept.removeLast(kept.count - (kept.lastIndex { !$0.sent.isEmpty } ?? 0)) }
      if sent.endIndex == end { kept.append((target[end..<end], [])) }
    }
    var result = Normalized(path: [], target: [])
    for (sent, decoded) in kept {
      result.target.append(.slash)
      result.target += sent
      if result.path.last != .slash { result.path.append(.slash) }
      result.path += decoded
    }
    result.target += target[end...]
    return result
  }

  /// The path as a server that decodes `%2F` reads it; nil if the target has none.
  static func withDecodedSlashes(_ target: Bytes) throws(Refusal) -> [UInt8]? {
    var (decoded, index): ([UInt8], Int) = ([], 0)
    while index < target.count, target[index] != UInt8(ascii: "?") {
      let isSlash = target.part(index, target.count).begins("%2f")
      decoded.append(isSlash ? .slash : target[index])
      index += isSlash ? 3 : 1
    }
    if decoded.count == index { return nil }
    guard let path = decoded.withUnsafeBytes({ try? normalize($0).path }) else { throw .badRequest }
    return path
  }

  /// A rule's path in the same form; nil if no request can have it.
  static func comparable(_ path: String) -> [UInt8]? {
    if path.utf8.contains(UInt8(ascii: "?")) { return nil }
    return Array((path.isEmpty ? "/" : path).utf8).withUnsafeBytes { try? normalize($0).path }
  }

  private static func decode(_ segment: Slice<Bytes>) throws(Refusal) -> [UInt8] {
    var bytes: [UInt8] = []
    var rest = segment
    while let byte = rest.popFirst() {
      guard byte == UInt8(ascii: "%") else {
        bytes.append(byte)
        continue
      }
      guard let high = rest.popFirst()?.hexValue, let low = rest.popFirst()?.hexValue, high | low != 0 else {
        throw .badRequest
      }
      bytes.append(high << 4 | low)
    }
    // Only some servers treat `..%2F`, `..\` or `..;` as the parent directory, so no interpretation is safe.
    let parts = bytes.split(omittingEmptySubsequences: false) {
      $0 == .slash || $0 == UInt8(ascii: "\\") || $0 == UInt8(ascii: ";")
    }
    guard parts.count == 1 || !parts.contains(where: { $0.elementsEqual("..".utf8) }) else { throw .badRequest }
    return bytes.contains(.slash) ? bytes.flatMap { $0 == .slash ? Array("%2F".utf8) : [$0] } : bytes
  }
}
