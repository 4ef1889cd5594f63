/// Whole numbers as operators write them for etcd.
public enum WholeNumber {
  private static let radices = [("0x", 16), ("0o", 8), ("0b", 2)]

  /// The number of a YAML file in decimal digits. Templates write large ones as `8.589934592e+09`.
  public static func decimal(ofYAML text: String) -> String? {
    decimal(text) ?? Double(text).flatMap { Int64(exactly: $0) }.map(String.init)
  }

  /// Converts a flag's value from a Go integer literal (`0x200000000`, `8_589_934_592`) to the decimal digits that the
  /// argument parser accepts; nil if the text is no such literal.
  public static func decimal(_ text: String) -> String? {
    if Int64(text) != nil || UInt64(text) != nil { return text }
    let sign = text.hasPrefix("-") ? "-" : ""
    let unsigned = text.hasPrefix("-") || text.hasPrefix("+") ? text.dropFirst() : text[...]
    // Underscores stand between digits.
    guard !unsigned.hasPrefix("_"), !unsigned.hasSuffix("_"), !unsigned.contains("__") else { return nil }
    let digits = unsigned.filter { $0 != "_" }.lowercased()
    if let number = UInt64(digits) { return "\(sign)\(number)" }
    for (prefix, radix) in radices where digits.hasPrefix(prefix) {
      return UInt64(digits.dropFirst(prefix.count), radix: radix).map { "\(sign)\($0)" }
    }
    return nil
  }
}
