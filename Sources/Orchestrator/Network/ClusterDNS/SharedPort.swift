import Glibc
import Linux
import NIOCore

/// Sockets on a port that several processes serve at once. The kernel spreads the clients over the sockets that are
/// currently bound.
enum SharedPort {
  /// Binds a socket, even to an address that the machine doesn't have yet: the agent may create the bridge later.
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

  /// Diverts all further datagrams to the other processes. Closing the socket would do that too, but would drop its
  /// queued datagrams.
  ///
  /// A connected socket gets only its peer's datagrams, keeps its queue, and can still send to anybody. So this one is
  /// connected to its own address. Then it sends itself a datagram, which marks the end of the queue.
  ///
  /// - Returns: false if the machine doesn't have the address, in which case no datagram can be queued.
  static func withdraw(_ socket: Int32, from place: SocketAddress) -> Bool {
    var mark: UInt8 = 0
    return place.withSockAddr { connect(socket, $0, socklen_t($1)) } == 0 && send(socket, &mark, 1, 0) == 1
  }
}
