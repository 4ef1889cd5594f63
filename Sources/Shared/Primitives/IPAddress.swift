/// An IPv4 or IPv6 address. IPv4 addresses sort first.
public struct IPAddress: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// Below 2³² for IPv4.
  public var number: UInt128 { UInt128(high) << 64 | UInt128(low) }
  /// Two words: an optimized async call that passes a 128-bit integer can corrupt the stack. See decision 1.
  private let high: UInt64
  private let low: UInt64
  public let isV6: Bool

  /// 127.0.0.1
  public static let loopback: IPAddress = IPAddress(v4Number: 0x7F00_0001)

  public init(_ number: UInt128, isV6: Bool) {
    high = isV6 ? UInt64(number >> 64) : 0
    low = UInt64(truncatingIfNeeded: isV6 ? number : number & 0xFFFF_FFFF)
    self.isV6 = isV6
  }

  /// - Parameter v4Number: in the machine's byte order.
  public init(v4Number: UInt32) { self.init(UInt128(v4Number), isV6: false) }

  /// Nil for a name, a zone, or an IPv4 part with a leading zero.
  public init?(_ text: some StringProtocol) {
    guard let (number, isV6) = Self.number(String(text)) else { return nil }
    self.init(number, isV6: isV6)
  }

  /// For callers that don't support IPv6.
  public init?(v4 text: some StringProtocol) {
    self.init(text)
    if isV6 { return nil }
  }

  /// Nil unless there are 4 or 16 bytes, in network order.
  public init?(bytes: some Collection<UInt8>) {
    guard bytes.count == 4 || bytes.count == 16 else { return nil }
    self.init(bytes.reduce(0) { $0 << 8 | UInt128($1) }, isV6: bytes.count == 16)
  }

  /// An IPv4 address in the machine's byte order.
  public var v4Number: UInt32 {
    invariant(!isV6, "an IPv6 address has no 32-bit form")
    return UInt32(truncatingIfNeeded: number)
  }

  public var bitWidth: Int { isV6 ? 128 : 32 }

  /// 4 or 16 bytes in network order.
  public var bytes: [UInt8] {
    stride(from: bitWidth - 8, through: 0, by: -8).map { UInt8(truncatingIfNeeded: number >> $0) }
  }

  public var isLoopback: Bool { isV6 ? number == 1 : number >> 24 == 127 }
  /// 169.254.0.0/16 or fe80::/10.
  public var isLinkLocal: Bool { isV6 ? number >> 118 == 0x3FA : number >> 16 == 0xA9FE }

  /// The address as the host of a URL: IPv6 is in brackets.
  public var urlHost: String { isV6 ? "[\(description)]" : description }

  public var description: String { Self.text(number, isV6: isV6) }

  public static func < (a: Self, b: Self) -> Bool { a.isV6 == b.isV6 ? a.number < b.number : b.isV6 }
}
