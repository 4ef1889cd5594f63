/// `enable-cors` and its companions, with ingress-nginx's defaults.
public struct CORSRules: Sendable {
  private static let usualHeaders: String =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization"

  /// In lower case.
  private let origins: [String]
  private var common: [(name: String, value: String)] = []

  init?(_ reader: inout AnnotationReader) {
    guard reader.flag("enable-cors", closes: false) == true else { return nil }
    let listed = reader.read("cors-allow-origin") { AnnotationReader.items($0.lowercased()) } ?? ["*"]
    origins = listed.filter(Self.isOrigin)
    if let bad = listed.first(where: { !Self.isOrigin($0) }) {
      reader.reject("cors-allow-origin", "\"\(bad)\" is not an origin such as https://example.com:8443", closes: false)
    }
    let values: [(String, String?)] = [
      ("Allow-Credentials", reader.flag("cors-allow-credentials") ?? true ? "true" : nil),
      (
        "Allow-Methods",
        reader.names("cors-allow-methods")?.joined(separator: ", ") ?? "GET, PUT, POST, DELETE, PATCH, OPTIONS"
      ),
      ("Allow-Headers", reader.names("cors-allow-headers")?.joined(separator: ", ") ?? Self.usualHeaders),
      ("Expose-Headers", reader.names("cors-expose-headers")?.joined(separator: ", ")),
      ("Max-Age", String(reader.number("cors-max-age", from: -1) ?? 1_728_000)),
    ]
    for case (let name, let value?) in values { common.append(("Access-Control-" + name, value)) }
  }

  /// Whether a request's `Origin` is allowed, and the headers for its response.
  public func answer(to origin: String?) -> (isAllowed: Bool, fields: [(name: String, value: String)]) {
    if origins.contains("*") { return (true, [("Access-Control-Allow-Origin", "*")] + common) }
    guard let origin, case let lowered = origin.lowercased(), origins.contains(where: { Self.matches(lowered, $0) })
    else { return (false, [("Vary", "Origin")]) }
    return (true, [("Access-Control-Allow-Origin", origin), ("Vary", "Origin")] + common)
  }

  /// Whether an origin matches an allowed one, in which `*` matches one DNS label.
  private static func matches(_ origin: String, _ allowed: String) -> Bool {
    let ends = allowed.split(separator: "*")
    guard ends.count == 2 else { return origin == allowed }
    guard origin.hasPrefix(ends[0]), origin.hasSuffix(ends[1]) else { return false }
    let label = origin.dropFirst(ends[0].count).dropLast(ends[1].count)
    return !label.isEmpty && AnnotationReader.isName(label)
  }

  private static func isOrigin(_ text: String) -> Bool {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 3, parts[0].hasSuffix(":"), parts[1].isEmpty else { return text == "*" || text == "null" }
    let rest = parts[2].dropFirst(parts[2].hasPrefix("*.") ? 2 : 0)
    return !rest.isEmpty && (parts[0] + rest).allSatisfy { $0.isWord || "-.:[]".contains($0) }
  }
}
