import CResolve
import Glibc
import NIOCore

/// Looks a host up by the machine's resolver, without waiting long for a dead name server.
///
/// By default glibc gives each server 5 s, which is all the time that a connection has. So the lookup comes before the
/// connection, and first gives each server one second. Only if that finds nothing do the machine's own timeouts apply.
enum HostLookup {
  /// Blocks. Empty for an unknown name, and where no server answers.
  static func addresses(of host: String, port: Int) -> [SocketAddress] {
    // The resolver's state belongs to the thread, and `res_init` fills it from `resolv.conf`.
    if __res_init() == 0, let state = __res_state(), state.pointee.nscount > 1 {
      let configured = (state.pointee.retrans, state.pointee.retry)
      defer { (state.pointee.retrans, state.pointee.retry) = configured }
      (state.pointee.retrans, state.pointee.retry) = (1, 1)
      let found = lookUp(host, port: port)
      if !found.isEmpty { return found }
    }
    return lookUp(host, port: port)
  }

  private static func lookUp(_ host: String, port: Int) -> [SocketAddress] {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(host, "\(port)", &hints, &list) == 0, let list else { return [] }
    defer { freeaddrinfo(list) }
    return sequence(first: list) { $0.pointee.ai_next }.compactMap { entry in
      guard let address = UnsafeRawPointer(entry.pointee.ai_addr) else { return nil }
      return entry.pointee.ai_family == AF_INET6
        ? SocketAddress(address.load(as: sockaddr_in6.self), host: host)
        : SocketAddress(address.load(as: sockaddr_in.self), host: host)
    }
  }
}
