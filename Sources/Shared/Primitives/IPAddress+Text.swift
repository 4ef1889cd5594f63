/// The texts of IP addresses.
extension IPAddress {
  /// Whether `text` is an IPv4 address in four decimal parts or an IPv6 address.
  public static func isValid(_ text: String) -> Bool { isV4(text) || isV6(text) }

  public static func isV4(_ text: String) -> Bool {
    let parts = text.split(separator: ".", omittingEmptySubsequences: false)
    return parts.count == 4
      && parts.allSatisfy { part in
        part.utf8.allSatisfy { $0 >= 0x30 && $0 <= 0x39 } && (part == "0" || !part.hasPrefix("0"))
          && (UInt8(part) != nil)
      }
  }

  public static func isV6(_ text: String) -> Bool {
    guard text.contains(":"), text.utf8.count <= 45 else { return false }
    let halves = text.split(separator: "::", omittingEmptySubsequences: false)
    guard halves.count <= 2, !text.contains(":::") else { return false }
    var groups = 0
    for (position, half) in halves.enumerated() where !half.isEmpty {
      let parts = half.split(separator: ":", omittingEmptySubsequences: false)
      for (index, part) in parts.enumerated() {
        let isLast = position == halves.count - 1 && index == parts.count - 1
        if isLast, part.contains(".") {
          guard isV4(String(part)) else { return false }
          groups += 2
        } else {
          guard (1...4).contains(part.utf8.count), UInt16(part, radix: 16) != nil,
            !part.hasPrefix("+"), !part.hasPrefix("-")
          else { return false }
          groups += 1
        }
      }
    }
    return halves.count == 2 ? groups <= 7 : groups == 8
  }

  /// Whether `text` is the address of one machine among all: not of this one, nor of whoever is on the same link.
  public static func isGlobalUnicast(_ text: String) -> Bool {
    guard let (number, isV6) = plainNumber(text) else { return false }
    if isV6 { return number > 1 && number >> 120 != 0xFF && number >> 118 != 0x3FA }
    return number != 0 && number != 0xFFFF_FFFF && number >> 24 != 127 && number >> 28 != 14
      && number >> 16 != 0xA9FE
  }

  /// An address as a number. An IPv4 address in the clothes of an IPv6 one is what it is.
  public static func plainNumber(_ text: String) -> (number: UInt128, isV6: Bool)? {
    guard let (number, isV6) = IPAddress.number(text) else { return nil }
    return isV6 && number >> 32 == 0xFFFF ? (number & 0xFFFF_FFFF, false) : (number, isV6)
  }

  /// The address as a number; nil where `text` is none.
  static func number(_ text: String) -> (number: UInt128, isV6: Bool)? {
    if isV4(text) {
      return (text.split(separator: ".").reduce(0) { $0 << 8 | UInt128(UInt8($1) ?? 0) }, false)
    }
    guard isV6(text) else { return nil }
    let halves = text.split(separator: "::", omittingEmptySubsequences: false).map(groups)
    let missing = 8 - halves.reduce(0) { $0 + $1.count }
    let all =
      halves.count == 2
      ? halves[0] + Array(repeating: 0, count: max(0, missing)) + halves[1] : halves[0]
    return (all.reduce(0) { $0 << 16 | UInt128($1) }, true)
  }

  private static func groups(_ half: Substring) -> [UInt16] {
    half.split(separator: ":").flatMap { part -> [UInt16] in
      if part.contains(".") {
        let parts = part.split(separator: ".").map { UInt16($0) ?? 0 }
        guard parts.count == 4 else { return [] }
        return [parts[0] << 8 | parts[1], parts[2] << 8 | parts[3]]
      }
      return [UInt16(part, radix: 16) ?? 0]
    }
  }

  /// The canonical text of an address. Source: RFC 5952.
  public static func text(_ number: UInt128, isV6: Bool) -> String {
    if !isV6 {
      return [24, 16, 8, 0].map { String(UInt8(truncatingIfNeeded: number >> UInt128($0))) }
        .joined(separator: ".")
    }
    let groups = (0..<8).map { UInt16(truncatingIfNeeded: number >> UInt128(16 * (7 - $0))) }
    // The longest run of at least two zeros is left out; the first of equals.
    var longest = 0..<0
    var start = 0
    while start < 8 {
      var end = start
      while end < 8, groups[end] == 0 { end += 1 }
      if end - start > max(1, longest.count) { longest = start..<end }
      start = end + 1
    }
    func join(_ part: ArraySlice<UInt16>) -> String {
      part.map { String($0, radix: 16) }.joined(separator: ":")
    }
    if longest.isEmpty { return join(groups[...]) }
    return join(groups[..<longest.lowerBound]) + "::" + join(groups[longest.upperBound...])
  }
}
