/// A string that is compared and hashed by its bytes, as in Go.
///
/// `String` compares by Unicode's canonical equivalence, so "Kim" with a Kelvin sign equals "Kim" with a K. To etcd and
/// Kubernetes those are two names. Use this type as the key for any name that isn't validated to be ASCII.
public struct ExactString: Hashable, Sendable, ExpressibleByStringLiteral {
  public let string: String

  public init(_ string: String) { self.string = string }
  public init(stringLiteral string: String) { self.string = string }

  // The synthesized hash would normalize, which lets a client put all spellings of one name into one bucket.
  public func hash(into hasher: inout Hasher) {
    var string: String = string
    string.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
  }

  public static func == (a: Self, b: Self) -> Bool { a.string.hasSameBytes(as: b.string) }
}

extension String {
  /// Equality without Unicode's canonical equivalence; see ``ExactString``.
  @inlinable public func hasSameBytes(as other: String) -> Bool {
    guard utf8.count == other.utf8.count, self == other else { return false }
    // An ASCII string has no other spelling of the same length.
    return utf8Span.isKnownASCII || hasSameCodeUnits(as: other)
  }

  @usableFromInline @inline(never) func hasSameCodeUnits(as other: String) -> Bool { utf8.elementsEqual(other.utf8) }
}
