import Foundation
import HTTP1Client
import HTTPServer
import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import Images
@testable import Linux

/// Pulls from registries and through proxies that the tests start on the loopback.
@Suite(.needs("root"))
struct RegistryAccessTests {
  private let node = PullFixture()

  private static func basic(_ pair: String) -> String { "Basic " + Base64.encode(pair.utf8) }

  private static func demanding(_ pair: String) -> MockRegistry.Interceptor {
    {
      $0.fields["authorization"] == basic(pair) ? nil : HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Basic"])
    }
  }

  // MARK: Mirrors and passwords

  @Test func `mirrors are tried in turn, each with its own password`() async throws {
    let origin = try await MockRegistry(MockImage(), Self.demanding("pod:secret"))
    let nosy = try await MockRegistry(MockImage(), Self.demanding("nobody:knows"))
    let mirror = try await MockRegistry(MockImage(), Self.demanding("node:007"))
    let secret = RegistryCredential(place: origin.address, user: "pod", password: "secret")
    let dead = try Loopback.freePort()
    func configure(password: String) throws {
      try node.write(
        "registries.yaml",
        """
        mirrors:
          "\(origin.address)":
            endpoint: ["http://127.0.0.1:\(dead)", "http://\(nosy.address)", "http://\(mirror.address)"]
            rewrite: {"^team/(.*)": "copy/$1"}
        configs:
          "\(mirror.address)": {auth: {username: node, password: \(password)}}
        """)
    }
    try configure(password: "007")
    #expect(await node.pull("\(origin.address)/team/app:v1", [secret]) == nil)
    #expect(origin.requests.isEmpty && nosy.saw("authorization").isEmpty)
    #expect(mirror.requests.first?.target.path == "/v2/copy/app/manifests/v1")
    #expect(mirror.requests.first?.target.rawQuery == "ns=127.0.0.1%3A\(origin.port)")

    // The file is read again, and the registry itself is the last resort.
    try configure(password: "wrong")
    #expect(await node.pull("\(origin.address)/team/app:v1", [secret]) == nil)
    #expect(origin.requests.first?.target.path == "/v2/team/app/manifests/v1")
    #expect(Set(origin.saw("authorization")) == [Self.basic("pod:secret")])
    #expect(!mirror.saw("authorization").contains(Self.basic("pod:secret")))

    let error = await node.pull("\(origin.address)/team/app:v1") ?? ""
    #expect(error.contains("mirror 127.0.0.1:\(dead): cannot connect to 127.0.0.1:\(dead): connection refused"))
    #expect(error.contains("mirror \(mirror.address): pull access denied") && error.contains("check the user"))
    #expect(error.contains("registry \(origin.address): pull access denied") && error.contains("imagePullSecrets"))
  }

  @Test func `a host that may only pull is asked for no tag, and its headers follow no redirect`() async throws {
    let (origin, storage) = (try await MockRegistry(), try await MockRegistry())
    let cache = try await MockRegistry(MockImage()) { [address = storage.address] request in
      HTTPResponse(status: 307, fields: ["Location": "http://\(address)\(request.target.path)"])
    }
    try node.write(
      "certs.d/127.0.0.1_\(origin.port)_/hosts.toml",
      "[host.'http://\(cache.address)']\ncapabilities = ['pull']\nheader.authorization = 'Bearer own'\n")
    #expect(await node.pull("\(origin.address)/app:v1") == nil)
    #expect(origin.requests.map(\.target.path) == ["/v2/app/manifests/v1"] && origin.saw("authorization").isEmpty)
    #expect(cache.saw("authorization") == ["Bearer own", "Bearer own"])
    #expect(storage.requests.count == 2 && storage.saw("authorization").isEmpty)
  }

