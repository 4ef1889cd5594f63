import Foundation
import HTTP1Client
import KubeAPI
import NIOCore
import NIOPosix
import NIOSSL
import TestKit
import Testing

@testable import KubeClient

/// Tests a kubeconfig's connection settings and user credentials against a scripted server.
@Suite("A kubeconfig's client", .timeLimit(.minutes(2)), .needs("openssl"))
struct KubeconfigAccessTests {
  private let certificates: TestCertificates

  init() throws {
    certificates = try TestCertificates()
    try certificates.issueAuthority("ca")
    try certificates.issue("own", by: "ca")
  }

  private func configuration(port: Int = 1, cluster: String = "", user: String = "") throws -> Kubeconfig {
    try Kubeconfig(
      text: """
        current-context: x
        contexts: [{name: x, context: {cluster: c, user: u}}]
        clusters: [{name: c, cluster: {server: 'https://127.0.0.1:\(port)', certificate-authority: ca.crt, \(cluster)}}]
        users: [{name: u, user: {\(user)}}]
        """, directory: certificates.path(""))
  }

  private func withServer(verifiesClients: Bool = false, _ body: (ScriptedServer, Int) async throws -> Void)
    async throws
  {
    var tls = TLSConfiguration.makeServerConfiguration(
      certificateChain: try NIOSSLCertificate.fromPEMFile(certificates.path("own.crt")).map { .certificate($0) },
      privateKey: .privateKey(try NIOSSLPrivateKey(file: certificates.path("own.key"), format: .pem)))
    tls.trustRoots = .file(certificates.path("ca.crt"))
    if verifiesClients { tls.certificateVerification = .noHostnameVerification }
    let server = ScriptedServer(tls: try NIOSSLContext(configuration: tls))
    try await body(server, try await server.start())
    try await server.stop()
  }

  private func status(_ configuration: Kubeconfig) async throws -> Int {
    try await APIClient(configuration, userAgent: "test").text("/1").status
  }

  /// A user whose plug-in is this script, which runs in the folder of the certificates.
  private func plugin(_ script: String, _ more: String = "") throws -> String {
    try "cd \(certificates.path(""))\n\(script)".write(
      toFile: certificates.path("plugin"), atomically: true, encoding: .utf8)
    return
      "exec: {apiVersion: \(ExecPlugin.apiVersions[0]), command: sh, args: [\(certificates.path("plugin"))], \(more)}"
  }

  private func printing(_ status: String) -> String {
    "cat <<END\n{\"kind\": \"ExecCredential\", \"apiVersion\": \"\(ExecPlugin.apiVersions[0])\", "
      + "\"status\": {\(status)}}\nEND"
  }

  @Test("acts as whom the file says, and a service account's token does not")
  func impersonation() async throws {
    try await withServer { (server, port) async throws in
      let user = "token: t, as: ann, as-uid: 007, as-groups: [a, b], as-user-extra: {x.io/y: [z]}"
      let configuration = try configuration(port: port, user: user)
      #expect(try await status(configuration) == 200)
      #expect(try await status(configuration.replacingUser(token: "u")) == 200)
      let headers = server.heads.map { $0.split(separator: "\r\n").filter { $0.hasPrefix("impersonate-") } }
      let expected = ["user: ann", "uid: 007", "group: a", "group: b", "extra-x.io%2Fy: z"]
      #expect(headers.map { $0.map(String.init) } == [expected.map { "impersonate-" + $0 }, []])
    }
  }

  @Test("demands tls-server-name, though the certificate has the address")
  func serverName() async throws {
    try await withServer { (_, port) async throws in
      #expect(try await status(configuration(port: port, cluster: "tls-server-name: localhost")) == 200)
      let other = try configuration(port: port, cluster: "tls-server-name: other.example")
      await #expect(throws: HTTPClientError.self) { try await status(other) }
    }
  }

