import HTTP1Client
import HTTPServer
import KubeAPI
import TestKit
import Testing

@testable import RequestHandlers

/// Requests that go through the API server to pods.
@Suite("A proxied request", .timeLimit(.minutes(1)), .needs("curl"))
struct ProxyTests {
  @Test(
    "names a scheme, a pod or Service, and a port",
    arguments: [
      ("web", "http web "), ("web:", "http web "), ("web:8080", "http web 8080"),
      ("https:web:tls", "https web tls"), ("http:web:", "http web "), (":web:80", "http web 80"),
      ("ftp:web:21", nil), ("", nil), (":80", nil), ("a:b:c:d", nil),
    ] as [(String, String?)])
  func names(_ text: String, _ expected: String?) {
    let target = ProxyTarget(text)
    #expect(target.map { "\($0.isSecure ? "https" : "http") \($0.name) \($0.port)" } == expected)
  }

  @Test("goes to a pod's own address, at the first port that it tells of")
  func podAddress() throws {
    func address(_ target: String, _ host: String, ports: Value = []) throws -> String {
      let pod: Value = [
        "spec": ["containers": [["name": "a"], ["name": "b", "ports": ports]]],
        "status": ["podIP": Value(host), "podIPs": [["ip": Value(host)]]],
      ]
      let found = try #require(ProxyTarget(target)).address(ofPod: pod)
      return "\(found.host) \(found.port)"
    }
    let ports: Value = [["containerPort": 8080], ["containerPort": 9090]]
    #expect(try address("web", "10.1.2.3", ports: ports) == "10.1.2.3 8080")
    #expect(try address("web:9090", "fd00::7", ports: ports) == "fd00::7 9090")
    #expect(try address("web", "10.1.2.3") == "10.1.2.3 80")
    #expect(try address("https:web:", "10.1.2.3") == "10.1.2.3 443")
    for host in [
      "", "127.0.0.1", "::1", "::ffff:127.0.0.1", "169.254.169.254", "fe80::1", "224.0.0.1",
      "ff02::1",
      "0.0.0.0", "::",
    ] {
      let error = #expect(throws: StatusError.self) { try address("web", host) }
      #expect(error?.message == "address not allowed", "\(host)")
    }
    for port in ["0", "65536", "http", "-1"] {
      #expect(throws: StatusError.self) { try address("web:\(port)", "10.1.2.3") }
    }
  }

  @Test("finds a Service's port by number or name, and the only one by neither")
  func servicePort() throws {
    func name(_ text: String, _ ports: Value) throws -> String {
      try ServiceEndpoints.portName(
        of: ["metadata": ["name": "web"], "spec": ["ports": ports]], text)
    }
    let two: Value = [["name": "http", "port": 80], ["name": "tls", "port": 443]]
    #expect(try name("443", two) == "tls")
    #expect(try name("http", two) == "http")
    #expect(try name("", two) == "")
    #expect(try name("", [["name": "http", "port": 80]]) == "http")
    #expect(try name("80", [["port": 80]]) == "")
    #expect(throws: ServiceEndpoints.Trouble.noPort(81, service: "web")) { try name("81", two) }
  }

  private static let prefix = "/api/v1/namespaces/ns/pods/web:80/proxy"

  private func exchange(
    _ method: String, _ rest: String, _ fields: HTTPFields = [:]
  ) throws -> ProxyExchange {
    let target = try #require(RequestTarget(Self.prefix + rest))
    return ProxyExchange(
      HTTPRequest(
        method: method, target: target, fields: fields, body: [],
        connection: ConnectionFacts(
          peerAddress: "10.9.9.9:5000", isSecure: true, clientCertificate: nil)),
      to: .init(host: "10.1.2.3", port: 80), behind: 7)
  }

