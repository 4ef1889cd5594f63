import Foundation
import Synchronization

#if canImport(Glibc)
  import Glibc
#endif

/// A port that takes connections and then doesn't do what its clients expect.
public final class RudeServer: Sendable {
  public enum Manners: Sendable {
    /// Closes each connection at once.
    case closes
    /// Says nothing.
    case silent
    /// Greets as HTTP/2 servers do, and breaks off when the client has asked something.
    case breaksOff
    /// Says the same to everybody who has asked something, and closes.
    case answers(String)
  }

  public let port: Int
  private let listener: Int32
  private let connections = Mutex<[Int32]>([])
  private let count = Mutex(0)

  public init(_ manners: Manners) throws {
    port = try Loopback.freePort()
    listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = Loopback.address(port)
    let isBound = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(listener, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
      }
    }
    guard isBound, listen(listener, 64) == 0 else {
      throw ProgramError("cannot listen on port \(port): \(String(cString: strerror(errno)))")
    }
    Thread.detachNewThread { [weak self, listener] in
      // Only this thread closes the socket. Otherwise it might accept from the next one that gets the same descriptor.
      defer { close(listener) }
      while true {
        let connection = accept(listener, nil, nil)
        // EINVAL follows the `shutdown` in `deinit`.
        if connection < 0, errno == EINVAL { return }
        if connection < 0 { continue }
        self?.count.withLock { $0 += 1 }
        switch manners {
        case .closes: close(connection)
        case .silent: self?.connections.withLock { $0.append(connection) }
        case .breaksOff: Self.greetAndBreakOff(connection)
        case .answers(let text): Self.answer(text, connection)
        }
      }
    }
  }

  deinit {
    shutdown(listener, Int32(SHUT_RDWR))
    for connection in connections.withLock({ $0 }) { close(connection) }
  }

  public var endpoint: String { "127.0.0.1:\(port)" }
  /// Connections that came.
  public var visitors: Int { count.withLock { $0 } }

  private static func answer(_ text: String, _ connection: Int32) {
    var question = [UInt8](repeating: 0, count: 4_096)
    _ = recv(connection, &question, question.count, 0)
    let bytes = Array(text.utf8)
    _ = send(connection, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    close(connection)
  }

  private static func greetAndBreakOff(_ connection: Int32) {
    // An empty SETTINGS frame.
    let greeting: [UInt8] = [0, 0, 0, 4, 0, 0, 0, 0, 0]
    _ = send(connection, greeting, greeting.count, Int32(MSG_NOSIGNAL))
    var received: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4_096)
    // A call's path travels compressed or not; the preface and settings alone are shorter than this.
    while received.count < 130 {
      let size = recv(connection, &buffer, buffer.count, 0)
      guard size > 0 else { break }
      received += buffer.prefix(size)
    }
    close(connection)
  }
}
