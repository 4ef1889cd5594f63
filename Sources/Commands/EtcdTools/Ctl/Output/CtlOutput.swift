import Synchronization
import TLSTrust
import TransportSecurity

#if canImport(Glibc)
  import Glibc
#endif

/// Standard output and standard error, in bytes: keys and values are any.
public enum CtlOutput {
  public static func write(_ bytes: [UInt8], to descriptor: CInt = STDOUT_FILENO) {
    var done = 0
    while done < bytes.count {
      let count = bytes[done...].withUnsafeBytes {
        Glibc.write(descriptor, $0.baseAddress, $0.count)
      }
      if count < 0 && errno == EINTR { continue }
      // Nobody reads any more: as with SIGPIPE, there is nothing left to do.
      guard count > 0 else { exit(1) }
      done += count
    }
  }

  public static func line(_ text: String) { write(Array((text + "\n").utf8)) }
  public static func complain(_ text: String) { write(Array((text + "\n").utf8), to: STDERR_FILENO) }

  /// What speaks against the client's certificate. Servers that refuse it don't tell why.
  static let certificateDoubt = Mutex<String?>(nil)

  /// What befell the client, in the form of its log.
  static func log(_ message: String) {
    let doubt = certificateDoubt.withLock { $0 }.map { " (\($0))" } ?? ""
    complain(
      #"{"level":"warn","msg":"the store gave no answer","error":"#
        + "\(GoJSON.string(ConnectionFailureText.plain(message) + doubt))}")
  }
}
