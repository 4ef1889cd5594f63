import NIOHTTP1
import Primitives

/// `--cors` and `--host-whitelist`: which web pages may use a client port.
///
/// A browser runs any site's scripts with its user's access to the network. Leaving out the CORS headers, as etcd does,
/// only hides the answers: a plain POST still takes effect, and a WebSocket ignores CORS. Both carry `Origin`, so a
/// request from an origin that isn't listed is refused. A site can also point its own name at the store's address, and
/// its GETs then carry no `Origin`. They carry that name in `Host`.
public struct WebAccess: Sendable {
  /// Why a request is not served.
  struct Refusal {
    let status: HTTPResponseStatus
    let text: String
  }

  /// The origins whose pages may make requests, in lower case; nil for all.
  private let origins: [String]?
  /// The names that `Host` may have on a connection without TLS, in lower case; nil for all.
  private let hosts: [String]?
  /// Whether `Host` may also be any IP address, which no site can point elsewhere.
  private let allowsAddresses: Bool

  /// A list that contains `*` allows everything, as etcd does by default.
  public init(origins: [String] = ["*"], hosts: [String] = ["*"], allowsAddresses: Bool = false) {
    self.origins =
      origins.contains("*") ? nil : origins.map { String($0.lowercased().dropLast($0.last == "/" ? 1 : 0)) }
    self.hosts = hosts.contains("*") ? nil : hosts.map(Self.name)
    self.allowsAddresses = allowsAddresses
  }

  /// - Parameter checksHost: false for TLS, where the certificate refutes a foreign name, and for Unix sockets.
  func refusal(of headers: HTTPHeaders, checksHost: Bool) -> Refusal? {
    if checksHost, let hosts, let host = headers.first(name: "host").map(Self.name),
      !hosts.contains(host), !(allowsAddresses && IPAddress(host) != nil)
    {
      return Refusal(
        status: .misdirectedRequest,
        text: "the Host header names another server, as in a DNS rebinding attack: use this store's address, or add "
          + "the name to the store's --host-whitelist\n")
    }
    guard let origins, let origin = headers.first(name: "origin")?.lowercased(), !origins.contains(origin),
      !Self.isOwn(origin, headers)
    else { return nil }
    return Refusal(
      status: .forbidden,
      text: "web pages of this origin may not use the store: add the origin to the store's --cors "
        + "(martlet up --extra-config store.cors=ORIGIN)\n")
  }

  /// The headers of a response to `request`, given those that allow every origin.
  func narrowed(_ response: HTTPHeaders, for request: HTTPRequestHead) -> HTTPHeaders {
    guard let origins else { return response }
    var headers: HTTPHeaders = response
    headers.remove(name: "access-control-allow-origin")
    if let origin = request.headers.first(name: "origin"), origins.contains(origin.lowercased()) {
      headers.add(name: "access-control-allow-origin", value: origin)
    }
    headers.add(name: "vary", value: "Origin")
    return headers
  }

  /// WebSocket libraries send the server's own URL as their origin. No page has that origin, since the store serves
  /// none, unless the host is a name that a site controls.
  private static func isOwn(_ origin: String, _ headers: HTTPHeaders) -> Bool {
    guard let host = headers.first(name: "host")?.lowercased(), origin == "http://\(host)" else { return false }
    return name(host) == "localhost" || IPAddress(name(host)) != nil
  }

  /// A host without its port and brackets.
  private static func name(_ host: String) -> String {
    if host.first == "[" { return host.dropFirst().prefix { $0 != "]" }.lowercased() }
    return IPAddress(host) != nil ? host.lowercased() : host.prefix { $0 != ":" }.lowercased()
  }
}
