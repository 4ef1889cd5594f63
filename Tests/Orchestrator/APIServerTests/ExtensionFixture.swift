import HTTPServer
import KubeAPI
import KubeClient
import Synchronization

@testable import RequestHandlers

/// A server of another group on this machine's loopback, over TLS, which remembers what it was asked.
final class ExtensionFixture: Sendable {
  private final class Memory: Sendable {
    let requests = Mutex<[HTTPRequest]>([])
  }

  /// The Service in the namespace `default` whose certificate it shows.
  static let service = "extension"

  let port: Int
  let authority: String
  private let memory = Memory()
  private let running: Task<Void, any Error>

  /// - Parameters:
  ///   - clientAuthority: whose certificates clients must show, in PEM.
  ///   - answer: nil for 404.
  init(
    clientAuthority: String, _ answer: @escaping @Sendable (HTTPRequest) async -> Value?
  ) async throws {
    let directory = TemporaryDirectory()
    let pki = try ClusterPKI(directory: directory.path)
    let credential = try pki.ensureServer(hosts: ["\(Self.service).default.svc"])
    authority = Base64.encode(pki.authorityPEM.utf8)
    let listener = HTTPListener(
      address: "127.0.0.1", port: 0,
      tls: TLSSettings(
        certificateChain: credential.certificatePEM, privateKey: credential.keyPEM,
        clientRoots: clientAuthority, clientCertificates: .required)
    ) { [memory] request in
      memory.requests.withLock { $0.append(request) }
      if request.fields["Upgrade"] == "greeting" {
        return HTTPResponse(
          status: 101, fields: ["Connection": "Upgrade", "Upgrade": "greeting"],
          body: .upgrade(.bytes) { stream in try? await stream.write(Array("hello".utf8)) })
      }
      if request.target.path.hasSuffix("/moved") {
        return HTTPResponse(status: 302, fields: ["Location": "/version"], body: .bytes([]))
      }
      guard let value = await answer(request) else { return .text(404, "there is no such thing") }
      return .json(value)
    }
    port = try await listener.bind()
    running = Task { try await listener.run() }
  }

  func stop() async {
    running.cancel()
    _ = await running.result
  }

  /// In the order in which they came.
  var requests: [HTTPRequest] { memory.requests.withLock { $0 } }

  /// Makes the Service with this server as its only endpoint.
  ///
  /// - Returns: a reference to it.
  func makeService(_ client: APIClient, _ store: MemoryStore) async throws -> Value {
    try await client.create(
      .services, namespace: "default",
      [
        "metadata": ["name": Value(Self.service)],
        "spec": ["ports": [["name": "tls", "port": 443, "targetPort": 1]]],
      ])
    try await store.place(
      [["addresses": ["127.0.0.1"]]], at: ["name": "tls", "port": Value(port)], of: Self.service)
    return ["name": Value(Self.service), "namespace": "default"]
  }
}

extension MemoryStore {
  /// Puts a Service's endpoints into the store, past the API server: it takes none on the loopback.
  func place(_ endpoints: Value, at port: Value, of service: String) async throws {
    let slice: Value = [
      "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
      "metadata": [
        "name": Value("\(service)-1"), "namespace": "default",
        "labels": ["kubernetes.io/service-name": Value(service)],
      ],
      "addressType": "IPv4", "ports": [port], "endpoints": endpoints,
    ]
    try await set("/registry/endpointslices/default/\(service)-1", slice.jsonString)
  }
}
