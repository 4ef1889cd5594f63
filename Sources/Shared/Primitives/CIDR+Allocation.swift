/// A CIDR as a pool, from which addresses or smaller blocks are assigned.
extension CIDR {
  /// Nil unless the block has at least four addresses. Host bits are cleared.
  public init?(pool text: String) {
    guard let block = CIDR(text), block.size >= 4 else { return nil }
    self = block.masked
  }

  /// One pool, or one of each family with a comma between them, the primary first.
  public static func pools(_ text: String) -> [CIDR]? {
    let parts = text.split(separator: ",", omittingEmptySubsequences: false)
    let pools = parts.compactMap { CIDR(pool: String($0.drop { $0 == " " })) }
    return Set(pools.map(\.isV6)).count == parts.count ? pools : nil
  }

  /// The number of addresses, excluding the network address and IPv4's broadcast address. Only the first 2²⁰ addresses
  /// of an IPv6 block are used, which bounds the size of the allocation record.
  public var assignableCount: UInt64 { UInt64(isV6 ? min(size, 1 << 20) - 1 : max(size - 2, 0)) }

  /// The assignable address at a zero-based index.
  public func assignableAddress(_ index: UInt64) -> String { self[Int(index) + 1].description }

  /// Whether a client may request this address. For IPv6 it may lie beyond the first 2²⁰ addresses.
  public func isAssignable(_ text: String) -> Bool {
    IPAddress(text).map { first < $0 && (isV6 ? $0 <= last : $0 < last) } ?? false
  }

  /// Nil where no block of that length fits into this one.
  public func firstBlock(prefixLength length: Int) -> CIDR? {
    (prefixLength...address.bitWidth).contains(length) ? CIDR(first, prefixLength: length) : nil
  }

  /// The first subnet of this block that has the given prefix length and starts after `other`; nil if there is none.
  public func block(behind other: CIDR, prefixLength length: Int) -> CIDR? {
    guard isV6 == other.isV6, (prefixLength...address.bitWidth).contains(length) else { return nil }
    let end = CIDR(other.last, prefixLength: length).last
    let start = IPAddress(end.number &+ 1, isV6: isV6)
    return end < last && contains(start) ? CIDR(start, prefixLength: length) : nil
  }
}
