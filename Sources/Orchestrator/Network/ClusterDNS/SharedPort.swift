import Glibc
import Linux
import NIOCore

/// Sockets on a port that several processes serve at once. The kernel spreads the clients over those that are there.
enum SharedPort {
  /// Binds a socket, also to an address that the machine hasn't got yet: the agent makes the bridge when it likes.
  static func bind(_ place: SocketAddress, isStream: Bool) throws -> Descriptor {
    let type = (isStream ? SOCK_STREAM : SOCK_DGRAM).rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
    let number = socket(place.protocol.rawValue, Int32(type), 0)
    guard number >= 0 else { throw SystemError("open a socket") }
    let descriptor = Descriptor(owning: number)
    for (level, option) in [(SOL_SOCKET, SO_REUSEADDR), (SOL_SOCKET, SO_REUSEPORT), (Int32(IPPROTO_IP), IP_FREEBIND)] {
      var isOn: Int32 = 1
      guard setsockopt(number, level, option, &isOn, socklen_t(MemoryLayout<Int32>.size)) == 0 else {
        throw SystemError("set a socket's option")
      }
    }
    guard place.withSockAddr({ Glibc.bind(number, $0, socklen_t($1)) }) == 0,
      !isStream || listen(number, SOMAXCONN) == 0
    else { throw SystemError("bind", isStream ? "TCP" : "UDP") }
    return descriptor
  }

  /// Whether no process serves the port: only then can it be bound exclusively.
  static func isUnused(_ place: SocketAddress) -> Bool {
    let probe = socket(place.protocol.rawValue, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard probe >= 0 else { return false }
    defer { close(probe) }
    return place.withSockAddr { Glibc.bind(probe, $0, socklen_t($1)) == 0 || errno != EADDRINUSE }
  }

  /// Lets the other processes have all further datagrams. To close the socket would do that too, but drop those that
  /// wait in it.
  ///
  /// A connected socket gets only its peer's datagrams, keeps its queue, and can still send to anybody. So this one is
  /// connected to its own address. Then it sends itself a datagram, which marks the end of the queue.
  ///
  /// - Returns: false where the machine hasn't got the address, so that nothing can wait.
  static func withdraw(_ socket: Int32, from place: SocketAddress) -> Bool {
    var mark: UInt8 = 0
    return place.withSockAddr { connect(socket, $0, socklen_t($1)) } == 0 && send(socket, &mark, 1, 0) == 1
  }
}
