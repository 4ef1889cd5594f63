import HTTP1Client
import Primitives

/// One server at which a repository is looked for: the registry itself, or a mirror of it.
struct RegistryEndpoint: Sendable {
  /// The root of the API, without a slash at its end: `https://example.com:443/v2`.
  var url: HTTPTarget
  /// Whether the scheme was given explicitly. If not, plain HTTP may be tried, then TLS if the server requires it.
  var hasScheme: Bool
  /// Whether the port was given explicitly.
  var hasPort: Bool
  /// The repository's name at this server: `library/busybox`.
  var repository = ""
  /// The registry that this server mirrors, which is sent as the `ns` parameter; nil for the registry itself.
  var mirrored: String?
  /// Whether this server is trusted to resolve tags to digests.
  var resolves = true
  /// Whether content is fetched from it by digest.
  var pulls = true
  var tls = RegistryTLS()
  /// Sent to this server alone.
  var headers: [(name: String, value: String)] = []
  var connectTimeout = Duration.seconds(5)
  /// The credentials for this server, in the order in which they are tried.
  var credentials: [RegistryCredential] = []

  private static let dockerHub = "docker.io"
  private static let dockerHubServer = "registry-1.docker.io"

  /// Parses `https://host:port/path`, of which only the host is required. The API root is the path, by default `/v2`.
  init?(_ text: String) {
    hasScheme = text.contains("://")
    guard !text.contains("?"), var url = HTTPTarget(hasScheme ? text : "https://" + text) else { return nil }
    hasPort = text.contains("\(url.host):\(url.port)") || text.contains("]:\(url.port)")
    url.host = url.host.lowercased()
    // Docker Hub serves its images from `registry-1.docker.io`, not from `docker.io`.
    if Self.canonical(url.host) == Self.dockerHub { url.host = Self.dockerHubServer }
    while url.path.hasSuffix("/") { url.path.removeLast() }
    if url.path.isEmpty { url.path = "/v2" }
    self.url = url
  }

  /// The key under which settings list a registry: its host and port, taken from either a name or a URL.
  static func canonical(_ key: String) -> String {
    let place = key.firstRange(of: "://").map { key[$0.upperBound...] } ?? key[...]
    let name = place.prefix { $0 != "/" }.lowercased()
    return name == "index.docker.io" || name == dockerHubServer ? dockerHub : name
  }

  /// The names by which settings and secrets may refer to this server.
  var names: [String] {
    let short = Self.canonical(url.authority)
    return short.hasSuffix(":\(url.port)") ? [short] : [short, "\(short):\(url.port)"]
  }

  /// Compares endpoints as k3s does: an endpoint with an explicit port differs from one without.
  func isSame(as other: RegistryEndpoint) -> Bool { url == other.url && hasPort == other.hasPort }

  mutating func tryPlainFirst() {
    if hasPort, url.port == 443 { return }
    url.isSecure = false
    if !hasPort { url.port = 80 }
  }

  /// For messages: `registry example.com`, `mirror example.com:5000`.
  var title: String { "\(mirrored == nil ? "registry" : "mirror") \(Self.canonical(url.authority))" }
}
