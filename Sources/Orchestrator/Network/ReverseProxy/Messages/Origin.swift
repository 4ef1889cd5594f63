import Linux
import NIOCore
import NIOSSL
import Primitives

/// The details of a client's connection that backends receive in forwarding headers.
final class Origin {
  /// Nil if it is unknown.
  let client: IPAddress?
  let isSecure: Bool
  /// Whether the client is a trusted proxy, so that each request has an origin of its own.
  let isProxy: Bool
  /// The header lines that are the same for all requests of this origin.
  let fields: ByteBuffer
  /// A trusted proxy's `X-Forwarded-Host`.
  private(set) var forwardedHost: [UInt8]?
  /// The connection's TLS, whose version is known only after the handshake.
  var tls: NIOSSLServerHandler?
  /// Whether a trusted proxy has stated this origin.
  private var isStated: Bool = false
  private let local: IPAddress?
  private let port: Int

  init(client: IPAddress?, local: IPAddress?, port: Int, isSecure: Bool, proxies: [CIDR] = []) {
    let text = client?.description ?? "unknown"
    fields = ByteBuffer(
      string: "X-Forwarded-For: \(text)\r\nX-Real-IP: \(text)\r\n"
        + "X-Forwarded-Proto: \(isSecure ? "https" : "http")\r\nX-Forwarded-Port: \(port)\r\n")
    isProxy = proxies.covers(client)
    (self.client, self.local, self.port, self.isSecure) = (client, local, port, isSecure)
  }

  convenience init(remote: SocketAddress?, local: SocketAddress?, isTLS: Bool, proxies: [CIDR] = []) {
    self.init(client: remote?.ip, local: local?.ip, port: local?.port ?? 0, isSecure: isTLS, proxies: proxies)
  }

  /// Stands in for the host that an HTTP/1.0 request may leave out.
  var host: String { local?.urlHost ?? "unknown" }

  /// The origin that a trusted proxy states. Each proxy appends to `X-Forwarded-For`, so the client is the last entry
  /// that is no trusted proxy; earlier entries are the client's own claims.
  func stated(in head: MessageHead, proxies: [CIDR]) -> Origin {
    func items(_ name: StaticString) -> [Bytes] {
      var items: [Bytes] = []
      for field in head.fields where field.name.spells(name) { field.value.forEachItem { items.append($0) } }
      return items
    }
    var (client, isSecure, port) = (client, isSecure, port)
    var hops = items("x-forwarded-for").suffix(ProxyLimits.forwardedHops)
    while proxies.covers(client), let hop = hops.popLast() { client = Self.address(in: hop) }
    if let scheme = items("x-forwarded-proto").last {
      isSecure = scheme.spells("https") || scheme.spells("wss")
      port = isSecure ? 443 : 80
    }
    if let text = items("x-forwarded-port").last, let number = UInt16(String(decoding: text, as: UTF8.self)) {
      port = Int(number)
    }
    let origin = Origin(client: client, local: local, port: port, isSecure: isSecure)
    origin.isStated = true
    origin.tls = tls
    if let host = items("x-forwarded-host").last, !host.isEmpty, (try? Router.host(in: host)) != nil {
      origin.forwardedHost = Array(host)
    }
    return origin
  }

  /// Whether any proxy on the way, trusted or not, says that it was called by HTTPS. The PROXY protocol has only the
  /// port to say so.
  func claimsHTTPS(in head: MessageHead) -> Bool {
    var isClaimed: Bool = port == 443
    for field in head.fields where field.name.spells("x-forwarded-proto") {
      field.value.forEachItem { if $0.spells("https") || $0.spells("wss") { isClaimed = true } }
    }
    return isClaimed
  }

  /// Whether a proxy that isn't trusted says that it calls for another client.
  func hidesClient(in head: MessageHead) -> Bool {
    for field in head.fields where field.name.spells("x-forwarded-for") { return !isStated }
    return false
  }

  /// Some load balancers add the client's port.
  private static func address(in hop: Bytes) -> IPAddress? {
    let text = String(decoding: hop.prefix(64), as: UTF8.self)
    let bare = text.first == "[" ? text.dropFirst().prefix { $0 != "]" } : text.prefix { $0 != ":" }
    return (IPAddress(text) ?? IPAddress(bare))?.unmapped
  }
}

extension [CIDR] {
  public func covers(_ address: IPAddress?) -> Bool {
    address.map { address in contains { $0.contains(address) } } ?? false
  }
}

extension IPAddress {
  /// A socket for both families shows an IPv4 address as `::ffff:a.b.c.d`.
  var unmapped: IPAddress { isV6 && number >> 32 == 0xFFFF ? IPAddress(number, isV6: false) : self }
}

extension SocketAddress {
  /// An IPv4-mapped address comes as IPv4.
  public var ip: IPAddress? { withSockAddr { address, _ in IPAddress(socketAddress: address) }?.unmapped }
}
