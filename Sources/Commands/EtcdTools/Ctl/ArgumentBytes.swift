#if canImport(Glibc)
  // `stdin` is a variable there.
  @preconcurrency import Glibc
#endif

/// Keys and values of any bytes on their way through the argument parser, which knows text alone.
///
/// A byte that is no UTF-8 becomes one of Unicode's last 128 characters, which mean nothing and stand in no text. Where
/// they do all the same, each of their own bytes becomes one, too: so every argument comes out as it went in.
extension String {
  private static let firstStandIn: UInt32 = 0x10_FF80

  public init(argumentBytes bytes: [UInt8]) {
    var scalars = UnicodeScalarView()
    var rest = bytes[...]
    while !rest.isEmpty {
      var decoder = UTF8()
      var iterator = rest.makeIterator()
      if case .scalarValue(let scalar) = decoder.decode(&iterator), scalar.value < Self.firstStandIn {
        scalars.append(scalar)
        rest = rest.dropFirst(UTF8.width(scalar))
      } else {
        // All below 128 are characters themselves, so this is one of the others.
        scalars.append(Unicode.Scalar(Self.firstStandIn + UInt32(rest.removeFirst() & 0x7F))!)
      }
    }
    self.init(scalars)
  }

  /// The argument as it was given.
  var argumentBytes: [UInt8] {
    guard hasStandIns else { return Array(utf8) }
    return unicodeScalars.flatMap { scalar in
      scalar.value < Self.firstStandIn
        ? Array(UTF8.encode(scalar)!) : [UInt8(truncatingIfNeeded: scalar.value) | 0x80]
    }
  }

  /// Whether something in it is no text.
  public var hasStandIns: Bool { unicodeScalars.contains { $0.value >= Self.firstStandIn } }
}

/// Standard input, by lines, whose bytes are any.
enum CtlInput {
  /// The next line without its end; nil behind the last.
  static func line() -> String? {
    var buffer: UnsafeMutablePointer<CChar>?
    var capacity = 0
    defer { free(buffer) }
    let count = getline(&buffer, &capacity, stdin)
    guard count > 0, let buffer else { return nil }
    var bytes = UnsafeRawBufferPointer(start: buffer, count: count)[...]
    if bytes.last == UInt8(ascii: "\n") { bytes = bytes.dropLast() }
    if bytes.last == UInt8(ascii: "\r") { bytes = bytes.dropLast() }
    return String(argumentBytes: Array(bytes))
  }
}
