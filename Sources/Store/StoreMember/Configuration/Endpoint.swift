import Primitives

#if canImport(Glibc)
  import Glibc
#endif

/// A URL as flags name addresses: scheme, host and port, or the path of a unix socket.
public struct Endpoint: Sendable, Equatable {
  /// As it was given.
  public var url: String
  var isTLS: Bool
  /// `localhost` for a unix socket.
  public internal(set) var host: String
  /// Zero for a unix socket, and where the system is to choose a port to listen on.
  var port: Int
  /// The file of a unix socket. As in etcd it is what stands between `unix://` and the end.
  public var socketPath: String?

  /// The endpoints in their order, without those that only have another scheme; with each, all at its address.
  static func byAddress(_ endpoints: [Endpoint]) -> [(first: Endpoint, all: [Endpoint])] {
    var groups: [(first: Endpoint, all: [Endpoint])] = []
    for endpoint in endpoints {
      let known = groups.firstIndex { group in
        (group.first.host, group.first.port, group.first.socketPath)
          == (endpoint.host, endpoint.port, endpoint.socketPath)
      }
      if let known { groups[known].all.append(endpoint) } else { groups.append((endpoint, [endpoint])) }
    }
    return groups
  }

  private static let schemes: [(name: String, isTLS: Bool, isSocket: Bool)] = [
    ("http://", false, false), ("https://", true, false), ("unix://", false, true),
    ("unixs://", true, true),
  ]
  /// What the system takes as a socket's path (`sun_path`), the zero byte apart.
  private static let longestPath = 107

  /// - Parameter takesAnyPort: port 0 is taken as well, which lets the system choose.
  public init(_ text: String, flag: String, takesAnyPort: Bool = false) throws {
    func fail(_ reason: String) -> UsageFailure { UsageFailure("\(flag): '\(text)' \(reason)") }
    url = text
    guard let scheme = Self.schemes.first(where: { text.hasPrefix($0.name) }) else {
      throw fail("must start with http://, https://, unix:// or unixs://")
    }
    isTLS = scheme.isTLS
    let rest = text.dropFirst(scheme.name.count)
    if scheme.isSocket {
      guard !rest.isEmpty, rest.utf8.count <= Self.longestPath else {
        throw fail("needs a path of 1 to \(Self.longestPath) bytes, as in unix:///run/martlet.sock")
      }
      socketPath = String(rest)
      host = "localhost"
      port = 0
      return
    }
    guard let colon = rest.lastIndex(of: ":"), let port = Int(rest[rest.index(after: colon)...]),
      ((takesAnyPort ? 0 : 1)...65_535).contains(port)
    else { throw fail("needs a port from 1 to 65535, as in http://127.0.0.1:2379") }
    var host = String(rest[..<colon])
    if host.hasPrefix("["), host.hasSuffix("]") {
      host = String(host.dropFirst().dropLast())
    } else if host.contains(":") {
      throw fail("needs brackets around an IPv6 address, as in http://[::1]:2379")
    }
    guard !host.isEmpty, !host.contains("/") else { throw fail("needs a host") }
    self.host = host
    self.port = port
  }
}

extension Endpoint {
  /// Whether it stands for every address of the machine: one can listen there, and nobody can connect to it.
  public var isAnyAddress: Bool { host.allSatisfy { "0.:".contains($0) } }

  /// The same at another address. Unchanged for an IPv6 address, if it listens on IPv4 alone.
  public func url(at address: String) -> String {
    if address.contains(":"), !host.contains(":") { return url }
    return "\(isTLS ? "https" : "http")://\(IPAddress(address)?.urlHost ?? address):\(port)"
  }

  /// Whether two lists of URLs name the same ports, the one perhaps by DNS names and the other by addresses. Blocks.
  public static func areEquivalent(_ left: [Endpoint], _ right: [Endpoint]) -> Bool {
    if Set(left.map(\.url)) == Set(right.map(\.url)) { return true }
    // A name may have several addresses, one of each family say.
    func covers(_ all: [Set<String>], _ each: [Set<String>]) -> Bool {
      each.allSatisfy { addresses in all.contains { !$0.isDisjoint(with: addresses) } }
    }
    let (leftAddresses, rightAddresses) = (left.map(\.addresses), right.map(\.addresses))
    return covers(leftAddresses, rightAddresses) && covers(rightAddresses, leftAddresses)
  }

  /// Where connections to it go, as the machine knows its host now; the URL itself where that is unknown. Blocks.
  var addresses: Set<String> {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard socketPath == nil, getaddrinfo(host, nil, &hints, &list) == 0 else { return [url] }
    defer { freeaddrinfo(list) }
    var found: Set<String> = []
    var next = list
    while let address = next?.pointee {
      next = address.ai_next
      var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
      guard
        getnameinfo(address.ai_addr, address.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0
      else { continue }
      found.insert("\(isTLS) \(String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)) \(port)")
    }
    return found
  }
}
