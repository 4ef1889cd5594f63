import KubeAPI
import YAMLReader

/// What scalars stand for. Source: the types of YAML 1.1, as far as Kubernetes has them: no times, no base 60.
enum YAMLScalar {
  private static let prefix: String = YAMLNode.Scalar.tagPrefix

  /// `y` and `n` are missing: they are booleans to kubectl, but earlier releases took them as texts.
  private static let words: [String: Value] = {
    let meanings: [(value: Value, spellings: String)] = [
      (true, "yes Yes YES true True TRUE on On ON"), (false, "no No NO false False FALSE off Off OFF"),
      (.null, "~ null Null NULL"), (.double(.nan), ".nan .NaN .NAN"),
      (.double(.infinity), ".inf .Inf .INF +.inf +.Inf +.INF"), (.double(-.infinity), "-.inf -.Inf -.INF"),
    ]
    var words: [String: Value] = ["": .null]
    for (value, spellings) in meanings {
      for word in spellings.split(separator: " ") { words.updateValue(value, forKey: String(word)) }
    }
    return words
  }()

  /// - Parameter isPlain: neither quoted nor a block.
  static func value(_ text: String, tag: String?, isPlain: Bool, line: Int) throws(YAML.Failure) -> Value {
    let type = tag.map { $0.hasPrefix(prefix) ? String($0.dropFirst(prefix.count)) : "" }
    if type == "binary" {
      guard let bytes = Base64.decode(text) else {
        throw YAML.Failure(line: line, problem: "!!binary value contains invalid base64 data")
      }
      return .string(String(decoding: bytes, as: UTF8.self))
    }
    guard type.map(["null", "bool", "int", "float"].contains) ?? isPlain else { return .string(text) }
    let value = plain(text)
    switch (type, value) {
    case (_, .double(let number)) where !number.isFinite:
      throw YAML.Failure(line: line, problem: "infinity and NaN are not valid in JSON")
    case (nil, _), ("null", .null), ("bool", .bool), ("int", .integer), ("float", .integer), ("float", .double):
      return value
    default: throw YAML.Failure(line: line, problem: "cannot decode the value as a !!\(type ?? "")")
    }
  }

  /// Resolves a scalar that has neither quotes nor a tag.
  static func plain(_ text: String) -> Value {
    if let value = words[text] { return value }
    guard let first = text.utf8.first, "0123456789+-.".utf8.contains(first), !text.hasPrefix("._") else {
      return .string(text)
    }
    let digits = text.filter { $0 != "_" }
    if let integer = integer(digits) { return .integer(integer) }
    guard digits.utf8.allSatisfy("0123456789+-.eE".utf8.contains), let number = Double(digits), number.isFinite else {
      return .string(text)
    }
    // On its way through JSON 1.0 becomes 1.
    return Int64(exactly: number).map(Value.integer) ?? .double(number)
  }

  /// Decimal, or as `0x1f`, `0b11`, `0o17` and `017`.
  private static func integer(_ text: String) -> Int64? {
    let sign = text.prefix(text.hasPrefix("-") || text.hasPrefix("+") ? 1 : 0)
    let rest = text.dropFirst(sign.count).lowercased()
    for (mark, radix) in [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)] where rest.hasPrefix(mark) {
      // The inserted zero keeps a sign after the prefix, as in `0x-1`, from being parsed as the number's sign.
      return rest.count > mark.count ? Int64("\(sign)0\(rest.dropFirst(mark.count))", radix: radix) : Int64(text)
    }
    return Int64(text)
  }
}
