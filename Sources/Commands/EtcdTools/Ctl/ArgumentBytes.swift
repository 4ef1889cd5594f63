#if canImport(Glibc)
  // Glibc declares `stdin` as a mutable global variable.
  @preconcurrency import Glibc
#endif

/// Carries keys and values of arbitrary bytes through the argument parser, which only handles strings.
///
/// A byte that isn't valid UTF-8 is mapped to one of Unicode's last 128 code points, which have no meaning and don't
/// occur in normal text. If one does occur, each of its bytes is mapped in the same way, so every argument round-trips.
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
        // Bytes below 128 are valid UTF-8, so this byte is at least 128.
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

  /// Whether the string holds a stand-in for a byte that isn't valid text.
  public var hasStandIns: Bool { unicodeScalars.contains { $0.value >= Self.firstStandIn } }
}

/// Reads standard input line by line. Lines may hold arbitrary bytes.
enum CtlInput {
  /// The next line without its line ending; nil at the end of the input.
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
