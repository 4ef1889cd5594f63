import Foundation
import HTTP1Client
import HTTPServer
import HostEnvironment
import KubeAPI
import Logging
import NIOPosix
import Synchronization
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import NodeAgent

/// Probes against real servers on loopback.
@Suite("Probes over the network") struct ProbeTests {
  /// Answers as its paths say, on a port of its own.
  func withServer<Result>(tls: TLSSettings? = nil, _ body: (Int) async throws -> Result) async throws -> Result {
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: tls) { request in
      switch request.target.path {
      case "/ok": return .text(200, "fine")
      case "/agent":
        return .text(request.fields["User-Agent"] == "kube-probe/1.34" ? 200 : 500, "")
      case "/named": return .text(request.fields["Host"] == "inside.test" ? 200 : 500, "")
      case "/moved": return HTTPResponse(status: 302, fields: ["Location": "/ok"])
      case "/lost": return HTTPResponse(status: 302, fields: ["Location": "/bad"])
      case "/away":
        return HTTPResponse(
          status: 302, fields: ["Location": "http://198.51.100.1/"], body: .bytes(Array("gone".utf8)))
      case "/version":
        // Only HTTP/1 has the header `Connection`.
        return .text(300, "http\(request.fields["Connection"] == nil ? 2 : 1) \(request.fields["Referer"] ?? "")")
      case "/to-version": return HTTPResponse(status: 302, fields: ["Location": "version"])
      case "/large": return .text(200, String(repeating: "x", count: 3 << 20))
      case "/circle": return HTTPResponse(status: 302, fields: ["Location": "/circle"])
      case "/slow":
        try? await Task.sleep(for: .seconds(20))
        return .text(200, "late")
      default: return .text(503, "bad")
      }
    }
    let port = try await listener.bind()
    let task = Task { try await listener.run() }
    defer { task.cancel() }
    return try await body(port)
  }

  func outcome(_ probe: Value) async throws -> ProbeTracker.Outcome {
    let settings = try #require(ProbeSettings(probe, ports: [["name": "web", "containerPort": 1]]))
    return await HandlerRunner(runtime: NoRuntime()).probe(
      settings, ContainerID(rawValue: "c"), address: "127.0.0.1")
  }

  @Test func `HTTP: the status decides, redirects are followed on the same host`() async throws {
    try await withServer { (port: Int) async throws -> Void in
      func get(_ path: String, _ headers: Value = []) async throws -> ProbeTracker.Outcome {
        try await outcome([
          "httpGet": ["path": Value(path), "port": Value(port), "httpHeaders": headers]
        ])
      }
      #expect(try await get("/ok") == .success)
      #expect(try await get("ok") == .success)
      // An empty host is the pod's own.
      #expect(try await outcome(["httpGet": ["host": "", "path": "/ok", "port": Value(port)]]) == .success)
      #expect(try await get("/ok?wer=Jürgen K") == .success)
      #expect(try await get("/größe prüfen") == .failure("HTTP probe failed with statuscode: 503"))
      #expect(
        try await get("/ok", [["name": "A", "value": "b\r\nC: d"]])
          == .failure("Get \"http://127.0.0.1:\(port)/ok\": net/http: invalid header field value for \"A\""))
      #expect(try await get("/agent") == .success)
      #expect(try await get("/named", [["name": "Host", "value": "inside.test"]]) == .success)
      #expect(try await get("/moved") == .success)
      #expect(try await get("/away") == .warning("Probe terminated redirects, Response body: gone"))
      #expect(try await get("/bad") == .failure("HTTP probe failed with statuscode: 503"))
      #expect(try await get("/lost") == .failure("HTTP probe failed with statuscode: 503"))
      #expect(
        try await get("/circle")
          == .failure("Get \"http://127.0.0.1:\(port)/circle\": stopped after 10 redirects"))
      #expect(
        try await get("/slow")
          == .failure(
            "Get \"http://127.0.0.1:\(port)/slow\": context deadline exceeded "
              + "(Client.Timeout exceeded while awaiting headers)"))
      #expect(try await outcome(["tcpSocket": ["port": Value(port)]]) == .success)
    }
  }

  @Test func `an HTTPS probe speaks HTTP/2 where the server does`() async throws {
    try await withServer(tls: .untrusted()) { (port: Int) async throws -> Void in
      let cases: [(String, ProbeTracker.Outcome)] = [
        ("agent", .success), ("named", .success), ("large", .success),
        ("bad", .failure("HTTP probe failed with statuscode: 503")),
        (
          "to-version",
          .warning("Probe terminated redirects, Response body: http2 https://127.0.0.1:\(port)/to-version\n")
        ),
      ]
      for (path, expected) in cases {
        let headers = "'httpHeaders':[{'name':'Host','value':'inside.test'},{'name':'Keep-Alive','value':'1'}]"
        let probe = "{'timeoutSeconds':20,'httpGet':{'scheme':'HTTPS','port':\(port),'path':'\(path)',\(headers)}}"
        #expect(try await outcome(json(probe)) == expected)
      }
    }
  }

  @Test func `an HTTPS probe speaks HTTP/1 to a server that chooses no protocol`() async throws {
    let certificates = try TestCertificates()
    try certificates.issueAuthority("own")
    let port = try Loopback.freePort()
    let files = ["-cert", certificates.path("own.crt"), "-key", certificates.path("own.key")]
    let server = try Program(path: "/usr/bin/openssl").start(
      ["s_server", "-www", "-accept", "127.0.0.1:\(port)"] + files)
    defer { withExtendedLifetime(certificates) { server.kill() } }
    _ = waitUntil(seconds: 30) { server.output.contains("ACCEPT") || !server.isRunning }
    #expect(try await outcome(json("{'timeoutSeconds':20,'httpGet':{'scheme':'HTTPS','port':\(port)}}")) == .success)
  }

  @Test func `a server may end its lines as shell scripts do`() async throws {
    for (status, expected) in [
      ("200 OK", ProbeTracker.Outcome.success), ("500 Oh", .failure("HTTP probe failed with statuscode: 500")),
    ] {
      let server = try RudeServer(.answers("HTTP/1.1 \(status)\r\nContent-type: text/plain\n\nok\n"))
      #expect(try await outcome(["httpGet": ["port": Value(server.port)]]) == expected)
      #expect(server.visitors == 1)
    }
  }

  @Test(arguments: [
    ("", "/"), ("/a b/ü", "/a%20b/%C3%BC"), ("/a%20b", "/a%20b"), ("/100%", "/100%25"), ("/a\r\nb", "/a%0D%0Ab"),
    ("/{a}?b={c d}&e=%#f", "/%7Ba%7D?b=%7Bc%20d%7D&e=%"),
  ])
  func `a path is escaped once`(path: String, expected: String) {
    #expect(HandlerRunner.requestTarget(path) == expected)
    #expect(HandlerRunner.requestTarget(expected) == expected)
  }

  @Test func `a response counts once its body, or the first 10 KiB, has come`() async throws {
    let cases: [(String, ProbeTracker.Outcome, Int)] = [
      ("200 OK\r\nContent-Length: 9\r\n\r\nshort", .unknown("unexpected EOF"), 3),
      ("200 OK\r\nContent-Length: 99999\r\n\r\n" + String(repeating: "x", count: 11_000), .success, 1),
      ("304 Same\r\n\r\n", .warning("Probe terminated redirects, Response body: "), 1),
    ]
    for (response, expected, requests) in cases {
      let server = try RudeServer(.answers("HTTP/1.1 \(response)"))
      let found = try await outcome(["httpGet": ["port": Value(server.port)], "timeoutSeconds": 20])
      #expect((found, server.visitors) == (expected, requests))
    }
  }

  @Test func `a hook lasts until its body has ended`() async throws {
    let pieces = Atomic(0)
    let body: HTTPResponse.Body = .stream { writer in
      while pieces.add(1, ordering: .relaxed).newValue < 20 {
        try await writer.write([46])
        try await Task.sleep(for: .milliseconds(1))
      }
    }
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: nil) { _ in HTTPResponse(status: 200, body: body) }
    let hook = ContainerHandler(["httpGet": ["port": Value(try await listener.bind())]], ports: [])!
    let server = Task { try await listener.run() }
    defer { server.cancel() }
    try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: nil)
    let written: Int = pieces.load(ordering: .relaxed)
    #expect(written == 20)
  }

  @Test func `a probe's deadline ends a silent handshake and a silent RPC`() async throws {
    let server = try RudeServer(.silent)
    let get = ContainerHandler.HTTPGet(port: .init(text: "", number: nil), path: "", headers: [])
    var request = HTTPHandlerRequest(get, address: "127.0.0.1", port: server.port, userAgent: "")
    (request.target.isSecure, request.offersHTTP2) = (true, true)
    await #expect(throws: HTTPClientError.self) { _ = try await request.send(until: .now + .milliseconds(20)) }
    let found = await GRPCHealthCheck.run(
      host: "127.0.0.1", port: server.port, service: "", userAgent: "", timeout: .milliseconds(20))
    withExtendedLifetime(server) {}
    #expect("\(found)".hasPrefix("failure(\"timeout: "))
  }

  @Test func `a chain of redirects has ten requests`() async throws {
    let server = try RudeServer(.answers("HTTP/1.1 302 Found\r\nLocation: again\r\n\r\n"))
    _ = try await outcome(["httpGet": ["port": Value(server.port)], "timeoutSeconds": 20])
    #expect(server.visitors == 10)
  }

  @Test func `a cancelled hook doesn't wait for its server`() async throws {
    let server = try RudeServer(.silent)
    let hook = try #require(ContainerHandler(["httpGet": ["port": Value(server.port)]], ports: []))
    let task = Task {
      try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: nil)
    }
    for _ in 0..<5_000 where server.visitors == 0 { try await Task.sleep(for: .milliseconds(2)) }
    task.cancel()
    await #expect(throws: CancellationError.self) { try await task.value }
    #expect(server.visitors == 1)
  }

  @Test func `only a program that ran can fail a probe`() async throws {
    let settings = try #require(ProbeSettings(["exec": ["command": ["a", "b"]]], ports: []))
    let cases: [(Result<ExecEnd, ExecTimeout>, ProbeTracker.Outcome)] = [
      (.success(.exited(0)), .success), (.success(.exited(127)), .failure("")),
      (.success(.failed("not found")), .unknown("not found")),
      (.failure(ExecTimeout()), .failure("command timed out: \"a b\" timed out after 1s")),
    ]
    for (end, expected) in cases {
      let runner = HandlerRunner(runtime: NoRuntime(execution: { try end.get() }))
      #expect(await runner.probe(settings, ContainerID(rawValue: "c"), address: nil) == expected)
    }
  }

  @Test func `a hook falls back from HTTPS to HTTP, and a probe doesn't`() async throws {
    let server = try RudeServer(.answers("HTTP/1.1 200 OK\r\n\r\n"))
    let get: Value = ["httpGet": ["scheme": "HTTPS", "port": Value(server.port)], "timeoutSeconds": 20]
    let hook = try #require(ContainerHandler(get, ports: []))
    let warning = try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: nil)
    #expect(warning?.reason == "LifecycleHTTPFallback")
    let found = try await outcome(get)
    #expect(found == .failure("Get \"https://\(server.endpoint)/\": http: server gave HTTP response to HTTPS client"))
  }

  @Test func `nobody listens`() async throws {
    #expect(
      try await outcome(["httpGet": ["port": "web"]])
        == .failure(
          "Get \"http://127.0.0.1:1/\": dial tcp 127.0.0.1:1: connect: connection refused"))
    #expect(
      try await outcome(["tcpSocket": ["port": 1]])
        == .failure("dial tcp 127.0.0.1:1: connect: connection refused"))
    #expect(
      try await outcome(["tcpSocket": ["port": "none"]])
        == .unknown("couldn't find port: none"))
    #expect(
      try await outcome(["grpc": ["port": 1]])
        == .failure("timeout: failed to connect service \"127.0.0.1:1\" within 1s: context deadline exceeded"))
  }

  @Test func `a hook has done its part with any answer, at the end of all redirects`() async throws {
    try await withServer { (port: Int) async throws -> Void in
      func ask(_ path: String) async throws {
        let hook = try #require(ContainerHandler(["httpGet": ["path": Value(path), "port": Value(port)]], ports: []))
        try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: "127.0.0.1")
      }
      for path in ["/ok", "/bad", "/moved", "/lost", "/away"] { try await ask(path) }
      await #expect(throws: HandlerRunner.HookFailure.self) { try await ask("/circle") }
    }
    let hook = try #require(ContainerHandler(["httpGet": ["port": 1]], ports: []))
    await #expect(throws: (any Error).self) {
      try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: "127.0.0.1")
    }
  }

  @Test func `a hook may sleep for longer than the clock can tell`() async throws {
    let hook = try #require(ContainerHandler(["sleep": ["seconds": Value(Int64.max)]], ports: []))
    let sleep = Task {
      try await HandlerRunner(runtime: NoRuntime()).hook(hook, ContainerID(rawValue: "c"), address: nil)
    }
    try await Task.sleep(for: .milliseconds(20))
    sleep.cancel()
    await #expect(throws: CancellationError.self) { try await sleep.value }
  }

  @Test func `a probe has Kubernetes' defaults`() throws {
    let settings = try #require(ProbeSettings(["exec": ["command": ["x"]]], ports: []))
    #expect(settings.handler == .execute(["x"]))
    #expect(settings.initialDelaySeconds == 0)
    #expect(settings.periodSeconds == 10)
    #expect(settings.timeoutSeconds == 1)
    #expect(settings.successThreshold == 1)
    #expect(settings.failureThreshold == 3)
    #expect(ProbeSettings(nil, ports: []) == nil)
  }
}
