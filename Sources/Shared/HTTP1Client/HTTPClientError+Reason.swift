import Glibc
import NIOCore
import NIOPosix

extension HTTPClientError {
  /// Why a server gave no response, in the categories that matter to an operator.
  public enum Reason: Equatable, Sendable {
    case unknownHost
    /// With the kernel's words, such as "connection refused".
    case unreachable(String)
    case silent
    case untrustedCertificate
    case otherName
    case clientCertificate
    /// The client used TLS, but the server doesn't speak it.
    case notTLS
    /// With BoringSSL's words.
    case handshake(String)
    case closed
    case notHTTP
    case proxyRefused(status: Int?)
  }

  public var reason: Reason {
    if code == .timedOut { return .silent }
    guard var cause else { return .closed }
    if let refusal = cause as? HTTPProxy.Refusal { return .proxyRefused(status: refusal.status) }
    if let attempts = cause as? NIOConnectionError {
      guard let attempt = attempts.connectionErrors.last else { return .unknownHost }
      cause = attempt.error
    }
    if let failure = cause as? IOError {
      if [ECONNRESET, EPIPE].contains(failure.errnoCode) { return .closed }
      return .unreachable(String(cString: strerror(failure.errnoCode)).lowercased())
    }
    if case .connectTimeout? = cause as? ChannelError { return .unreachable("connection timed out") }
    // BoringSSL's reasons are available only as text.
    let text = "\(cause)"
    if text.contains("CERTIFICATE_VERIFY_FAILED") { return .untrustedCertificate }
    if text.contains("failedToValidateHostname") { return .otherName }
    if text.contains("WRONG_VERSION_NUMBER") { return .notTLS }
    if let word = text.firstMatch(of: #/OPENSSL_internal:(\w+)/#)?.output.1 {
      let isAboutClient = word.contains("ALERT") && (word.contains("CERTIFICATE") || word.contains("UNKNOWN_CA"))
      return isAboutClient ? .clientCertificate : .handshake(word.lowercased().replacing("_", with: " "))
    }
    return "\(type(of: cause))" == "HTTPParserError" && !text.contains("stream ended") ? .notHTTP : .closed
  }
}
