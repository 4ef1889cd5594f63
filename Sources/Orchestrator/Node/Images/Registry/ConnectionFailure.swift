import HTTP1Client

/// Why a server gave no response, in the words of an operator, and what to do about it.
public struct ConnectionFailure: Error, CustomStringConvertible {
  let reason: HTTPClientError.Reason
  let url: HTTPTarget
  private let proxy: HTTPProxy?

  init(_ reason: HTTPClientError.Reason, url: HTTPTarget, proxy: HTTPProxy?) {
    self.reason = reason
    self.url = url
    self.proxy = proxy
  }

  /// Whether the failure looks like a TLS server's reaction to a plain HTTP request.
  var suggestsTLS: Bool { !url.isSecure && (reason == .closed || reason == .notHTTP) }

  public var description: String {
    let server = url.authority
    let variable = url.isSecure ? "HTTPS_PROXY" : "HTTP_PROXY"
    // If there is a proxy, the node connects to the proxy instead of the server.
    let peer = proxy.map { "the proxy \($0.address.authority)" } ?? server
    let otherScheme =
      url.isSecure
      ? "if it speaks plain HTTP, list \"http://\(server)\" as its endpoint in registries.yaml"
      : "if it speaks TLS, list \"https://\(server)\" as its endpoint in registries.yaml"
    let tls = "configs.\"\(server)\".tls in registries.yaml"
    switch reason {
    case .unknownHost:
      let remedy = proxy == nil ? "the name and the node's DNS, or set \(variable)" : variable
      return "cannot resolve the name of \(peer): no such host; check \(remedy)"
    case .unreachable(let words):
      let remedy = proxy == nil ? "configure a mirror in registries.yaml or set \(variable)" : "correct \(variable)"
      return "cannot connect to \(peer): \(words); check that it runs and that the node reaches it, or \(remedy)"
    case .silent:
      return "\(server) did not answer in time; check the server and \(proxy == nil ? "firewalls in between" : peer)"
    case .untrustedCertificate:
      return
        "the certificate of \(server) is signed by an unknown CA; set that CA's certificate as ca_file under \(tls)"
    case .invalidCertificate(let reason): return "\(server) is not trusted: \(reason)"
    case .otherName:
      return
        """
        the certificate of \(server) is not valid for the name \(url.host); use a name listed in the certificate, or \
        reissue the certificate for this name
        """
    case .clientCertificate:
      return "\(server) requires a client certificate that it trusts; set cert_file and key_file under \(tls)"
    case .notTLS: return "\(server) does not answer with TLS; \(otherScheme)"
    case .handshake(let words):
      return
        """
        the TLS handshake with \(server) failed: \(words); check the server's TLS setup, and whether it requires a \
        client certificate (cert_file and key_file under \(tls))
        """
    case .closed: return "\(server) closed the connection without an answer; check its log; \(otherScheme)"
    case .notHTTP: return "\(server) does not answer with HTTP; check the port; \(otherScheme)"
    case .proxyRefused(407):
      return "\(peer) requires a valid user and password (status 407); set \(variable)=http://USER:PASSWORD@HOST:PORT"
    case .proxyRefused(let status):
      return "\(peer) did not connect to \(server) (\(status.map { "status \($0)" } ?? "no HTTP answer")); "
        + "allow it at the proxy, or add \(url.host) to NO_PROXY"
    }
  }
}
