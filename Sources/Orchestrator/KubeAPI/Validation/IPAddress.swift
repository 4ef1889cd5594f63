/// The texts of IP addresses.
public enum IPAddress {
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

  /// What is wrong with an address to which others are to be sent: on the way there it would mean another machine, or
  /// what only the sender can reach.
  static func targetProblems(_ text: String) -> [String] {
    guard let (number, isV6) = plainNumber(text) else { return ["must be a valid IP address"] }
    if number == 0 { return ["may not be unspecified (\(text))"] }
    if isV6 ? number == 1 : number >> 24 == 127 {
      return ["may not be in the loopback range (127.0.0.0/8, ::1/128)"]
    }
    if number >> (isV6 ? 118 : 16) == (isV6 ? 0x3FA : 0xA9FE) {
      return ["may not be in the link-local range (169.254.0.0/16, fe80::/10)"]
    }
    if isV6 ? number >> 120 == 0xFF && number >> 112 & 0xF == 2 : number >> 8 == 0xE0_0000 {
      return ["may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"]
    }
    return []
  }

  /// An address as a number. An IPv4 address in the clothes of an IPv6 one is what it is.
  private static func plainNumber(_ text: String) -> (number: UInt128, isV6: Bool)? {
    guard let (number, isV6) = IPAddress.number(text) else { return nil }
    return isV6 && number >> 32 == 0xFFFF ? (number & 0xFFFF_FFFF, false) : (number, isV6)
  }
}
