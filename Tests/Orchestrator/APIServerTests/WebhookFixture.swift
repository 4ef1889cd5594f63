import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema
import Synchronization

@testable import KubeKinds
@testable import RequestHandlers

/// A webhook on this machine's loopback, over TLS, which remembers what it was asked.
final class WebhookFixture: Sendable {
  /// Takes the request of a question and gives the response to it; the uid is added.
  typealias Judge = @Sendable (_ request: Value) async -> Value

  private final class Memory: Sendable {
    let requests = Mutex<[Value]>([])
  }

  /// The Service `hooks` in the namespace `default` may have this webhook's certificate, too.
  static let service = "hooks"

  private let port: Int
  private let authority: String
  private let memory = Memory()
  private let running: Task<Void, any Error>

  init(_ judge: @escaping Judge = { _ in ["allowed": true] }) async throws {
    let directory = TemporaryDirectory()
    let pki = try ClusterPKI(directory: directory.path)
    let credential = try pki.ensureServer(hosts: ["127.0.0.1", "\(Self.service).default.svc"])
    authority = Base64.encode(pki.authorityPEM.utf8)
    let listener = HTTPListener(
      address: "127.0.0.1", port: 0,
      tls: TLSSettings(
        certificateChain: credential.certificatePEM, privateKey: credential.keyPEM, clientRoots: pki.authorityPEM,
        clientCertificates: .ignored)
    ) { [memory] request in
      guard let question = try? Value(json: request.body) else { return .text(400, "that is no question") }
      memory.requests.withLock { $0.append(question["request"]) }
      var answer: Value = ["kind": question["kind"], "apiVersion": question["apiVersion"]]
      answer["response"] = await judge(question["request"])
      if question["apiVersion"] == "admission.k8s.io/v1beta1" {
        // Webhooks of that time said neither what they answer nor to whom.
        answer = ["response": answer["response"]]
      } else {
        answer["response"]["uid"] = question["request"]["uid"]
      }
      return HTTPResponse(
        status: 200, fields: ["Content-Type": "application/json"], body: .bytes(answer.json))
    }
    port = try await listener.bind()
    running = Task { try await listener.run() }
  }

  func stop() async {
    running.cancel()
    _ = await running.result
  }

  /// What it was asked, in the order in which it came.
  var requests: [Value] { memory.requests.withLock { $0 } }

  /// `CREATE configmaps`, `UPDATE deployments/scale`.
  var operations: [String] {
    requests.map { request in
      let subresource = request["subResource"].string.map { "/" + $0 } ?? ""
      return "\(request["operation"].string ?? "") \(request["resource"]["resource"].string ?? "")\(subresource)"
    }
  }

  /// Its part of a configuration: it is asked about everything that happens to some resources.
  func entry(about resources: Value, _ more: Value = [:]) -> Value {
    Self.entry(about: resources, ["url": Value("https://127.0.0.1:\(port)/judge"), "caBundle": Value(authority)], more)
  }

  static func entry(about resources: Value, _ client: Value, _ more: Value) -> Value {
    var webhook: Value = [
      "name": "test.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": client,
      "rules": [["operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": resources]],
    ]
    for member in more.members { webhook[member.key] = member.value }
    return webhook
  }

  /// As `entry`, found by the Service, whose only endpoint it becomes.
  func entryOfService(
    about resources: Value, _ client: APIClient, _ store: MemoryStore
  ) async throws -> Value {
    try await client.create(
      .services, namespace: "default",
      ["metadata": ["name": Value(Self.service)], "spec": ["ports": [["name": "tls", "port": 8443, "targetPort": 1]]]])
    try await store.place(
      [["addresses": ["127.0.0.2"], "conditions": ["ready": false]], ["addresses": ["127.0.0.1"]]],
      at: ["name": "tls", "port": Value(port)], of: Self.service)
    let service: Value = ["name": Value(Self.service), "namespace": "default", "port": 8443, "path": "/judge"]
    return Self.entry(about: resources, ["service": service, "caBundle": Value(authority)], [:])
  }
}

extension ResourceType {
  static let mutatingWebhooks = webhooks("Mutating", "mutating")
  static let validatingWebhooks = webhooks("Validating", "validating")

  private static func webhooks(_ kind: String, _ plural: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(
        group: ResourceDefinition.webhookGroup, version: "v1", kind: "\(kind)WebhookConfiguration"),
      plural: "\(plural)webhookconfigurations", isNamespaced: false)
  }
}
