import Compression

extension HTTPResponse {
  /// This response, gzipped if the client prefers that. The body is compressed in one synchronous step, so use this
  /// only for a few hundred kilobytes at most.
  public func compressed(for request: HTTPRequest) -> HTTPResponse {
    guard case .bytes(let bytes) = body, !fields.contains("Content-Encoding") else { return self }
    var response = self
    response.fields.append("Vary", "Accept-Encoding")
    guard AcceptEncoding.prefersGzip(request.fields.values(of: "Accept-Encoding")),
      let compressed = GzipWriter.compress(bytes)
    else { return response }
    response.fields["Content-Encoding"] = "gzip"
    response.body = .bytes(compressed)
    return response
  }
}
