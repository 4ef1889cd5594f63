import Foundation
import HTTPServer
import KubeAPI
import PKI
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// `kubectl logs` through the API server to a node, played by a listener of this test.
@Suite("Logs", .serialized, .timeLimit(.minutes(2)), .needs("curl"))
struct NodeLogTests {
  private let manifests = """
    apiVersion: v1
    kind: Node
    metadata:
      name: node-1
    ---
    apiVersion: v1
    kind: Pod
    metadata:
      name: p
    spec:
      nodeName: node-1
      containers:
      - name: main
        image: busybox
    """

  /// Runs a node on a port that the Node's status tells, with the given certificate.
  private func withNode(
    certificate: String = "node-1", selfSigned: (certificate: String, key: String)? = nil,
    kubeletAuthority: String? = nil, handler: @escaping HTTPListener.Handler,
    body: (ServerFixture) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: MemoryStore()) { $0.kubelets.authorityPEM = kubeletAuthority }
    let pki = try ClusterPKI(directory: server.directory.path)
    let credential = try pki.ensureNode(name: certificate, addresses: ["127.0.0.1"])
    let node = HTTPListener(
      address: "127.0.0.1", port: 0,
      tls: TLSSettings(
        certificateChain: selfSigned?.certificate ?? credential.certificatePEM,
        privateKey: selfSigned?.key ?? credential.keyPEM,
        clientRoots: pki.authorityPEM, clientCertificates: .required), handler: handler)
    let port = try await node.bind()
    let running = Task { try await node.run() }
    var outcome = try await Shell.runApart(
      "kubectl create -f -", input: manifests, environment: server.environment)
    #expect(outcome.code == 0, "\(outcome.output)")
    let status = """
      {"status":{"addresses":[{"type":"InternalIP","address":"127.0.0.1"}],
      "daemonEndpoints":{"kubeletEndpoint":{"Port":\(port)}}}}
      """
    outcome = try await Shell.runApart(
      "kubectl patch node node-1 --subresource=status --type=merge -p '\(status)'",
      environment: server.environment)
    #expect(outcome.code == 0, "\(outcome.output)")
    try await body(server)
    running.cancel()
    try await running.value
    await server.stop()
  }

  private func kubectl(_ command: String, _ server: ServerFixture) async throws -> Shell.Outcome {
    try await Shell.runApart("kubectl " + command, environment: server.environment)
  }

  @Test("come through as the node sends them, with the client's wishes passed on", .needs("kubectl"))
  func logs() async throws {
    try await withNode { request in
      HTTPResponse(
        status: 200,
        body: .stream { writer in
          try await writer.write(Array("\(request.target.path)?\(request.target.rawQuery)\n".utf8))
          for line in 1...3 {
            try await Task.sleep(for: .milliseconds(30))
            try await writer.write(Array("line \(line)\n".utf8))
          }
        })
    } body: { server in
      let plain = try await kubectl("logs p", server)
      #expect(
        plain.output
          == "/containerLogs/default/p/main?\nline 1\nline 2\nline 3\n")
      let followed = try await kubectl("logs -f p --tail=5 --timestamps --since=10s", server)
      #expect(
        followed.output.hasPrefix(
          "/containerLogs/default/p/main?follow=true&timestamps=true&tailLines=5&sinceSeconds=10\n"
        ))
      let wrong = try await kubectl("logs p -c other", server)
      #expect(wrong.output.contains("container other is not valid for pod p"))
      // Nothing listens at this InternalIP.
      let addresses = #"[{"type":"InternalIP","address":"127.0.0.2"},{"type":"ExternalIP","address":"127.0.0.1"}]"#
      let moved = try await kubectl(
        #"patch node node-1 --subresource=status --type=merge -p '{"status":{"addresses":\#(addresses)}}'"#, server)
      let external = try await kubectl("logs p", server)
      #expect(moved.code == 0 && external.output == plain.output)
    }
  }

  @Test(
    "come as a WebSocket's messages, as bytes or as text",
    .needs("kubectl"),
    arguments: [
      // An empty message, the log, and close with code 1000.
      ("", "8200" + "8203616263" + "880203e8"),
      ("-H 'Sec-WebSocket-Protocol: v5.example, binary.k8s.io'", "8200" + "8203616263" + "880203e8"),
      ("-H 'Sec-WebSocket-Protocol: base64.binary.k8s.io'", "8100" + "810459574a6a" + "880203e8"),
    ])
  func webSocket(_ options: String, _ expected: String) async throws {
    try await withNode { _ in
      HTTPResponse(status: 200, body: .bytes(Array("abc".utf8)))
    } body: { server in
      let outcome = try await Shell.runApart(
        "curl -skN --http1.1 --max-time 20 -H 'Connection: Upgrade' -H 'Upgrade: websocket' \(options) "
          + "-H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' "
          + "-H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\" "
          + "https://127.0.0.1:\(server.port)/api/v1/namespaces/default/pods/p/log "
          + "| od -An -v -tx1 | tr -d ' \\n'")
      #expect(outcome.output == expected)
    }
  }

  @Test("lie beside what else the node's port answers, which may be named", .needs("kubectl"))
  func nodePort() async throws {
    try await withNode { request in
      .text(200, request.method == "POST" ? "\(request.body.count) bytes" : request.target.path)
    } body: { server in
      let path = "{.status.daemonEndpoints.kubeletEndpoint.Port}"
      let port = try await kubectl("get node node-1 -o jsonpath=\(path)", server).output
      for name in ["node-1", "node-1:\(port)", "https:node-1:\(port)"] {
        let outcome = try await kubectl("get --raw /api/v1/nodes/\(name)/proxy/pods", server)
        #expect(outcome.output == "/pods\n")
      }
      let posted = try await Shell.runApart(
        "kubectl create --raw /api/v1/nodes/node-1/proxy/run -f -", input: "abc", environment: server.environment)
      #expect(posted.output == "3 bytes\n")
      let other = try await kubectl("get --raw /api/v1/nodes/node-1:1/proxy/pods", server)
      #expect(other.output.contains("is not the node agent's"))
    }
  }

  @Test("are no WebSocket for who asks for none, or for one that isn't spoken")
  func handshake() throws {
    func socket(_ fields: HTTPFields) throws -> LogSocket? {
      try LogSocket(
        HTTPRequest(
          method: "GET", target: try #require(RequestTarget("/")), fields: fields, body: [],
          connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil)))
    }
    #expect(try socket([:]) == nil)
    #expect(try socket(["Upgrade": "h2c"]) == nil)
    #expect(throws: StatusError.self) { try socket(["Upgrade": "websocket"]) }
    var fields: HTTPFields = [
      "Upgrade": "WebSocket", "Sec-WebSocket-Version": "13",
      "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    ]
    #expect(try socket(fields) != nil)
    fields["Sec-WebSocket-Protocol"] = "v5.channel.k8s.io"
    let error = #expect(throws: StatusError.self) { try socket(fields) }
    #expect(error?.code == 403)
  }

  @Test("say what the node refused", .needs("kubectl"))
  func refusals() async throws {
    try await withNode { _ in
      .text(400, "container \"main\" in pod \"p\" is waiting to start: ContainerCreating")
    } body: { server in
      let outcome = try await kubectl("logs p", server)
      #expect(outcome.code == 1)
      #expect(
        outcome.output.contains(
          "(BadRequest): container \"main\" in pod \"p\" is waiting to start: ContainerCreating"))
    }
  }

  @Test("are not taken from another node at the node's address", .needs("kubectl"))
  func impostor() async throws {
    try await withNode(certificate: "node-2") { _ in
      .text(200, "forged")
    } body: { server in
      let outcome = try await kubectl("logs p", server)
      #expect(outcome.code == 1)
      #expect(outcome.output.contains("is not system:node:node-1"))
      #expect(!outcome.output.contains("forged"))
    }
  }

  @Test(
    "are taken from a port with a self-signed certificate only as its Node and the flags allow",
    .needs("kubectl"), arguments: [false, true])
  func selfSigned(hasAuthority: Bool) async throws {
    let own = try CertificateText.selfSigned(commonName: "system:node:node-1", hosts: ["127.0.0.1"], seconds: 600)
    let other = try CertificateText.selfSigned(commonName: "other", hosts: ["127.0.0.1"], seconds: 600).certificate
    try await withNode(selfSigned: own, kubeletAuthority: hasAuthority ? other : nil) { _ in
      .text(200, "written")
    } body: { server in
      func isTaken(after command: String) async throws -> Bool {
        try await kubectl("\(command) && kubectl get --raw /api/v1/namespaces/default/pods/p/log", server)
          .output.contains("written")
      }
      func runs(_ runtime: String) -> String {
        "patch node node-1 --subresource=status --type=merge "
          + #"-p '{"status":{"nodeInfo":{"containerRuntimeVersion":"\#(runtime)://1"}}}'"#
      }
      func announces(_ certificate: String) throws -> String {
        "annotate --overwrite node node-1 martlet.io/serving-key=\(try CertificateText.publicKeyHash(certificate))"
      }
      var taken: [Bool] = []
      for command in [runs("containerd"), runs("crun"), try announces(other), try announces(own.certificate)] {
        taken.append(try await isTaken(after: command))
      }
      #expect(taken == [!hasAuthority, false, false, !hasAuthority])
    }
  }
}
