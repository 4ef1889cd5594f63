import Glibc
import NIOCore
import NIOPosix
import NIOSSL

/// Describes a failed connection attempt for the person who configured the client.
enum ConnectionFailure {
  static func text(_ error: any Error) -> String {
    let reasons: [String]
    switch error {
    case NIOSSLError.handshakeFailed(let error): reasons = words(error)
    case let error as BoringSSLError: reasons = words(error)
    case let error as NIOConnectionError:
      return error.connectionErrors.last.map { text($0.error) } ?? "the host name has no address"
    case let error as IOError: return String(cString: strerror(error.errnoCode)).lowercased()
    case ChannelError.connectTimeout: return "connection timed out"
    default: return "\(error)"
    }
    return reasons.isEmpty ? "TLS: \(error)" : "TLS: " + reasons.joined(separator: ", ")
  }

  /// BoringSSL's reasons, such as `CERTIFICATE_VERIFY_FAILED`, as lowercase words. Error numbers and source locations
  /// are dropped; the locations would name directories of the build machine.
  private static func words(_ error: BoringSSLError) -> [String] {
    guard case .sslError(let errors) = error else { return [] }
    return errors.compactMap { error in
      "\(error)".split(separator: ":").first { $0.contains(" at ") }?
        .split(separator: " ").first?
        .lowercased().map { $0 == "_" ? " " : String($0) }.joined()
    }
  }
}
