import HTTPServer
import KubeAPI
import Prometheus

/// What becomes of whole answers on their way out: JSON is indented where people read it, and what is large is
/// compressed for who takes that. Streams stay as they are.
enum AnswerEncoding {
  enum Limits {
    /// Smaller answers aren't worth the time. Source: Kubernetes, response compression.
    static let compressedBytes = 128 << 10
    /// How many times its size an answer may grow by being indented; ordinary ones double.
    static let growth = 8
  }

  static func encode(_ response: HTTPResponse, for request: HTTPRequest) async -> HTTPResponse {
    guard case .bytes(var bytes) = response.body, !bytes.isEmpty else { return response }
    var response = response
    // Documents with a tag are what the tag says, byte for byte.
    if response.fields["Content-Type"] == "application/json", !response.fields.contains("ETag"),
      isForPeople(request),
      let indented = Value.indented(bytes, limit: bytes.count * Limits.growth + 1_024)
    {
      bytes = indented
      response.body = .bytes(bytes)
    }
    // Metrics are read from afar, again and again.
    let isLarge =
      bytes.count >= Limits.compressedBytes || response.fields["Content-Type"] == PrometheusText.contentType
    guard request.method == "GET", isLarge, takesGzip(request.fields),
      !response.fields.contains("Content-Encoding"), let compressed = await Gzip.compress(bytes)
    else { return response }
    markAsGzip(&response.fields)
    response.body = .bytes(compressed)
    return response
  }

  static func markAsGzip(_ fields: inout HTTPFields) {
    fields["Content-Encoding"] = "gzip"
    fields.append("Vary", "Accept-Encoding")
  }

  /// Whether a client wants to see lines: it says so, or is one with which people look.
  static func isForPeople(_ request: HTTPRequest) -> Bool {
    if let text = request.target.value(of: "pretty"), !text.isEmpty {
      return ["1", "t", "T", "true", "True", "TRUE"].contains(text)
    }
    let agent = request.fields["User-Agent"] ?? ""
    return ["curl", "Wget", "Mozilla/5.0"].contains { agent.hasPrefix($0) }
  }

  static func takesGzip(_ fields: HTTPFields) -> Bool {
    MediaRange.parse(fields.elements(of: "Accept-Encoding")).contains { $0.type == "gzip" }
  }
}