  @Test(arguments: [
    (["Negotiate", "Basic realm=\"a, b\"", "Bearer realm=\"REALM\""], "Bearer t0ken"),
    (["Negotiate abc==, Basic realm=x, Bearer service=s, realm=\"REALM\""], "Bearer t0ken"),
    (["bearer realm=\"REALM\", BASIC realm=x"], basic("ann:secret")),
    (["Bearer realm=\"REALM/broken\"", "NTLM, Basic"], basic("ann:secret")),
  ])
  func `several challenges, in any order`(challenges: [String], accepted: String) async throws {
    let registry = try await MockRegistry(MockImage()) { request in
      if request.target.path == "/token/broken" { return HTTPResponse(status: 500) }
      if request.target.path == "/token" { return .text(200, #"{"token":"","access_token":"t0ken"}"#) }
      if request.fields["authorization"] == accepted { return nil }
      var response = HTTPResponse(status: 401)
      for challenge in challenges {
        response.fields.append("WWW-Authenticate", challenge.replacing("REALM", with: "/token"))
      }
      return response
    }
    let secret = RegistryCredential(place: registry.address, user: "ann", password: "secret")
    #expect(await node.pull("\(registry.address)/app:v1", [secret]) == nil)
  }

  @Test func `an identity token is traded for a token`() async throws {
    let registry = try await MockRegistry(MockImage()) { request in
      let form = String(decoding: request.body, as: UTF8.self)
      if form.hasSuffix("grant_type=refresh_token&refresh_token=r%2F1") { return .text(200, #"{"access_token":"t"}"#) }
      if request.fields["authorization"] == "Bearer t" { return nil }
      return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Bearer realm=\"/token\""])
    }
    try node.write("registries.yaml", "configs: {\"\(registry.address)\": {auth: {identity_token: r/1}}}")
    #expect(await node.pull("\(registry.address)/app:v1") == nil)
  }

  // MARK: TLS and proxies

  private static func secured(_ certificates: TestCertificates, wantsClient: Bool = false) async throws -> MockRegistry
  {
    try certificates.issueAuthority("ca")
    try certificates.issue("server", by: "ca")
    func read(_ file: String) -> String { NodeFiles.text(certificates.path(file)) ?? "" }
    return try await MockRegistry(
      tls: TLSSettings(
        certificateChain: read("server.crt"), privateKey: read("server.key"), clientRoots: read("ca.crt"),
        clientCertificates: wantsClient ? .required : .ignored))
  }

  @Test(.needs("openssl"))
  func `own authorities and client certificates, and what is said without them`() async throws {
    let certificates = try TestCertificates()
    let registry = try await Self.secured(certificates, wantsClient: true)
    let image = "\(registry.address)/app:v1"
    func configure(_ tls: String) throws {
      try node.write(
        "registries.yaml",
        """
        mirrors: {"\(registry.address)": {endpoint: ["https://\(registry.address)"]}}
        configs: {"\(registry.address)": {tls: {\(tls)}}}
        """)
    }
    // The certificate is also verified for a registry that no setting declares to use TLS.
    var error = await node.pull(image) ?? ""
    #expect(error.contains("registry \(registry.address): the certificate") && error.contains("ca_file"))
    let authority = "ca_file: \(certificates.path("ca.crt"))"
    let client = "cert_file: \(certificates.path("server.crt")), key_file: \(certificates.path("server.key"))"
    try configure(authority)
    error = await node.pull(image) ?? ""
    #expect(error.contains("cert_file"))
    try configure("ca_file: \(certificates.path("ca.key"))")
    error = await node.pull(image) ?? ""
    #expect(error.contains("ca.key holds no certificate"))
    for tls in [authority, "insecure_skip_verify: true"] {
      try configure("\(tls), \(client)")
      #expect(await node.pull(image) == nil)
    }
  }

  @Test(
    arguments: [
      (RudeServer.Manners.closes, "https", "closed the connection without an answer"),
      (.closes, "http", "closed the connection without an answer"),
      (.answers("HTTP/1.1 400 Bad Request\r\n\r\n"), "https", "does not answer with TLS; if it speaks plain HTTP"),
      (.answers("SSH-2.0-OpenSSH\r\n"), "http", "does not answer with HTTP"),
      (
        .answers("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>"), "http", "check that the address is a registry"
      ),
      (.answers("HTTP/1.1 429 Slow\r\nContent-Length: 0\r\n\r\n"), "http", "too many requests"),
      (.answers("HTTP/1.1 401 No\r\nWWW-Authenticate: Negotiate\r\n\r\n"), "http", "only negotiate authentication"),
    ] as [(RudeServer.Manners, String, String)])
  func `an error names registry, reason and remedy`(manners: RudeServer.Manners, scheme: String, words: String)
    async throws
  {
    let server = try RudeServer(manners)
    try node.write("certs.d/\(server.endpoint)/hosts.toml", "server = '\(scheme)://\(server.endpoint)'")
    let error = await node.pull("\(server.endpoint)/app:v1") ?? ""
    #expect(error.contains("registry \(server.endpoint): ") && error.contains(words))
  }

  /// A proxy that wants a password, logs the request lines, and leads every host name to the loopback.
  private static let proxyScript = """
    import socket, socketserver, sys, threading, urllib.parse
    def copy(source, target):
        while piece := source.recv(65536): target.sendall(piece)
        target.shutdown(socket.SHUT_WR)
    class Proxy(socketserver.BaseRequestHandler):
        def handle(self):
            head = b""
            while not head.endswith(b"\\r\\n\\r\\n") and (byte := self.request.recv(1)): head += byte
            method, target = head.decode().split()[:2]
            print(method, target, flush=True)
            if b"\(basic("ann:secret"))" not in head:
                return self.request.sendall(b"HTTP/1.1 407 No\\r\\nContent-Length: 0\\r\\n\\r\\n")
            url = urllib.parse.urlsplit("//" + target if method == "CONNECT" else target)
            server = socket.create_connection(("127.0.0.1", url.port))
            if method == "CONNECT": self.request.sendall(b"HTTP/1.0 200 Connected\\r\\n\\r\\n")
            else: server.sendall(f"GET {url.path} HTTP/1.1\\r\\nHost: a\\r\\nConnection: close\\r\\n\\r\\n".encode())
            threading.Thread(target=copy, args=(self.request, server)).start()
            copy(server, self.request)
    proxy = socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Proxy)
    print("ready", flush=True)
    proxy.serve_forever()
    """

  @Test(.needs("openssl"))
  func `pulls go through the proxy`() async throws {
    let certificates = try TestCertificates()
    let (secure, plain) = (try await Self.secured(certificates), try await MockRegistry())
    let port = try Loopback.freePort()
    let proxy = try Program(path: "/usr/bin/python3").start(["-c", Self.proxyScript, "\(port)"])
    defer { proxy.kill() }
    while proxy.isRunning, !proxy.output.contains("ready") { try await Task.sleep(for: .milliseconds(20)) }
    func use(_ user: String) throws {
      node.settings.proxies = try ProxySettings { $0.hasPrefix("http") ? "http://\(user)127.0.0.1:\(port)" : nil }
    }
    node.settings.insecure = ["plain.test"]
    try node.write("registries.yaml", "configs: {'*': {tls: {ca_file: \(certificates.path("ca.crt"))}}}")
    let images = ["secure.test:\(secure.port)/app:v1", "plain.test:\(plain.port)/app:v1"]
    try use("")
    for image in images {
      let error = await node.pull(image) ?? ""
      #expect(error.contains("the proxy 127.0.0.1:\(port) requires a valid user and password"))
    }
    try use("ann:secret@")
    let error = await node.pull("localhost.test:\(secure.port)/app:v1") ?? ""
    #expect(error.contains("is not valid for the name localhost.test"))
    try node.write("registries.yaml", "configs: {'*': {tls: {insecure_skip_verify: true}}}")
    for image in images { #expect(await node.pull(image) == nil) }
    #expect(proxy.output.contains("CONNECT secure.test:\(secure.port)\n"))
    #expect(proxy.output.contains("GET http://plain.test:\(plain.port)/v2/app/manifests/v1\n"))
    #expect(secure.saw("proxy-authorization").isEmpty)

    // The certificate must have the server's name or address. That it has the proxy's address doesn't count.
    for (host, isNamed) in [("localhost", true), ("127.0.0.1", true), ("127.0.0.2", false)] {
      var settings = HTTPConnectionPool.Settings(
        host: host, port: secure.port, tls: try RegistryTLS(authorities: [certificates.path("ca.crt")]).configuration())
      settings.proxy = HTTPProxy(
        address: HTTPTarget(isSecure: false, host: "127.0.0.1", port: port, path: "/"),
        authorization: Self.basic("ann:secret"))
      let pool = try HTTPConnectionPool(settings: settings)
      defer { pool.cut() }
      let response = try? await pool.send(OutgoingRequest(method: "GET", target: "/v1"), isRepeatable: true)
      #expect((response?.status == 200) == isNamed, "\(host)")
    }
  }

  // MARK: Content

  @Test func `entries of an index that name no platform are asked for theirs`() async throws {
    var image = MockImage()
    let (foreign, own) = (image.manifest(architecture: "s390x"), image.manifest(architecture: Machine.architecture))
    let empty = image.add(Array("{}".utf8))
    let signature = image.add((["config": empty, "layers": []] as Value).json)
    let inner = image.index([foreign, own])
    for (tag, entries) in [("flat", [signature, foreign, own]), ("nested", [foreign, inner]), ("none", [foreign])] {
      let index = image.index(entries)
      image.tag(tag, index)
    }
    let registry = try await MockRegistry(image)
    #expect(await node.pull("\(registry.address)/app:flat") == nil)
    #expect(await node.pull("\(registry.address)/app:nested") == nil)
    #expect(await node.pull("\(registry.address)/app:none")?.contains("no match for platform") == true)
  }

  @Test func `a download that breaks off goes on where it was`() async throws {
    let image = MockImage()
    let registry = try await MockRegistry(image) { request in
      let start = MockRegistry.start(of: request) ?? 0
      guard request.target.segments.last == "\(Digest(of: image.layer))", start < 150_000 else { return nil }
      // Each answer promises the rest and ends early.
      let fields: HTTPFields = ["Content-Range": "bytes \(start)-\(image.layer.count - 1)/\(image.layer.count)"]
      return HTTPResponse(
        status: start == 0 ? 200 : 206, fields: fields,
        body: .stream { writer in
          try await writer.write(Array(image.layer[start...].prefix(30_000)))
          throw ProgramError("cut")
        })
    }
    #expect(await node.pull("\(registry.address)/app:v1") == nil)
    let starts = registry.requests.compactMap(MockRegistry.start)
    #expect(starts.count >= 5 && starts == starts.sorted())
  }

  @Test func `the next agent goes on with what the last one has fetched`() async throws {
    let image = MockImage()
    let digest = Digest(of: image.layer)
    let failing = try await MockRegistry(image) { request in
      guard request.target.segments.last == "\(digest)" else { return nil }
      let part = HTTPResponse(status: 200, body: .bytes(Array(image.layer.prefix(70_000))))
      return MockRegistry.start(of: request) == nil ? part : HTTPResponse(status: 503)
    }
    #expect(await node.pull("\(failing.address)/app:v1")?.contains("status 503") == true)
    let registry = try await MockRegistry(image)
    #expect(await node.pull("\(registry.address)/app:v1") == nil)
    #expect(registry.saw("range") == ["bytes=70000-"])

    // Partial downloads that are damaged, too long, or useless because the registry doesn't support ranges.
    let rangeless = try await MockRegistry(image) { request in
      MockRegistry.start(of: request) == nil ? nil : HTTPResponse(status: 200, body: .bytes(image.layer))
    }
    for (count, source) in [(1_000, registry), (image.layer.count, registry), (999_999, registry), (9, rangeless)] {
      try Disk.write([UInt8](repeating: 1, count: count), to: "\(node.store.incoming)/\(digest.hex)")
      #expect(await node.pull("\(source.address)/app:v1") == nil)
    }
    #expect(Disk.names(in: node.store.incoming).isEmpty)
  }

  @Test func `pulls at the same time fetch a common layer once`() async throws {
    let image = MockImage()
    let registry = try await MockRegistry(image)
    let store = node.store
    try await withThrowingTaskGroup(of: Void.self) { group in
      for number in 1...4 {
        let name = try #require(ImageName("\(registry.address)/app\(number):v1"))
        group.addTask { _ = try await ImagePuller(store: store).pull(name, credentials: []) }
      }
      try await group.waitForAll()
    }
    #expect(registry.requests.count { $0.target.segments.last == "\(Digest(of: image.layer))" } == 1)
  }

  @Test(.needs("zstd"))
  func `zstd layers: several frames, skippable ones, and damage`() async throws {
    func frame(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] {
      try Disk.write(Array(bytes), to: node.path + "/part")
      try Program(path: "/usr/bin/zstd").setUp(["-qf", node.path + "/part"])
      return try Disk.read(node.path + "/part.zst")
    }
    let skippable: [UInt8] = [0x50, 0x2A, 0x4D, 0x18, 2, 0, 0, 0, 7, 7]
    let whole = try await MockRegistry(
      MockImage { try skippable + frame($0.prefix(1_000)) + frame($0.dropFirst(1_000)) + skippable })
    #expect(await node.pull("\(whole.address)/app:v1") == nil)
    let short = try await MockRegistry(MockImage { Array(try frame($0[...]).dropLast(9)) })
    #expect(await node.pull("\(short.address)/app:v1")?.contains("zstd: the stream is truncated") == true)
  }
}
