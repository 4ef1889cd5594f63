import Glibc
import NIOCore
import NIOPosix
import TLSTrust

extension HTTPClientError {
  /// Why a server gave no response, in the categories that matter to an operator.
  public enum Reason: Equatable, Sendable {
    case unknownHost
    /// With the kernel's words, such as "connection refused".
    case unreachable(String)
    case silent
    case untrustedCertificate
    case otherName
    /// With a sentence that names the certificate's fault, such as its dates.
    case invalidCertificate(String)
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
    switch cause {
    case let failure as IOError where [ECONNRESET, EPIPE].contains(failure.errnoCode): return .closed
    case is IOError, ChannelError.connectTimeout: return .unreachable(ConnectionFailureText.describe(cause))
    case let refusal as CertificateRefusal where refusal.kind == .unknownCA: return .untrustedCertificate
    case let refusal as CertificateRefusal where refusal.kind == .wrongName: return .otherName
    case let refusal as CertificateRefusal: return .invalidCertificate(refusal.reason)
    default: break
    }
    // BoringSSL's reasons are available only as text.
    let text = "\(cause)"
    if text.contains("WRONG_VERSION_NUMBER") { return .notTLS }
    if let word = text.firstMatch(of: #/OPENSSL_internal:(\w+)/#)?.output.1 {
      let isAboutClient = word.contains("ALERT") && (word.contains("CERTIFICATE") || word.contains("UNKNOWN_CA"))
      return isAboutClient ? .clientCertificate : .handshake(word.lowercased().replacing("_", with: " "))
    }
    return "\(type(of: cause))" == "HTTPParserError" && !text.contains("stream ended") ? .notHTTP : .closed
  }
}
