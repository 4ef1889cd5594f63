import HTTP1Client
import Linux

/// How a node reaches registries: the settings from its flags and environment, and the paths of the configuration files
/// that hold the other settings.
///
/// The files are read again for each pull, so a change needs no restart.
public struct RegistrySettings: Sendable {
  /// The paths of k3s' `registries.yaml` files, which needn't exist. If several configure one registry, the first wins.
  public var files: [String] = []
  /// The paths of containerd's `certs.d` directories. Here too the first wins.
  public var hostsDirectories: [String] = []
  /// Registries that are spoken to without encryption, as `host` or `host:port`.
  public var insecure: Set<String> = []
  /// Whether a pull falls back to the registry itself when its mirrors in `registries.yaml` fail.
  public var usesDefaultEndpoint = true
  public var proxies = ProxySettings()
  public var credentialProviders: [CredentialProvider] = []
  /// The kubelet directory, which may hold Docker's `config.json` with passwords for all of the node's pods.
  public var credentialDirectory: String?

  /// Blocks.
  public func nodeCredentials() -> [RegistryCredential] {
    credentialDirectory.map { RegistryCredential.read(directory: $0) } ?? []
  }

  /// containerd's own directory. A fault in it doesn't keep the node from starting: it may be meant for containerd alone.
  public static let containerdHostsDirectory = "/etc/containerd/certs.d"

  public init() {}

  /// The names that `registries.yaml` may have in a directory.
  public static func files(in directory: String) -> [String] {
    ["yaml", "yml"].map { "\(directory)/registries.\($0)" }
  }

  /// Reads all files, as at a node's start.
  ///
  /// - Returns: warnings: certificates that can't be used, and so keep some registry from being reached.
  /// - Throws: ``ImageError`` that names the file and its fault.
  public func check() throws -> [String] {
    var all = try readFiles().configs.sorted { $0.key < $1.key }.map(\.value.tls)
    for root in hostsDirectories where root != Self.containerdHostsDirectory {
      for name in Disk.names(in: root) {
        // The default server for files without `server` makes no difference to the check.
        guard let standard = RegistryEndpoint("localhost") else { continue }
        all += try HostsDirectory(path: "\(root)/\(name)").hosts(standard: standard)?.map(\.tls) ?? []
      }
    }
    return all.compactMap { tls in
      do { _ = try tls.configuration() } catch { return "\(error)" }
      return nil
    }
  }

  /// The endpoints that may serve a repository, in the order to try them.
  ///
  /// - Parameters:
  ///   - repository: with its registry: `docker.io/library/busybox`.
  ///   - secrets: the pod's passwords. Each goes only to the host that it names.
  func endpoints(for repository: String, secrets: [RegistryCredential]) throws -> [RegistryEndpoint] {
    let written = String(repository.prefix { $0 != "/" })
    let registry = RegistryEndpoint.canonical(written)
    let path = String(repository.dropFirst(written.count + 1))
    guard let own = RegistryEndpoint(registry) else {
      throw ImageError(.invalidReference, "\"\(repository)\" names no registry")
    }
    let file = try readFiles()
    let listed = try listedEndpoints(of: registry, own: own, path: path, in: file)
    let ofNode: [RegistryCredential] = nodeCredentials()
    return listed.map { listed in
      var endpoint = listed
      let names = endpoint.names
      if !endpoint.hasScheme, isInsecure(endpoint.url) { endpoint.tryPlainFirst() }
      if endpoint.repository.isEmpty { endpoint.repository = path }
      if !names.contains(registry) { endpoint.mirrored = registry }
      let config = (names + ["*"]).compactMap { file.configs[$0] }.first
      if endpoint.tls == RegistryTLS() { endpoint.tls = config?.tls ?? RegistryTLS() }
      if endpoint.tls == RegistryTLS() { endpoint.tls = looseCertificates(of: names) }
      // A key with a star may cover the registry only as the image's name spells it.
      let spellings: [String] = names.contains(registry) ? [written] + names : names
      let offered: [RegistryCredential] = [secrets, ofNode].flatMap { source in
        spellings.flatMap { RegistryCredential.all(in: source, for: "\($0)/\(endpoint.repository)") }
      }
      for credential in offered + [config?.credential].compactMap({ $0 }) {
        if !endpoint.credentials.contains(credential) { endpoint.credentials.append(credential) }
      }
      return endpoint
    }
  }

  /// An entry for the registry itself takes precedence over a wildcard, and `registries.yaml` over `hosts.toml`.
  private func listedEndpoints(
    of registry: String, own: RegistryEndpoint, path: String, in file: RegistriesFile
  ) throws -> [RegistryEndpoint] {
    for (key, folder) in [(registry, registry), ("*", "_default")] {
      if let mirror = file.mirrors[key] {
        var endpoints = mirror.endpoints.filter { !$0.isSame(as: own) }
        let isOwnListed = endpoints.count < mirror.endpoints.count
        for index in endpoints.indices { endpoints[index].repository = try mirror.rewritten(path) }
        if isOwnListed { return endpoints + mirror.endpoints.filter { $0.isSame(as: own) }.prefix(1) }
        return usesDefaultEndpoint || endpoints.isEmpty ? endpoints + [own] : endpoints
      }
      for directory in HostsDirectory.all(named: folder, in: hostsDirectories) {
        if let hosts = try directory.hosts(standard: own) { return hosts }
      }
    }
    return [own]
  }

  private func looseCertificates(of names: [String]) -> RegistryTLS {
    let found = (names + ["_default"]).flatMap { HostsDirectory.all(named: $0, in: hostsDirectories) }
    return found.map { $0.looseCertificates() }.first { $0 != RegistryTLS() } ?? RegistryTLS()
  }

  /// Whether plain HTTP is expected: true for loopback addresses and for the registries in `insecure`.
  private func isInsecure(_ url: HTTPTarget) -> Bool {
    url.isLoopback || !insecure.isDisjoint(with: [RegistryEndpoint.canonical(url.host), "\(url.host):\(url.port)"])
  }

  private func readFiles() throws -> RegistriesFile {
    var all = RegistriesFile()
    for path in files {
      guard let file = try ConfigurationValue.read(path, RegistriesFile.init(text:directory:)) else { continue }
      all.mirrors.merge(file.mirrors) { first, _ in first }
      all.configs.merge(file.configs) { first, _ in first }
    }
    return all
  }
}
