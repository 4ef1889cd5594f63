/// What a client says about compressed answers. Source: RFC 9110, section 12.5.3.
public enum AcceptEncoding {
  /// Whether a client prefers gzip to an uncompressed response. On a tie the response is uncompressed, as in etcd.
  ///
  /// - Parameter fields: the request's `Accept-Encoding` headers.
  public static func prefersGzip(_ fields: [String]) -> Bool {
    var gzip: Double?
    var plain: Double?
    var others: Double?
    for element in fields.joined(separator: ",").split(separator: ",") {
      let parts = element.split(separator: ";").map { $0.filter { $0 != " " && $0 != "\t" }.lowercased() }
      switch parts.first {
      case "gzip", "x-gzip": gzip = quality(parts.dropFirst())
      case "identity": plain = quality(parts.dropFirst())
      case "*": others = quality(parts.dropFirst())
      default: break
      }
    }
    return (gzip ?? others ?? 0) > (plain ?? others ?? 0)
  }

  /// The `q` value among a coding's parameters: 1 if it is absent, and 0 if it isn't a number.
  private static func quality(_ parameters: ArraySlice<String>) -> Double {
    guard let weight = parameters.first(where: { $0.hasPrefix("q=") }) else { return 1 }
    return Double(weight.dropFirst(2)).map { min(max($0, 0), 1) } ?? 0
  }
}
