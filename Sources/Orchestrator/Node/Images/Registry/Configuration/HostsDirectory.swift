import HTTP1Client
import Linux
import Primitives

/// One registry's directory below `certs.d`. Source: containerd, "Registry Configuration" (`docs/hosts.md`).
struct HostsDirectory {
  let path: String

  /// The candidate directories for a registry, in order of precedence.
  static func all(named registry: String, in roots: [String]) -> [HostsDirectory] {
    let names = registry.contains(":") ? [registry.replacing(":", with: "_") + "_", registry] : [registry]
    return roots.flatMap { root in names.map { HostsDirectory(path: "\(root)/\($0)") } }
  }

  /// The `host` entries of `hosts.toml` in their order, followed by its `server`; nil if the file doesn't exist.
  ///
  /// - Parameter standard: the server to use if the file names none.
  func hosts(standard: RegistryEndpoint) throws -> [RegistryEndpoint]? {
    try ConfigurationValue.read(path + "/hosts.toml") { text, directory in
      try Self.hosts(in: ConfigurationValue(value: try TOML.parse(text), directory: directory), standard: standard)
    }
  }

  /// Docker's convention, which needs no `hosts.toml`: `*.crt` files are CA certificates, and `NAME.cert` and
  /// `NAME.key` are the client's certificate and key.
  func looseCertificates() -> RegistryTLS {
    let files = Disk.names(in: path).map { "\(path)/\($0)" }
    let client = files.first { $0.hasSuffix(".cert") }
    return RegistryTLS(
      authorities: files.filter { $0.hasSuffix(".crt") }, clientCertificate: client,
      clientKey: client.map { String($0.dropLast("cert".count)) + "key" }.flatMap { files.contains($0) ? $0 : nil })
  }

  private static let hostKeys = [
    "capabilities", "ca", "client", "skip_verify", "header", "override_path", "dial_timeout",
  ]

  private static func hosts(in root: ConfigurationValue, standard: RegistryEndpoint) throws -> [RegistryEndpoint] {
    try root.allow(["server", "host"] + hostKeys)
    var hosts: [RegistryEndpoint] = []
    for (url, entry) in try root["host"].entries() {
      // Check the URL first, and report errors at `host`: the entry's own key path would reveal a password in the URL.
      let endpoint = try root["host"].endpoint(url)
      try entry.allow(hostKeys)
      hosts.append(try configured(endpoint, by: entry, written: url))
    }
    if let url = try root["server"].text() {
      hosts.append(try configured(root["server"].endpoint(url), by: root, written: url))
    } else {
      hosts.append(try configured(standard, by: root, written: "/v2"))
    }
    return hosts
  }

  private static func configured(
    _ endpoint: RegistryEndpoint, by entry: ConfigurationValue, written: String
  ) throws -> RegistryEndpoint {
    var endpoint = endpoint
    if try entry["override_path"].flag() {
      // With `override_path`, the API root is the path exactly as written, even if it is empty.
      if endpoint.url.path == "/v2", !written.hasSuffix("/v2"), !written.hasSuffix("/v2/") { endpoint.url.path = "" }
    } else if !endpoint.url.path.hasSuffix("/v2") {
      endpoint.url.path += "/v2"
    }
    let capabilities = try entry["capabilities"].elements.map { try $0.text()?.lowercased() ?? "" }
    guard Set(capabilities).isSubset(of: ["pull", "resolve", "push", "referrers"]) else {
      throw entry["capabilities"].fault("may hold only \"pull\", \"resolve\", \"push\" and \"referrers\"")
    }
    endpoint.pulls = capabilities.isEmpty || capabilities.contains("pull")
    endpoint.resolves = capabilities.isEmpty || capabilities.contains("resolve")
    endpoint.tls.authorities = try entry["ca"].elements.compactMap { try $0.path() }
    endpoint.tls.skipsVerification = try entry["skip_verify"].flag()
    if let pair = entry["client"].elements.first?.elements {
      guard pair.count <= 2 else { throw entry["client"].fault("must list files, or certificate and key pairs") }
      endpoint.tls.clientCertificate = try pair.first?.path()
      endpoint.tls.clientKey = try pair.dropFirst().first?.path()
    }
    if let text = try entry["dial_timeout"].text() {
      guard let time = GoDuration.parse(text), time > .zero, time <= .seconds(3_600) else {
        throw entry["dial_timeout"].fault("must be a duration such as \"5s\", an hour at most")
      }
      endpoint.connectTimeout = time
    }
    endpoint.headers = try headers(entry["header"])
    return endpoint
  }

  private static func headers(_ table: ConfigurationValue) throws -> [(name: String, value: String)] {
    var headers: [(name: String, value: String)] = []
    for (name, entry) in try table.entries() {
      let isName = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "!#$%&'*+-.^_`|~".contains($0)) }
      guard isName, !name.isEmpty else { throw entry.fault("is not a valid HTTP header name") }
      for element in entry.elements {
        let value = try element.text() ?? ""
        guard value.utf8.allSatisfy({ $0 >= 32 && $0 != 127 || $0 == 9 }) else {
          throw element.fault("must not contain line breaks or other control characters")
        }
        headers.append((name.lowercased(), value))
      }
    }
    return headers
  }
}