  @Test("keeps its path and query as they were written")
  func path() throws {
    #expect(try exchange("GET", "/a%2Fb//c/?x=%20&y").outgoing.target == "/a%2Fb//c/?x=%20&y")
    #expect(try exchange("GET", "/").outgoing.target == "/")
    #expect(try exchange("POST", "?x").outgoing.target == "/?x")
    #expect(try exchange("GET", "/é").outgoing.target == "/%c3%a9")
    #expect(try exchange("GET", #"/?q=up{a="b"}"#).outgoing.target == "/?q=up%7Ba=%22b%22%7D")
    #expect(try exchange("GET", "?x=1").redirection?.fields["Location"] == Self.prefix + "/?x=1")
    #expect(try exchange("GET", "/").redirection == nil)
    #expect(try exchange("POST", "").redirection == nil)
  }

  @Test("tells a pod what its client said, but not by what it is known here")
  func headers() throws {
    let exchange = try exchange(
      "GET", "/a",
      [
        "Accept": "text/html", "Authorization": "Bearer secret", "Impersonate-User": "root",
        "Connection": "keep-alive, X-Hop", "X-Hop": "1", "X-Remote-User": "root", "Cookie": "a=b",
        "Host": "here:6443",
      ])
    #expect(
      exchange.outgoing.headers.map { "\($0.name): \($0.value)" } == [
        "accept: text/html", "cookie: a=b", "host: here:6443", "x-forwarded-for: 10.9.9.9",
        "x-forwarded-uri: \(Self.prefix)/a",
      ])
  }

  @Test(
    "comes back with redirections that lead through this server again",
    arguments: [
      ("/login", prefix + "/login"), ("http://10.1.2.3:80/login?a", prefix + "/login?a"),
      ("https://here:6443", prefix + "/"), ("login", "login"), ("//elsewhere/a", "//elsewhere/a"),
      ("http://10.1.2.30/a", "http://10.1.2.30/a"), (prefix + "/a", prefix + "/a"),
    ])
  func location(_ text: String, _ expected: String) throws {
    #expect(try exchange("GET", "/", ["Host": "here:6443"]).location(text) == expected)
  }

  @Test("passes pages on with links that lead through this server again")
  func pageLinks() throws {
    let exchange = try exchange("GET", "/")
    let page = """
      <!DOCTYPE html><!-- <a href="/old"> --><HTML><link rel=x href='/a.css'><script>"<a href='/b'>"</script>
      <img alt="a > b" src=/c.png><p title="/d"><A HREF="/e?f=1&amp;g">1 < 2</A><a href="h">
      <a href="http://10.1.2.3/i"><a href="https://example.com/j"><a href
      """
    let expected = """
      <!DOCTYPE html><!-- <a href="/old"> --><HTML><link rel=x href='@/a.css'><script>"<a href='/b'>"</script>
      <img alt="a > b" src=@/c.png><p title="/d"><A HREF="@/e?f=1&amp;g">1 < 2</A><a href="h">
      <a href="@/i"><a href="https://example.com/j"><a href
      """.replacing("@", with: Self.prefix)
    // However the page is cut.
    for size in [1, 2, 3, 7, 64, 10_000] {
      var links = PageLinks { exchange.location($0) }
      var output: [UInt8] = []
      let bytes = Array(page.utf8)
      for start in stride(from: 0, to: bytes.count, by: size) {
        output += links.take(Array(bytes[start..<min(start + size, bytes.count)]))
      }
      output += links.finish()
      #expect(String(decoding: output, as: UTF8.self) == expected, "pieces of \(size) bytes")
    }
    // What begins as a tag and never ends isn't kept, nor read again and again.
    var links = PageLinks { exchange.location($0) }
    let endless = Array(String(repeating: "<a", count: 40_000).utf8)
    #expect(links.take(endless) == endless)
  }

  private static let manifests = """
    apiVersion: v1
    kind: Pod
    metadata:
      name: web
    spec:
      containers:
      - name: main
        image: example
    ---
    apiVersion: v1
    kind: Service
    metadata:
      name: web
    spec:
      ports:
      - name: http
        port: 80
    """

  @Test("reaches a Service's pod, whatever its method", .needs("kubectl"))
  func service() async throws {
    var policy = HTTPListener.Policy()
    policy.streamsBody = { _, target in target == "/count" }
    let pod = HTTPListener(address: "127.0.0.1", port: 0, tls: nil, policy: policy) { request in
      if let body = request.stream {
        var count = 0
        while let piece = try? await body.next() { count += piece.count }
        return .text(200, "\(count) bytes")
      }
      if request.fields["Upgrade"] == "greeting" {
        return HTTPResponse(
          status: 101, fields: ["Connection": "Upgrade", "Upgrade": "greeting"],
          body: .upgrade(.bytes) { stream in try? await stream.write(Array("hello".utf8)) })
      }
      let body = String(decoding: request.body, as: UTF8.self)
      return .text(
        418, "\(request.method) \(request.target.rawPath)?\(request.target.rawQuery) \(body)")
    }
    let port = try await pod.bind()
    let running = Task { try await pod.run() }
    let store = MemoryStore()
    let server = try await ServerFixture(store: store)
    let result: Result<Void, any Error>
    do {
      let endpoint: Value = [
        "addresses": ["127.0.0.1"], "targetRef": ["kind": "Pod", "namespace": "default", "name": "web"],
      ]
      try await store.place([endpoint], at: ["name": "http", "port": Value(port)], of: "web")
      try await check(server, port)
      result = .success(())
    } catch { result = .failure(error) }
    await server.stop()
    running.cancel()
    try await running.value
    try result.get()
  }

  private func check(_ server: ServerFixture, _ port: Int) async throws {
    let made = try await Shell.runApart(
      "kubectl create -f - && kubectl patch pod web --subresource=status --type=merge "
        + "-p '{\"status\":{\"podIP\":\"127.0.0.1\",\"podIPs\":[{\"ip\":\"127.0.0.1\"}]}}'",
      input: Self.manifests, environment: server.environment)
    #expect(made.code == 0, "\(made.output)")
    func call(_ path: String, _ options: String = "") async throws -> String {
      try await Shell.runApart(
        "curl -sk -i \(options) -H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\" "
          + "'https://127.0.0.1:\(server.port)/api/v1/namespaces/default/\(path)'"
      ).output
    }
    var answer = ""
    // The cache tells of the pod a moment later.
    for _ in 0..<100 where !answer.contains("418") {
      answer = try await call("services/web:80/proxy/a%2Fb/?timeout=x", "-X PUT -d text")
    }
    #expect(answer.contains("418"))
    #expect(answer.hasSuffix("\r\n\r\nPUT /a%2Fb/?timeout=x text\n"))
    // More than the API server takes itself.
    let file = "\(server.directory.path)/zeros"
    #expect(try await Shell.runApart("head -c 5000000 /dev/zero > '\(file)'").code == 0)
    // Without a word curl speaks HTTP/2, as clients in Go do.
    for version in ["--http1.1", ""] {
      let counted = try await call(
        "services/web/proxy/count", "\(version) --max-time 20 --data-binary '@\(file)'")
      #expect(counted.hasSuffix("\r\n\r\n5000000 bytes\n"), "\(version): \(counted.suffix(500))")
    }
    let upgraded = try await call(
      "services/web/proxy/",
      "--http1.1 --max-time 20 -H 'Connection: Upgrade' -H 'Upgrade: greeting'")
    #expect(upgraded.hasPrefix("HTTP/1.1 101 "))
    #expect(upgraded.hasSuffix("\r\n\r\nhello"))
    #expect(try await call("services/web/proxy").contains("/services/web/proxy/\r\n"))
    #expect(
      try await call("services/web:81/proxy/").contains(
        #"no service port 81 found for service \"web\""#))
    #expect(
      try await call("services/web:tls/proxy/").contains(
        #"no endpoints available for service \"web\""#))
    #expect(try await call("services/other/proxy/").contains(#"services \"other\" not found"#))
    // A pod may say that it is here; only a Service may lead there, whose endpoint the pod is.
    #expect(try await call("pods/web:\(port)/proxy/").contains("address not allowed"))
  }
}
