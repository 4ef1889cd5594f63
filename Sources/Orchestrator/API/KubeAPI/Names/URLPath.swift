/// The path of a request, built from names. Each name becomes exactly one segment, whatever it contains.
///
/// ```swift
/// try URLPath("exec", "shop", "a b?").target([("tty", "1")])  // "/exec/shop/a%20b%3F?tty=1"
/// ```
///
/// Escaping isn't enough for some names. Servers and proxies drop an empty segment, resolve `.` and `..`, and may
/// decode a path before they split it. ``target(_:)`` refuses these names, as client-go does, so nothing is sent.
public struct URLPath: Sendable {
  /// The longest path that is sent. The API server closes a connection whose request head exceeds 80 KiB.
  static let mostBytes: Int = 64 << 10

  /// The escaped path, not checked.
  public private(set) var text: String = ""
  /// What is wrong with the first name that can't be a segment.
  private var problem: String?

  public init(_ segments: String...) { for segment in segments { append(segment) } }

  /// The root of an API group's version: `/api/v1`, `/apis/apps/v1`.
  public init(_ version: GroupVersion) {
    text = version.group.isEmpty ? "/api" : "/apis"
    text.reserveCapacity(128)
    if !version.group.isEmpty { append(version.group, as: "API group") }
    append(version.version, as: "API version")
  }

  /// - Parameter role: what an error calls the name.
  public mutating func append(_ name: String, as role: StaticString = "path segment") {
    let escaped: String = PercentEncoding.encode(name, keeping: ":*")
    text += "/"
    text += escaped
    guard problem == nil, name.utf8.count <= 2 || escaped.utf8.count > name.utf8.count else { return }
    let problems: [String] = Self.problems(ofSegment: name)
    if name.isEmpty { problem = "\(role) may not be empty" }
    if !problems.isEmpty { problem = "invalid \(role) \(quoted(name)): [\(problems.joined(separator: " "))]" }
  }

  /// Path and query for a request line.
  ///
  /// - Throws: 400 if a name can't be a segment.
  public func target(_ query: [(String, String)] = []) throws(StatusError) -> String {
    guard text.utf8.count <= Self.mostBytes else {
      throw .badRequest("the request's path has more than \(Self.mostBytes) bytes")
    }
    if let problem { throw .badRequest(problem) }
    guard !query.isEmpty else { return text }
    return text + "?"
      + query.map { "\(PercentEncoding.encode($0))=\(PercentEncoding.encode($1))" }.joined(separator: "&")
  }

  /// Whether a request can ask for an object of this name.
  public static func canAddress(_ name: String) -> Bool { (try? URLPath(name).target()) != nil }

  /// Why a non-empty name can't be a segment, in the words of the API's validation.
  public static func problems(ofSegment name: String) -> [String] {
    if name == "." || name == ".." { return ["may not be '\(name)'"] }
    return "/%".unicodeScalars.filter { name.utf8.contains(UInt8(ascii: $0)) }.map { "may not contain '\($0)'" }
  }
}
