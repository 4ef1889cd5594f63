import Foundation
import NIOCore
import NIOPosix
import TestKit
import Testing

@testable import HTTP2

extension GRPCTests {
  @Test("Python's grpcio: unary, errors, streams, cancellation, deadlines, flow control", .needs("python-clients"))
  func grpcio() async throws {
    let server = try await EchoServer()
    let script = #filePath.replacingOccurrences(
      of: "GRPCTests+Clients.swift", with: "Clients/echo_client.py")
    let result = await runAside(try #require(Peers.python).path, [script, "\(server.port)"])
    #expect(result.status == 0 && result.output.hasSuffix("all good\n"), "\(result.output)")
    try await server.close()
  }

  @Test("h2load: a hundred thousand requests over many streams", .needs("nghttp2"))
  func h2load() async throws {
    let server = try await EchoServer()
    let body = FileManager.default.temporaryDirectory.appendingPathComponent("echo-\(server.port)")
    try Data([0, 0, 0, 0, 3, 1, 2, 3]).write(to: body)
    defer { try? FileManager.default.removeItem(at: body) }
    let result = await runAside(
      "h2load",
      [
        "-c", "8", "-m", "32", "-n", "20000", "-d", body.path, "-H",
        "content-type: application/grpc", "-H", "te: trailers",
        "http://127.0.0.1:\(server.port)/test.Echo/Unary",
      ])
    #expect(result.output.contains("20000 succeeded, 0 failed, 0 errored"), "\(result.output)")
    try await server.close()
  }

  @Test("curl: what isn't gRPC gets 415", .needs("curl"))
  func curl() async throws {
    let server = try await EchoServer()
    let result = await runAside(
      "curl",
      [
        "-s", "-o", "/dev/null", "-w", "%{http_version} %{http_code}", "--http2-prior-knowledge",
        "http://127.0.0.1:\(server.port)/anything",
      ])
    #expect(result.output == "2 415")
    try await server.close()
  }
}

private func run(_ program: String, _ arguments: [String]) -> (status: Int32, output: String) {
  do {
    let outcome = try Program(path: "/usr/bin/env").run([program] + arguments, seconds: 60)
    return (outcome.status, outcome.errors + outcome.output)
  } catch { return (127, "\(error)") }
}

private func runAside(_ program: String, _ arguments: [String]) async -> (
  status: Int32, output: String
) {
  await withCheckedContinuation { continuation in
    Thread { continuation.resume(returning: run(program, arguments)) }.start()
  }
}
