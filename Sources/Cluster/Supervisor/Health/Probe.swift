import DNS
import Glibc
import Linux
import NodeNetwork
import Primitives

/// How an attempt to reach a port has ended.
public enum Contact: Equatable, Sendable, CustomStringConvertible {
  case answered, refused, silent
  case failed(String)

  public var description: String {
    switch self {
    case .answered: "answers"
    case .refused: "refuses the connection"
    case .silent: "doesn't answer"
    case .failed(let error): "fails (\(error))"
    }
  }
}

/// A TCP connection or a DNS query. It uses plain sockets, which belong to the calling thread's network namespace.
public struct Probe: Sendable {
  /// How far a TCP connection goes. None sends a byte.
  enum Depth: Sendable {
    /// The kernel has completed the handshake.
    case connected
    /// The other kernel has agreed, and the handshake is then broken off, so that the program notices nothing.
    case offered
    /// The program has accepted the connection, found it closed, and closed it too. A program that hangs doesn't.
    case accepted
  }

  /// An IP address; a link-local one with `%INTERFACE`.
  public var host: String
  public var port: Int
  /// Nil for a TCP connection.
  var query: [UInt8]?
  var depth: Depth = .connected
  public private(set) var contact: Contact = .silent
  private var response: [UInt8] = []

  public init(host: String, port: Int, query: [UInt8]? = nil) {
    (self.host, self.port, self.query) = (host, port, query)
  }

  init(host: String, port: Int, until depth: Depth) { (self.host, self.port, self.depth) = (host, port, depth) }

  /// Blocks until all probes have finished, or for at most `timeout`.
  public static func run(_ given: [Probe], within timeout: Duration) -> [Probe] {
    var probes = given
    var waits = probes.indices.map {
      pollfd(fd: probes[$0].open(), events: Int16(probes[$0].query == nil ? POLLOUT : POLLIN), revents: 0)
    }
    defer { for wait in waits where wait.fd >= 0 { close(wait.fd) } }
    var nextQuery = ContinuousClock.now
    let deadline = nextQuery + timeout
    while waits.contains(where: { $0.fd >= 0 }), .now < deadline {
      if .now >= nextQuery {
        nextQuery += .seconds(1)
        for (probe, wait) in zip(probes, waits) where wait.fd >= 0 {
          if let query = probe.query { send(wait.fd, query, query.count, 0) }
        }
      }
      guard poll(&waits, nfds_t(probes.count), 100) > 0 else { continue }
      for index in waits.indices where waits[index].revents != 0 {
        if probes[index].depth == .accepted, waits[index].revents == Int16(POLLOUT) {
          shutdown(waits[index].fd, Int32(SHUT_WR))
          waits[index].events = Int16(POLLIN)
          continue
        }
        let isConnected: Bool = probes[index].depth == .accepted && waits[index].events == Int16(POLLIN)
        guard probes[index].receive(from: waits[index].fd) else { continue }
        // A reset is an answer of the program too.
        if isConnected { probes[index].contact = .answered }
        close(waits[index].fd)
        waits[index].fd = -1
      }
    }
    return probes
  }

  /// Blocks like ``run(_:within:)``.
  public static func ping(_ targets: [IPAddress], within timeout: Duration) throws -> [Contact] {
    let sockets = try targets.map { try PingSocket(source: IPAddress(0, isV6: $0.isV6)) }
    var silent = Array(targets.indices)
    let deadline = ContinuousClock.now + timeout
    while !silent.isEmpty, .now < deadline {
      for index in silent { sockets[index].send(0, to: targets[index], size: 0) }
      usleep(100_000)
      silent.removeAll { !sockets[$0].receive(limit: 1).isEmpty }
    }
    return targets.indices.map { silent.contains($0) ? .silent : .answered }
  }

  /// - Returns: the socket; -1 where the probe has ended.
  private mutating func open() -> Int32 {
    var hints = addrinfo()
    hints.ai_flags = AI_NUMERICHOST
    var list: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(host, "\(port)", &hints, &list) == 0, let place = list?.pointee else {
      contact = .failed("not an IP address")
      return -1
    }
    defer { freeaddrinfo(list) }
    let type = (query == nil ? SOCK_STREAM : SOCK_DGRAM).rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
    let handle = socket(place.ai_family, Int32(type), 0)
    if depth == .offered {
      // The kernel delays the handshake's last packet, and a reset takes its place. HAProxy's checks do the same.
      var (isQuick, reset): (Int32, linger) = (0, linger(l_onoff: 1, l_linger: 0))
      setsockopt(handle, Int32(IPPROTO_TCP), TCP_QUICKACK, &isQuick, socklen_t(MemoryLayout<Int32>.size))
      setsockopt(handle, SOL_SOCKET, SO_LINGER, &reset, socklen_t(MemoryLayout<linger>.size))
    }
    if handle >= 0, connect(handle, place.ai_addr, place.ai_addrlen) == 0 || errno == EINPROGRESS { return handle }
    end(error: errno)
    if handle >= 0 { close(handle) }
    return -1
  }

  /// - Returns: whether the probe has ended.
  private mutating func receive(from handle: Int32) -> Bool {
    var (error, size): (Int32, socklen_t) = (0, 4)
    getsockopt(handle, SOL_SOCKET, SO_ERROR, &error, &size)
    guard error == 0, let query else {
      end(error: error)
      return true
    }
    // The query allows no longer response.
    var bytes = [UInt8](repeating: 0, count: 512)
    let count = recv(handle, &bytes, 512, 0)
    guard count >= 12, bytes[..<2] == query[..<2] else { return false }
    response = Array(bytes[..<count])
    let errors: [UInt8: String] = [2: "SERVFAIL", 5: "REFUSED"]
    contact = errors[bytes[3] & 0x0F].map(Contact.failed) ?? .answered
    return true
  }

  private mutating func end(error: Int32) {
    contact = error == 0 ? .answered : error == ECONNREFUSED ? .refused : .failed(errorText(error))
  }

  public var resolvedAddresses: [String] {
    ((try? DomainNameMessage.addresses(in: response)) ?? []).compactMap { IPAddress(bytes: $0)?.description }
  }
}
