import Foundation

/// Base 64 with the alphabet for URLs, without padding. Source: RFC 4648, section 5.
public enum Base64URL {
  public static func encode(_ data: Data) -> String {
    data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
  }

  /// - Returns: nil for text that isn't base 64.
  public static func decode(_ text: some Collection<UInt8>) -> Data? {
    var standard = String(decoding: text, as: UTF8.self).replacing("-", with: "+").replacing("_", with: "/")
    while standard.utf8.count % 4 != 0 { standard += "=" }
    return Data(base64Encoded: standard)
  }
}
