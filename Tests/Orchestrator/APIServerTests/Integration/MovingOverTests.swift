import EtcdTransport
import Foundation
import KubeAPI
import KubeSchema
import TestKit
import Testing

@testable import RequestHandlers

/// One store, served in turn by this API server and by the real kube-apiserver.
@Suite("A cluster moves over", .timeLimit(.minutes(5)), .needs("curl", "openssl"))
struct MovingOverTests {
  private static let realServer = Peers.kubernetes("kube-apiserver")

  /// Objects whose keys or stored versions are special.
  private static func manifest(_ name: String, nodePort: Int) -> String {
    """
    ---
    {apiVersion: v1, kind: Service, metadata: {name: \(name)},
     spec: {type: NodePort, ports: [{port: 80, nodePort: \(nodePort)}]}}
    ---
    {apiVersion: v1, kind: Node, metadata: {name: \(name)}}
    ---
    {apiVersion: v1, kind: Secret, metadata: {name: \(name)}, data: {key: AP8=}}
    ---
    {apiVersion: v1, kind: Event, metadata: {name: \(name)}, involvedObject: {namespace: default}, message: hello}
    ---
    {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: \(name)},
     spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}
    ---
    {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: \(name)},
     spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 3}}
    ---
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: \(name)s.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: \(name)s, kind: \(name.capitalized)}
      versions:
      - {name: v1, served: true, storage: true, subresources: {status: {}},
         additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .size}],
         schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer, default: 3}}}}}

    """
  }

  /// Creates the objects through a server, and returns them as that server reads them back.
  private func make(_ name: String, nodePort: Int, _ kubectl: String) async throws -> [Value] {
    try await run("\(kubectl) create --validate=false -f -", input: Self.manifest(name, nodePort: nodePort))
    let custom = #"{"apiVersion":"example.com/v1","kind":"\#(name.capitalized)","metadata":{"name":"\#(name)"}}"#
    try await waitFor("the kind is served") {
      let create = "\(kubectl) create --raw /apis/example.com/v1/namespaces/default/\(name)s -f -"
      return try await Shell.runApart(create, input: custom).code == 0
    }
    return try await read(name, kubectl)
  }

  private func read(_ name: String, _ kubectl: String) async throws -> [Value] {
    let kinds = ["service", "node", "secret", "event", "ingress", "hpa", "\(name)s.example.com"]
    let names = kinds.map { "\($0)/\(name)" } + ["crd/\(name)s.example.com"]
    // Without a cache of discovery: the kinds change.
    let json = try await run("\(kubectl) --cache-dir= get -o json \(names.joined(separator: " "))")
    return try Value(json: json)["items"].elements.map(Self.withoutBlanks)
  }

  /// Removes the empty fields that Go's encoder writes. They carry no meaning, and only some servers write them.
  private static func withoutBlanks(_ value: Value) -> Value {
    if let elements = value.array { return .array(elements.map(withoutBlanks)) }
    guard value.object != nil else { return value }
    let members = value.members.map { ($0.key, withoutBlanks($0.value)) }
    return .object(Value.Object(members.filter { !$1.isNull && !$1.isZero && $1 != [:] }))
  }

  @discardableResult
  private func run(_ command: String, input: String = "") async throws -> String {
    let outcome = try await Shell.runApart(command, input: input)
    guard outcome.code == 0 else { throw FixtureError("\(command): \(outcome.output)") }
    return outcome.output
  }

  private func withOurs(_ etcd: EtcdFixture, _ body: (ServerFixture, _ kubectl: String) async throws -> Void)
    async throws
  {
    let server = try await ServerFixture(store: nil, endpoints: etcd.endpoints, isTimeless: false)
    var failure: (any Error)?
    do { try await body(server, "kubectl --kubeconfig=\(server.directory.path)/kubeconfig") } catch { failure = error }
    await server.stop()
    if let failure { throw failure }
  }