  @Test("goes through its proxy", arguments: ["http", "socks5"])
  func proxies(scheme: String) async throws {
    try await withServer { (_, port) async throws in
      let script: [(request: [UInt8], answer: [UInt8])] =
        scheme == "http"
        ? [
          (
            Array("CONNECT 127.0.0.1:7 HTTP/1.1\r\nHost: 127.0.0.1:7\r\nProxy-Authorization: Basic YTpA\r\n\r\n".utf8),
            Array("HTTP/1.1 200 OK\r\n\r\n".utf8)
          )
        ]
        : [
          ([5, 2, 0, 2], [5, 2]), ([1, 1, 97, 1, 64], [1, 0]),
          ([5, 1, 0, 1, 127, 0, 0, 1, 0, 7], [5, 0, 0, 3, 1, 97, 0, 0]),
        ]
      let proxy = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelInitializer { channel in
          ClientBootstrap(group: channel.eventLoop).connect(host: "127.0.0.1", port: port).flatMapThrowing { server in
            try server.pipeline.syncOperations.addHandler(Relay(to: channel, after: []))
            try channel.pipeline.syncOperations.addHandler(Relay(to: server, after: script))
          }
        }.bind(host: "127.0.0.1", port: 0).get()
      defer { proxy.close(promise: nil) }
      func through(_ login: String) throws -> Kubeconfig {
        let url = "\(scheme)://\(login)@127.0.0.1:\(proxy.localAddress?.port ?? 0)"
        return try configuration(port: 7, cluster: "proxy-url: '\(url)'")
      }
      #expect(try await status(through("a:%40")) == 200)
      await #expect(throws: HTTPClientError.self) { try await status(through("a:b")) }
    }
  }

  @Test("runs its plug-in once for many requests, and again after a 401 or the expiry")
  func tokens() async throws {
    try await withServer { (server, port) async throws in
      let script =
        "echo \"$KUBERNETES_EXEC_INFO\" >> runs; n=$(wc -l < runs); [ $n = 2 ] && year=2000 || year=2999\n"
        + printing(#""token": "$WORD$n", "expirationTimestamp": "$year-01-01T00:00:00Z""#)
      let user = try plugin(script, "env: [{name: WORD, value: t}], provideClusterInfo: True, interactiveMode: Never")
      let client = try APIClient(configuration(port: port, user: user), userAgent: "test")
      async let first = client.text("/1")
      _ = try await (client.text("/1"), first)
      for path in ["/refused", "/1", "/1", "/1"] { _ = try await client.text(path) }
      #expect(server.tokens == [1, 1, 1, 2, 3, 3].map { "Bearer t\($0)" })
      let runs = try String(contentsOfFile: certificates.path("runs"), encoding: .utf8).split(separator: "\n")
      let spec = try Value(json: String(runs[0]))["spec"]
      #expect(spec["interactive"] == false && spec["cluster"]["server"].string == "https://127.0.0.1:\(port)")
    }
  }

  @Test("shows the certificate that its plug-in prints")
  func certificate() async throws {
    try await withServer(verifiesClients: true) { (_, port) async throws in
      let pair = #""clientCertificateData": "$(tr '\n' ' ' < own.crt)", "clientKeyData": "$(tr '\n' ' ' < own.key)""#
      let own = try configuration(port: port, user: plugin(printing(pair)))
      #expect(try await status(own) == 200)
      await #expect(throws: HTTPClientError.self) { try await status(configuration(port: port)) }
    }
  }

  @Test("says why its plug-in failed, without the output")
  func pluginFailures() throws {
    func failure(_ script: String, _ change: (inout ExecPlugin) -> Void = { _ in }) throws -> String? {
      var plugin = try #require(try configuration(user: plugin(script, "installHint: Get it.")).plugin)
      change(&plugin)
      let error = #expect(throws: Kubeconfig.Failure.self) { try plugin.run() }
      return error?.description.replacing("the kubeconfig's exec plug-in ", with: "")
    }
    #expect(try failure("echo sesame; exit 3") == "sh failed with exit status 3")
    #expect(try failure("echo sesame") == "sh printed no ExecCredential of \(ExecPlugin.apiVersions[0]) in JSON")
    #expect(try failure(printing(#""clientKeyData": "x""#)) == "sh must print a token, or a certificate and its key")
    #expect(try failure("exec yes") == "sh printed more than 1 MiB")
    #expect(try failure("exec sleep 100") { $0.timeout = .milliseconds(100) }?.contains("did not exit within") == true)
    #expect(try failure("") { $0.command = "/nowhere/login" } == "/nowhere/login was not found. Get it.")
  }
}

/// One direction of a proxy: answers the requests of a script, then passes bytes on.
private final class Relay: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  private let peer: any Channel
  private var script: [(request: [UInt8], answer: [UInt8])]
  private var received: [UInt8] = []

  init(to peer: any Channel, after script: [(request: [UInt8], answer: [UInt8])]) {
    self.peer = peer
    self.script = script
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard let step = script.first else { return peer.writeAndFlush(unwrapInboundIn(data), promise: nil) }
    received += unwrapInboundIn(data).readableBytesView
    guard step.request.starts(with: received) else { return context.close(promise: nil) }
    guard received == step.request else { return }
    received = []
    script.removeFirst()
    context.channel.writeAndFlush(ByteBuffer(bytes: step.answer), promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) { peer.close(promise: nil) }
}
