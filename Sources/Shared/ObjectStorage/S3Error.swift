import Diagnostics
import HTTP1Client

/// Why a request failed, and what the operator can do about it.
struct S3Error: Error, CustomStringConvertible {
  var description: String
  /// S3's name for the error, such as `NoSuchKey`; empty without one.
  var code: String = ""
  /// Whether the same request may succeed a moment later.
  var isTransient: Bool = false
}

extension S3Error {
  private static let mostMessageCharacters: Int = 300

  /// - Parameter secrets: are blanked, since some servers quote the request.
  init(_ response: IncomingResponse, _ body: XMLText, hiding secrets: [String]) {
    let code: String = body["Code"] ?? ""
    let said: String = secrets.reduce(code.isEmpty ? "" : " \(code): \(body["Message"] ?? "")") {
      $0.replacing($1, with: "***")
    }
    let region: String? = response.header("x-amz-bucket-region") ?? body["Region"]
    let remedy: String =
      switch (response.status, code) {
      case (507, _), (_, "QuotaExceeded"): "; the storage is full"
      case (300..<400, _), (_, "AuthorizationHeaderMalformed"):
        "; check --etcd-s3-endpoint and --etcd-s3-region" + (region.map { ": the bucket is in \($0)" } ?? "")
      case (416, _): "; the object is empty or truncated"
      case (_, "NoSuchBucket"): "; create the bucket, or check --etcd-s3-bucket"
      case (_, "InvalidObjectState"): "; the object is in cold storage: thaw it, and change the lifecycle rule"
      case (401, _), (403, _), (_, "ExpiredToken"): "; check the credentials and their permissions"
      default: ""
      }
    self.init(
      description: LogLines.escaped(
        "the server answered \(response.status)\(said.prefix(Self.mostMessageCharacters))\(remedy)"),
      code: code,
      isTransient: [408, 429, 500, 502, 503, 504].contains(response.status)
        || ["InternalError", "SlowDown", "RequestTimeout", "BadDigest", "XAmzContentSHA256Mismatch"].contains(code))
  }

  init(_ error: HTTPClientError, server: String) {
    let (problem, isTransient): (String, Bool) =
      switch error.reason {
      case _ where error.code == .tooLarge: (error.message, false)
      case .unknownHost: ("no such host", true)
      case .unreachable(let words): (words, true)
      case .silent: ("no answer within --etcd-s3-timeout", true)
      case .closed: ("the connection closed before the answer was complete", true)
      case .untrustedCertificate:
        ("its certificate is signed by an unknown CA; give that CA as --etcd-s3-endpoint-ca", false)
      case .otherName: ("its certificate is for another name", false)
      case .invalidCertificate(let reason): (reason, false)
      case .clientCertificate: ("it requires a client certificate, which is not supported", false)
      case .notTLS: ("it does not answer with TLS; for plain HTTP give --etcd-s3-insecure", false)
      case .handshake(let words): ("the TLS handshake failed: \(words)", false)
      case .notHTTP: ("it does not answer with HTTP; check the endpoint's port and scheme", false)
      case .proxyRefused(let status): (HTTPProxy.Refusal(status: status).description, status ?? 500 >= 500)
      }
    self.init(description: "\(server): \(problem)", isTransient: isTransient)
  }
}
