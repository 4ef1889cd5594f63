import Glibc
import Linux
import Primitives

/// Where a part reports to `martlet up` that it is ready, as it would to systemd. Source: sd_notify(3).
///
/// A socket in the file system, since an abstract one isn't reached from a node's network namespace.
final class NotifySocket {
  /// The value of the part's `NOTIFY_SOCKET`. The path goes through a file descriptor, because the directory's own path
  /// may be too long for a socket address.
  let path: String
  private let folder: CInt
  private let descriptor: CInt
  private var received: String?

  init(in directory: String, number: Int) throws {
    folder = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    descriptor = socket(AF_UNIX, CInt(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    path = "/proc/\(getpid())/fd/\(folder)/notify-\(number).sock"
    unlink(path)
    guard UnixSocket.withAddress(path, { bind(descriptor, $0, $1) }) == 0 else {
      throw StartFailure("cannot create a socket in \(directory): \(errorText(errno))")
    }
  }

  deinit {
    unlink(path)
    close(descriptor)
    close(folder)
  }

  /// The part's latest message; nil before its first.
  var message: String? {
    var bytes = [UInt8](repeating: 0, count: 256)
    while case let count = recv(descriptor, &bytes, bytes.count, CInt(MSG_DONTWAIT)), count > 0 {
      received = String(decoding: bytes[..<count], as: UTF8.self)
    }
    return received
  }
}
