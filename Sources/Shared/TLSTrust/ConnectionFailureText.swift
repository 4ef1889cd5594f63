import Glibc
import NIOCore
import NIOPosix
import NIOSSL

/// Puts the errors of swift-nio and of BoringSSL into words for the person who configured a connection.
public enum ConnectionFailureText {
  public static func describe(_ error: any Error) -> String {
    switch error {
    case let error as NIOConnectionError:
      error.connectionErrors.last.map { describe($0.error) } ?? "the host name has no address"
    case let error as IOError: String(cString: strerror(error.errnoCode)).lowercased()
    case ChannelError.connectTimeout: "connection timed out"
    case NIOSSLError.handshakeFailed, is BoringSSLError: "TLS: " + plain("\(error)")
    default: "\(error)"
    }
  }

  /// Strips BoringSSL's error codes and source locations from a text. The locations name folders of the machine that
  /// built this program.
  public static func plain(_ text: String) -> String {
    text.replacing(#/Error: \d+ error:[0-9a-f]+:[^:]*:[^:]*:(\w+) at [^\],]*:\d+/#) { match in
      match.output.1.lowercased().replacing("_", with: " ")
    }.replacing(#/(?:handshakeFailed\()?(?:(?:NIOSSL\.)?BoringSSLError\.\w+|sslError)\(\[([^\]]*)\]\)\)?/#) { match in
      String(match.output.1)
    }
  }
}
