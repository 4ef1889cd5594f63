import HTTP1Client
import Logging
import Primitives
import Synchronization

/// The endpoints of one pull. Each manifest and blob comes from the first that gives it.
final class RepositorySources: Sendable {
  private let clients: [RegistryClient]
  private let proxies: ProxySettings
  private let logger: Logger?
  /// Endpoints that couldn't be reached, by their index: each would cost its time-out again for every layer.
  private let unreachable = Mutex<[Int: ImageError]>([:])

  init(_ endpoints: [RegistryEndpoint], proxies: ProxySettings, logger: Logger?) {
    clients = endpoints.map { RegistryClient($0, proxies: proxies) }
    self.proxies = proxies
    self.logger = logger
  }

  func close() { for client in clients { client.close() } }

  /// - Parameter reference: a tag or a digest.
  func manifest(_ reference: String) async throws -> RegistryClient.Manifest {
    try await first(resolving: Digest(reference) == nil) { try await $0.manifest(reference) }
  }

  /// As ``manifest(_:)``, but fetches nothing if the reference still names the image that the store has.
  func resolve(_ reference: String, known: Image?) async throws -> RegistryClient.Resolution {
    try await first(resolving: Digest(reference) == nil) { try await $0.resolve(reference, known: known) }
  }

  /// Brings a blob into the store. Where one endpoint breaks off, the next is asked for the rest.
  func blob(_ digest: Digest, size: Int64, into store: ImageStore) async throws {
    guard let blob = try await IncomingBlob.claim(digest, size: size, in: store) else { return }
    try await first(resolving: false) { try await download(blob, with: $0) }
  }

  /// A credential may be good for manifests alone. Each other one gets a client of its own, because the layers that
  /// are fetched in parallel share the first client's authorization.
  private func download(_ blob: IncomingBlob, with client: RegistryClient) async throws {
    do { try await BlobDownload(client: client, blob: blob).run() } catch let error as ImageError
      where error.code == .refused
    {
      for endpoint in client.alternatives {
        let other: RegistryClient = RegistryClient(endpoint, proxies: proxies)
        defer { other.close() }
        do { return try await BlobDownload(client: other, blob: blob).run() } catch let next as ImageError
          where next.code == .refused
        {}
      }
      throw error
    }
  }

  /// - Throws: ``ImageError`` that lists why each endpoint failed.
  private func first<Content>(resolving: Bool, _ fetch: (RegistryClient) async throws -> Content) async throws
    -> Content
  {
    var failures: [ImageError] = []
    for (index, client) in clients.enumerated() where resolving ? client.endpoint.resolves : client.endpoint.pulls {
      if let known = unreachable.withLock({ $0[index] }) {
        failures.append(known)
        continue
      }
      let failure: ImageError
      do {
        return try await fetch(client)
      } catch let error as ConnectionFailure {
        failure = ImageError(.unavailable, "\(client.endpoint.title): \(error)").caused(by: error)
        unreachable.withLock { $0[index] = failure }
      } catch let error as ImageError where error.code != .system {
        failure = ImageError(error.code, "\(client.endpoint.title): \(error)").caused(by: error)
      }
      // Log the failure, because a broken mirror would go unnoticed when a later endpoint succeeds.
      if index < clients.count - 1, failure.code != .notFound {
        logger?.warning("{error}", metadata: ["msg": "a registry mirror failed", "error": "\(failure)"])
      }
      failures.append(failure)
    }
    guard let last = failures.last else {
      throw ImageError(
        .configuration, "no host has the capability \"\(resolving ? "resolve" : "pull")\"; add it in hosts.toml")
    }
    let reasons = failures.map(\.message).joined(separator: ". Then ")
    throw ImageError(last.code, (last.code == .notFound ? "not found: " : "") + reasons)
  }
}
