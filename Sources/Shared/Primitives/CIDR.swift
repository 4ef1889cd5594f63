/// A block of IP addresses, as `10.9.8.0/24` or `2001:db8::/64`. Source: RFC 4632, section 3.1.
public struct CIDR: Hashable, Sendable, CustomStringConvertible {
  /// The address as it was written, so host bits may be set.
  public let address: IPAddress
  public let prefixLength: Int

  /// The block of one address.
  public init(host: IPAddress) { self.init(host, prefixLength: host.bitWidth) }

  public init(_ address: IPAddress, prefixLength: Int) {
    self.address = address
    self.prefixLength = prefixLength
  }

  /// Nil unless `text` is an address, a slash and a length that fits the address.
  public init?(_ text: String) {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPAddress(parts[0]), parts[1].utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }),
      let length = Int(parts[1]), length <= address.bitWidth
    else { return nil }
    self.init(address, prefixLength: length)
  }

  /// For callers that don't support IPv6. Host bits must be zero.
  public init?(v4Network text: String) {
    self.init(text)
    if isV6 || address != first { return nil }
  }

  /// Parses a flag such as `--cluster-cidr`: one network, or one of each family separated by a comma. Host bits must be
  /// zero.
  public static func networks(_ text: String) -> [CIDR]? {
    var blocks: [CIDR] = []
    for part in text.split(separator: ",", omittingEmptySubsequences: false) {
      guard let block = CIDR(String(part.drop { $0 == " " })), block.address == block.first,
        !blocks.contains(where: { $0.isV6 == block.isV6 })
      else { return nil }
      blocks.append(block)
    }
    return blocks
  }

  public var isV6: Bool { address.isV6 }
  public var description: String { "\(address)/\(prefixLength)" }

  private var hostMask: UInt128 { ~(UInt128.max << (address.bitWidth - prefixLength)) }
  public var first: IPAddress { IPAddress(address.number & ~hostMask, isV6: isV6) }
  public var last: IPAddress { IPAddress(address.number | hostMask, isV6: isV6) }

  /// The same block with its host bits cleared.
  public var masked: CIDR { CIDR(first, prefixLength: prefixLength) }

  /// The number of its addresses, at most `Int.max`.
  public var size: Int { hostMask < UInt128(Int.max) ? Int(hostMask) + 1 : .max }

  public subscript(offset: Int) -> IPAddress {
    IPAddress(first.number &+ UInt128(truncatingIfNeeded: offset), isV6: isV6)
  }

  public func contains(_ address: IPAddress) -> Bool { first <= address && address <= last }
  public func contains(_ other: CIDR) -> Bool { first <= other.first && other.last <= last }
  public func overlaps(_ other: CIDR) -> Bool { first <= other.last && other.first <= last }
}
