import Foundation
import KubeAPI
import KubeClient
import Synchronization

@testable import APIServer

extension ServerFixture {
  /// Runs a server with a real clock for as long as `body` takes.
  static func with(
    _ store: MemoryStore = MemoryStore(), encryptionFile: String? = nil,
    audit: KubeAPIServer.Configuration.Audit? = nil, version: KubernetesVersion? = .oldest,
    _ body: (ServerFixture, _ admin: APIClient) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: store, isTimeless: false, version: version) { configuration in
      configuration.encryptionFile = encryptionFile
      configuration.audit = audit
    }
    var failure: (any Error)?
    do { try await body(server, server.client(of: "kubeconfig")) } catch { failure = error }
    await server.stop()
    if let failure { throw failure }
  }

  func client(of kubeconfig: String) throws -> APIClient {
    try APIClient(Kubeconfig(path: "\(directory.path)/\(kubeconfig)"), userAgent: "test")
  }

  func client(token: String) throws -> APIClient {
    var configuration = try Kubeconfig(path: directory.path + "/kubeconfig")
    configuration.certificatePEM = nil
    configuration.keyPEM = nil
    configuration.token = token
    return try APIClient(configuration, userAgent: "test")
  }
}

extension TemporaryDirectory {
  /// - Returns: the file's path.
  @discardableResult
  func write(_ name: String, _ text: String) throws -> String {
    let file = URL(fileURLWithPath: "\(path)/\(name)")
    try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try Data(text.utf8).write(to: file, options: .atomic)
    return file.path
  }
}

/// The lines of an audit log.
final class AuditLines: Sendable {
  private let lines = Mutex<[String]>([])

  var events: [Value] { lines.withLock { $0 }.compactMap { try? Value(json: $0) } }

  func append(_ line: String) -> Bool {
    lines.withLock { $0.append(line) }
    return true
  }
}

/// Waits for a minute at most.
func waitFor(_ what: String, _ condition: () async throws -> Bool) async throws {
  let end = ContinuousClock.now + .seconds(60)
  while try await !condition() {
    guard ContinuousClock.now < end else { throw FixtureError("never happened: \(what)") }
    try await Task.sleep(for: .milliseconds(20))
  }
}

/// The Status that a request is refused with; nil where it succeeds.
func statusOfRefusal<Answer>(_ request: () async throws -> Answer) async throws -> StatusError? {
  do {
    _ = try await request()
    return nil
  } catch let error as StatusError {
    return error
  }
}
