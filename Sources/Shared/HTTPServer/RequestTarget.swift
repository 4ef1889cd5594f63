/// The path and query of a request, percent-decoded once and checked.
///
/// `/api/v1/namespaces/default/pods?limit=500&labelSelector=app%3Dweb` has the segments `api`, `v1`,
/// `namespaces`, `default`, `pods` and the two query items. A segment is decoded *after* splitting, so
/// an encoded slash stays inside its segment, as proxies and clients expect of it.
///
/// What is refused: a target that is not a path, an escape that is not two hexadecimal digits, text that
/// is not UTF-8, and the segments `.` and `..`, which no resource has and which only mislead
/// authorization.
public struct RequestTarget: Sendable, Equatable {
  /// The decoded path, beginning with a slash.
  public let path: String
  /// The path as it came, for who passes it on.
  public let rawPath: String
  /// The decoded segments between slashes; empty ones are left out.
  public let segments: [String]
  /// The decoded query items in order; an item without `=` has an empty value.
  public let query: [QueryItem]
  /// The query as it came, without the question mark.
  public let rawQuery: String

  public struct QueryItem: Sendable, Equatable {
    public let name: String
    public let value: String
  }

  /// - Returns: nil where the target can't be a request's path and query.
  public init?(_ target: String) {
    var target = target
    guard let parsed = target.withUTF8({ RequestTarget(bytes: $0[...]) }) else { return nil }
    self = parsed
  }

  private typealias Bytes = Slice<UnsafeBufferPointer<UInt8>>

  private init?(bytes: Bytes) {
    guard bytes.first == UInt8(ascii: "/") else { return nil }
    let (pathBytes, queryBytes) = Self.cut(bytes, at: "?")
    var segments: [String] = []
    segments.reserveCapacity(8)
    var rest = pathBytes.dropFirst()
    // Whether decoding and joining the segments gives the same bytes again.
    var isPlain = rest.last != UInt8(ascii: "/")
    while !rest.isEmpty {
      let part: Bytes
      (part, rest) = Self.cut(rest, at: "/")
      guard let segment = Self.decode(part, plusIsSpace: false), segment != ".", segment != ".." else { return nil }
      if part.isEmpty || segment.utf8.count != part.count { isPlain = false }
      if !part.isEmpty { segments.append(segment) }
    }
    var query: [QueryItem] = []
    for item in queryBytes.split(separator: UInt8(ascii: "&")) {
      let halves = Self.cut(item, at: "=")
      guard let name = Self.decode(halves.0, plusIsSpace: true), let value = Self.decode(halves.1, plusIsSpace: true)
      else { return nil }
      query.append(QueryItem(name: name, value: value))
    }
    self.segments = segments
    self.query = query
    rawPath = Self.text(pathBytes)
    rawQuery = Self.text(queryBytes)
    path = isPlain ? rawPath : "/" + segments.joined(separator: "/")
  }

  /// What stands before and behind the first separator.
  private static func cut(_ bytes: Bytes, at separator: Unicode.Scalar) -> (Bytes, Bytes) {
    let end = bytes.firstIndex(of: UInt8(ascii: separator)) ?? bytes.endIndex
    return (bytes[..<end], bytes[end...].dropFirst())
  }

  private static func text(_ bytes: Bytes) -> String {
    String(decoding: UnsafeBufferPointer(rebasing: bytes), as: UTF8.self)
  }

  /// The first value of a query item.
  public func value(of name: String) -> String? {
    query.first { $0.name == name }?.value
  }

  /// Every value of a query item, in order.
  public func values(of name: String) -> [String] {
    query.filter { $0.name == name }.map(\.value)
  }

  private static func decode(_ text: Bytes, plusIsSpace: Bool) -> String? {
    if !text.contains(where: { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "+") }) { return Self.text(text) }
    var bytes: [UInt8] = []
    bytes.reserveCapacity(text.count)
    var index = text.startIndex
    while index < text.endIndex {
      let byte = text[index]
      text.formIndex(after: &index)
      switch byte {
      case UInt8(ascii: "%"):
        guard index < text.endIndex, let high = hexadecimalDigit(text[index]) else { return nil }
        text.formIndex(after: &index)
        guard index < text.endIndex, let low = hexadecimalDigit(text[index]) else { return nil }
        text.formIndex(after: &index)
        bytes.append(high << 4 | low)
      case UInt8(ascii: "+") where plusIsSpace:
        bytes.append(UInt8(ascii: " "))
      default:
        bytes.append(byte)
      }
    }
    return String(validating: bytes, as: UTF8.self)
  }

  private static func hexadecimalDigit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
    case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
    case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
    default: nil
    }
  }
}
