import Glibc
import Logging
import NIOCore

/// The proxy's listening sockets. A port that can't be opened isn't fatal: the machine may run a web server.
public struct ProxyPorts {
  public struct Port: Sendable {
    /// Nil for all addresses of both families.
    public var address: String?
    public var number: Int
    public var isTLS: Bool

    public init(address: String?, number: Int, isTLS: Bool) {
      self.address = address
      self.number = number
      self.isTLS = isTLS
    }

    fileprivate func isServed(by descriptor: CInt) -> Bool {
      var storage = sockaddr_storage()
      var size = socklen_t(MemoryLayout<sockaddr_storage>.size)
      let bound = withUnsafeMutableBytes(of: &storage) { bytes -> SocketAddress? in
        guard getsockname(descriptor, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), &size) == 0 else {
          return nil
        }
        return bytes.load(as: sa_family_t.self) == AF_INET6
          ? SocketAddress(bytes.load(as: sockaddr_in6.self)) : SocketAddress(bytes.load(as: sockaddr_in.self))
      }
      return candidates.contains { $0 == bound }
    }

    /// The addresses to try to bind, in order. `0.0.0.0` is the fallback for a machine without IPv6.
    fileprivate var candidates: [SocketAddress] {
      (address.map { [$0] } ?? ["::", "0.0.0.0"]).compactMap { try? SocketAddress(ipAddress: $0, port: number) }
    }
  }

  private struct Slot {
    let port: Port
    var open: (descriptor: CInt, channel: any Channel)?
    /// What was logged last.
    var problem = ""
  }

  private var slots: [Slot]
  private let server: ProxyServer
  private let log: Logger

  public init(_ ports: [Port], of server: ProxyServer, log: Logger) {
    slots = ports.map { Slot(port: $0) }
    self.server = server
    self.log = log
  }

  /// The sockets that are open.
  public var descriptors: [CInt] { slots.compactMap { $0.open?.descriptor } }

  public var openPorts: [Port] { slots.filter { $0.open != nil }.map(\.port) }
  /// The ports that `open` has failed to open.
  public var failedPorts: [Port] { slots.filter { !$0.problem.isEmpty }.map(\.port) }

  /// Opens the ports that are not open, and returns whether all are now.
  ///
  /// - Parameters:
  ///   - inherited: a predecessor's sockets. They stay the caller's.
  ///   - held: ports that count as another program's even while they are free.
  public mutating func open(inherited: [CInt] = [], except held: Set<Int> = []) async -> Bool {
    for index in slots.indices where slots[index].open == nil {
      let port = slots[index].port
      do {
        let given = inherited.first(where: port.isServed)
        if given == nil, held.contains(port.number) { throw IOError(errnoCode: EADDRINUSE, reason: "listen") }
        let descriptor = try given.map { try check(fcntl($0, F_DUPFD_CLOEXEC, 0)) } ?? Self.listen(on: port)
        slots[index].open = (descriptor, try await server.accept(on: descriptor, isTLS: port.isTLS))
        slots[index].problem = ""
        log.info(
          "serving {protocol} on port {port}",
          metadata: ["protocol": "\(port.isTLS ? "HTTPS" : "HTTP")", "port": "\(port.number)"])
      } catch {
        let problem = Self.explain(error)
        guard problem != slots[index].problem else { continue }
        slots[index].problem = problem
        log.warning(
          "no Ingress is served on port {port} until it can be opened: {error}",
          metadata: ["port": "\(port.number)", "error": "\(problem)"])
      }
    }
    return slots.allSatisfy { $0.open != nil }
  }

  /// Leaves new connections in the backlog, or accepts them again. Two processes must not accept on one socket: NIO
  /// asserts that a readable listener has a connection.
  public func setAccepting(_ isAccepting: Bool) async {
    for slot in slots { try? await slot.open?.channel.setOption(.autoRead, value: isAccepting).get() }
  }

  /// Takes no more connections. Those that are open go on.
  public mutating func close() async {
    for index in slots.indices {
      slots[index].problem = ""
      if let channel = slots[index].open.take()?.channel { await server.stopAccepting(on: channel) }
    }
  }

  private static func explain(_ error: any Error) -> String {
    switch (error as? IOError)?.errnoCode {
    case EADDRINUSE: "another program listens there; stop it, or choose other ports with --http-port and --https-port"
    case EACCES: "ports below 1024 need root"
    case let code?: String(cString: strerror(code))
    case nil: "\(error)"
    }
  }

  private static func listen(on port: Port) throws -> CInt {
    for address in port.candidates {
      let kind = CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
      let descriptor = socket(address.protocol.rawValue, kind, 0)
      if descriptor < 0, errno == EAFNOSUPPORT { continue }
      try check(descriptor)
      var (yes, no): (CInt, CInt) = (1, 0)
      setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<CInt>.size))
      setsockopt(descriptor, CInt(IPPROTO_IPV6), IPV6_V6ONLY, &no, socklen_t(MemoryLayout<CInt>.size))
      do {
        try address.withSockAddr { _ = try check(bind(descriptor, $0, socklen_t($1))) }
        // The kernel cuts the backlog to net.core.somaxconn.
        try check(Glibc.listen(descriptor, .max))
        return descriptor
      } catch {
        Glibc.close(descriptor)
        throw error
      }
    }
    throw IOError(errnoCode: EAFNOSUPPORT, reason: "socket")
  }
}

/// The result of a system call, or its error.
@discardableResult
private func check(_ result: CInt) throws(IOError) -> CInt {
  guard result >= 0 else { throw IOError(errnoCode: errno, reason: "listen") }
  return result
}
