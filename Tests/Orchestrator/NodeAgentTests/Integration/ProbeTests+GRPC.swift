import Foundation
import HTTPServer
import KubeAPI
import Linux
import Logging
import NIOPosix
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import NodeAgent

extension ProbeTests {
  @Test(.needs("python-clients"))
  func `gRPC: the health service decides`() async throws {
    let server = try PythonHealthServer()
    defer { server.stop() }
    func check(_ service: String) async throws -> ProbeTracker.Outcome {
      try await outcome([
        "grpc": ["port": Value(server.port), "service": Value(service)], "timeoutSeconds": 5,
      ])
    }
    #expect(try await check("") == .success)
    #expect(
      try await check("down") == .failure("service unhealthy (responded with \"NOT_SERVING\")"))
    guard case .failure(let words) = try await check("absent") else {
      Issue.record("an unknown service is healthy")
      return
    }
    #expect(words.hasPrefix("error: health rpc probe failed"))
  }
}

/// A health service in Python's gRPC: serving for "", not for "down", unknown else.
private final class PythonHealthServer {
  static let python: String? = Peers.python?.path

  private static let script = """
    import grpc, sys
    from concurrent import futures
    def check(request, context):
        assert dict(context.invocation_metadata())["user-agent"].startswith("kube-probe/")
        service = request[2:].decode()
        if service == "": return b"\\x08\\x01"
        if service == "down": return b"\\x08\\x02"
        context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
    server = grpc.server(futures.ThreadPoolExecutor(2))
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("grpc.health.v1.Health", {
        "Check": grpc.unary_unary_rpc_method_handler(check)}),))
    print(server.add_insecure_port("127.0.0.1:0"), flush=True)
    server.start()
    sys.stdin.read()
    """

  let port: Int
  private let process: RunningProgram

  init() throws {
    let process = try Program(path: Self.python!).start(["-c", Self.script], input: nil)
    _ = waitUntil(seconds: 30) { process.output.hasSuffix("\n") || !process.isRunning }
    port = try #require(Int(process.output.dropLast()), "\(process.errors)")
    self.process = process
  }

  func stop() { process.kill() }
}