  private func withReal(_ etcd: EtcdFixture, _ body: (_ kubectl: String) async throws -> Void) async throws {
    let (folder, port) = (TemporaryDirectory(), try Loopback.freePort())
    try folder.write("tokens", "admin,admin,1,\"system:masters\"\n")
    try await run("openssl ecparam -name prime256v1 -genkey -noout -out \(folder.path)/key")
    let server = try #require(Self.realServer).start(
      [
        "--etcd-servers=http://\(etcd.endpoints[0])", "--secure-port=\(port)", "--bind-address=127.0.0.1",
        "--advertise-address=192.0.2.1", "--cert-dir=.", "--token-auth-file=tokens", "--service-account-key-file=key",
        "--service-account-signing-key-file=key", "--service-account-issuer=https://kubernetes.default.svc",
        "--service-cluster-ip-range=10.96.0.0/12", "--watch-cache=false",
      ], directory: folder.path)
    defer { withExtendedLifetime(folder) { server.kill() } }
    let url = "https://127.0.0.1:\(port)"
    try await run("until curl -skf -H 'Authorization: Bearer admin' \(url)/readyz; do sleep 0.2; done")
    try await body("kubectl --kubeconfig=/dev/null --server=\(url) --token=admin --insecure-skip-tls-verify")
    // After a kill, the next server would wait for the master lease to expire.
    server.signal(SIGTERM)
    try await waitFor("kube-apiserver has stopped") { server.waitUntilExit(seconds: 0.01) }
  }

  @Test("to kube-apiserver and back, with its objects and node ports", .needs("etcd", "kubectl", "kubernetes"))
  func bothWays() async throws {
    let etcd = try EtcdFixture()
    var (ours, theirs): ([Value], [Value]) = ([], [])
    func service(_ name: String, _ port: Int) -> String {
      "create service nodeport \(name) --tcp=80 --node-port=\(port)"
    }
    try await withOurs(etcd) { _, kubectl in ours = try await make("our", nodePort: 30_001, kubectl) }
    try await withReal(etcd) { kubectl in
      let found = try await read("our", kubectl)
      #expect(found.count == ours.count)
      for (found, made) in zip(found, ours) { #expect(found["spec"] == made["spec"] && found["data"] == made["data"]) }
      #expect(try await Shell.runApart("\(kubectl) \(service("late", 30_001))").output.contains("already allocated"))
      theirs = try await make("their", nodePort: 30_002, kubectl)
      try await run("\(kubectl) delete service our --wait=false")
    }
    try await withOurs(etcd) { server, kubectl in
      for (found, made) in zip(try await read("their", kubectl), theirs) { #expect(found == made) }
      #expect(try await server.ask("/metrics").text.contains("apiserver_storage_undecryptable_objects 0\n"))
      let watch = try await server.ask("/apis/example.com/v1/theirs?watch=1&timeoutSeconds=1")
      #expect(watch.text.count { $0 == "\n" } == 1)
      #expect(try await Shell.runApart("\(kubectl) \(service("late", 30_002))").output.contains("already allocated"))
      try await run("\(kubectl) \(service("late", 30_001)) && \(kubectl) label service/their theirs/their moved=yes")
    }
  }

  @Test("with objects in the version of the release before, and no others")
  func storedVersions() throws {
    let form = try #require(ProtobufForm(GroupVersionKind(group: "storage.k8s.io", version: "v1", kind: "CSINode")))
    func read(_ version: String) throws -> Value {
      let type = [0x0A, UInt8(version.utf8.count)] + version.utf8 + [0x12, 7] + "CSINode".utf8
      let message = form.message(json: Array(#"{"metadata":{"name":"n"}}"#.utf8))
      let stored = ProtobufObject.magic + [0x0A, UInt8(type.count)] + type + [0x12, UInt8(message.count)] + message
      return try Value(json: ForeignRecord.json(of: stored, at: Array("/registry/csinodes/n".utf8)))
    }
    let node = try read("storage.k8s.io/v1beta1")
    #expect(node["apiVersion"] == "storage.k8s.io/v1" && node["metadata"]["name"] == "n")
    #expect(throws: ProtobufError.self) { try read("storage.k8s.io/v7") }
  }
}
