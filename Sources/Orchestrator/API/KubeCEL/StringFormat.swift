import CEL
import KubeAPI
import Patterns
import Primitives

/// The forms that a custom kind's schema may ask of a text by `format`; what others ask, nobody checks.
///
/// Where Go's own readers decide in Kubernetes, what they take in odd cases is taken here, too.
/// Source: Kubernetes API reference, `CustomResourceDefinition`, `format` of `JSONSchemaProps`.
public enum StringFormat {
  /// By names without dashes. Letters may be of either case.
  private static let patterns: [String: String] = {
    func uuid(_ version: String, _ variant: String) -> String {
      "[0-9a-f]{8}-?[0-9a-f]{4}-?\(version)[0-9a-f]{3}-?\(variant)[0-9a-f]{3}-?[0-9a-f]{12}"
    }
    let level = #"\s*([1-9]?\d|1\d\d|2[0-4]\d|25[0-5])\s*"#
    let octets = #"[0-9a-f]{2}([:-][0-9a-f]{2}){5}(([:-][0-9a-f]{2}){2}(([:-][0-9a-f]{2}){12})?)?"#
    let groups = #"[0-9a-f]{4}(\.[0-9a-f]{4}){2}(\.[0-9a-f]{4}((\.[0-9a-f]{4}){6})?)?"#
    let all: [String: String] = [
      "uuid": uuid("[0-9a-f]", "[0-9a-f]"), "uuid3": uuid("3", "[0-9a-f]"), "uuid4": uuid("4", "[89ab]"),
      "uuid5": uuid("5", "[89ab]"), "bsonobjectid": "[0-9a-f]{24}", "mac": "\(octets)|\(groups)",
      "email": "([^<>]*<)?[^@ <>]+@[^@ <>]+>?", "ssn": #"\d{3}[- ]\d{2}[- ]\d{4}"#,
      "hexcolor": "#?([0-9a-f]{3}|[0-9a-f]{6})", "rgbcolor": #"rgb\(\#(level),\#(level),\#(level)\)"#,
    ]
    return all.mapValues { "(?i)^(\($0))$" }
  }()

  public static func isMet(_ format: String, by text: String) -> Bool {
    let name = format.filter { $0 != "-" }
    if let pattern = patterns[name] { return matches(pattern, text) }
    return switch name {
    case "datetime": isDateAndTime(text)
    case "date": (try? Timestamp(text + "T00:00:00Z")) != nil
    case "duration": isDuration(text)
    case "byte": Base64.decode(text) != nil
    case "ipv4": text.contains(".") && IPAddress.isValid(withoutLeadingZeros(text))
    case "ipv6": IPAddress.isV6(text)
    case "cidr": CIDR(withoutLeadingZeros(text)) != nil
    case "hostname": isHostName(text)
    case "uri": (try? URLDatum(text)) != nil
    case "isbn": isBookNumber(text, digits: 10) || isBookNumber(text, digits: 13)
    case "isbn10": isBookNumber(text, digits: 10)
    case "isbn13": isBookNumber(text, digits: 13)
    case "creditcard": isCardNumber(text)
    default: true
    }
  }

  private static func matches(_ pattern: String, _ text: String) -> Bool {
    (try? Pattern.cached(pattern))?.isMatch(in: text) ?? false
  }

  private static func isDateAndTime(_ text: String) -> Bool {
    (try? Timestamp(text)) != nil
      || isMet("date", by: String(text.prefix(10)))
        && matches(#"(?i)^.{10}t([01]\d|2[0-3]):[0-5]\d:[0-5]\d(.\d+)?(z|[+-]\d\d:\d\d)$"#, text)
  }

  /// Go's, or any text with a number and a unit in it: `2 weeks`, `P1D`.
  private static func isDuration(_ text: String) -> Bool {
    GoDuration.parse(text.hasPrefix("-") ? String(text.dropFirst()) : text) != nil
      || matches(#"(?i)\d\s*(nano|micro|milli|sec|min|hour|day|week|([nuµm]?s|m|hr?|d|wk?)($|[^a-zµ]))"#, text)
  }

  /// `010.0.0.1` is `10.0.0.1` here.
  private static func withoutLeadingZeros(_ text: String) -> String {
    text.split(separator: ".", omittingEmptySubsequences: false).map { part -> Substring in
      var part = part
      while part.first == "0", part.dropFirst().first?.isNumber == true { part.removeFirst() }
      return part
    }.joined(separator: ".")
  }

  /// An ISBN with its check digit.
  private static func isBookNumber(_ text: String, digits count: Int) -> Bool {
    let signs = text.filter { $0 != "-" && !$0.isWhitespace }
    guard matches(count == 10 ? #"^\d{9}[\dX]$"# : #"^\d{13}$"#, signs) else { return false }
    var sum = 0
    for (place, sign) in signs.enumerated() {
      sum += (sign.wholeNumberValue ?? 10) * (count == 10 ? place + 1 : 1 + place % 2 * 2)
    }
    return sum.isMultiple(of: count == 10 ? 11 : 10)
  }

  /// By its length and Luhn's check digit.
  private static func isCardNumber(_ text: String) -> Bool {
    let digits: [Int] = text.filter(\.isASCII).compactMap(\.wholeNumberValue).reversed()
    var sum = 0
    for (place, digit) in digits.enumerated() { sum += place.isMultiple(of: 2) ? digit : digit * 2 % 10 + digit / 5 }
    return (13...16).contains(digits.count) && sum.isMultiple(of: 10)
  }

  private static func isHostName(_ text: String) -> Bool {
    let labels = text.split(separator: ".", omittingEmptySubsequences: false)
    // The last of several labels is a word: an address is no name.
    if labels.count > 1, let last = labels.last, last.count < 2 || !last.allSatisfy(\.isLetter) { return false }
    return text.utf8.count <= 255
      && labels.allSatisfy { label in
        (1...63).contains(label.count) && label.first != "-" && label.last != "-"
          && label.allSatisfy { $0.isLetter || $0.isNumber || $0 == "-" }
      }
  }
}
