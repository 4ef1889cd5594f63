import Foundation
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// Certificates that are about to end while the server runs.
@Suite("The server's certificate", .timeLimit(.minutes(1)), .needs("curl", "openssl"))
struct CertificateRenewalTests {
  @Test("is renewed while it runs, for connections to come; those that are open go on")
  func renewal() async throws {
    let server = try await ServerFixture(store: MemoryStore()) {
      $0.certificateInterval = .milliseconds(100)
    }
    let first = try await serial(server)
    #expect(try await serial(server) == first)
    let watch = try Shell.start(
      "exec curl -sk -H \"Authorization: Bearer $(cat \(server.directory.path)/pki/admin.token)\" "
        + "'https://127.0.0.1:\(server.port)/api/v1/namespaces?watch=1&timeoutSeconds=30'")
    // One that was made a year ago, of whose life a tenth is left.
    let other = try ClusterPKI(
      directory: server.directory.path, now: Date() - 365 * 86_400, validity: 400 * 86_400)
    for name in ["apiserver.crt", "apiserver.key"] {
      try FileManager.default.removeItem(atPath: "\(server.directory.path)/pki/\(name)")
    }
    let old = try other.ensureServer(hosts: ["localhost", "127.0.0.1"]).certificatePEM
    var second = first
    for _ in 0..<200 where second == first {
      try await Task.sleep(for: .milliseconds(50))
      second = try await serial(server)
    }
    #expect(second != first)
    let path = server.directory.path + "/pki/apiserver.crt"
    for _ in 0..<200 where try String(contentsOfFile: path, encoding: .utf8) == old {
      try await Task.sleep(for: .milliseconds(50))
    }
    #expect(try String(contentsOfFile: path, encoding: .utf8) != old)
    #expect(watch.isRunning)
    watch.kill()
    await server.stop()
  }

  private func serial(_ server: ServerFixture) async throws -> String {
    let outcome = try await Shell.runApart(
      "openssl s_client -connect 127.0.0.1:\(server.port) </dev/null 2>/dev/null "
        + "| openssl x509 -noout -serial")
    #expect(outcome.output.hasPrefix("serial="), "\(outcome.output)")
    return outcome.output
  }
}
