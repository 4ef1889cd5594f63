import Primitives

extension IPAddress {
  /// Validates an address that clients will be directed to. Rejects addresses that would mean a different machine to
  /// each client, or that only the sender can reach: unspecified, loopback and link-local ones.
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
}
