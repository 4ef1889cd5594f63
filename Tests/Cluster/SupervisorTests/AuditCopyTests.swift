import Foundation
import Linux
import Machines
import Testing

@Suite final class AuditCopyTests {
  private let directory: String = NSTemporaryDirectory() + "martlet-" + UUID().uuidString

  init() throws { try Disk.makeDirectories(directory, mode: 0o700) }
  deinit { try? Disk.removeTree(directory) }

  private func policy(_ level: String) -> String {
    "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: \(level)}]}"
  }

  private func read(level: String, _ flags: String...) throws -> AuditCopy {
    let path = directory + "/own.yaml"
    try Disk.write(Array(policy(level).utf8), to: path)
    // A child that another test is starting may hold the file's descriptor for a moment.
    for _ in 0..<1_000 {
      if let copy = try AuditCopy(arguments: ["--audit-policy-file=\(path)", "--audit-log-path=/own.log"] + flags) {
        return copy
      }
      usleep(10_000)
    }
    throw CancellationError()
  }

  @Test func `a copy has the policy and the mode, but a log of its own`() throws {
    let (copy, root) = (try read(level: "Metadata", "--audit-log-mode=blocking"), directory + "/copy")
    try copy.install(below: root)
    #expect(try Disk.read(root + "/policy.yaml") == Array(policy("Metadata").utf8))
    #expect(
      copy.arguments(below: root, log: "/logs/apiserver") == [
        "--audit-policy-file=\(root)/policy.yaml", "--audit-log-path=/logs/apiserver-audit.log",
        "--audit-log-mode=blocking",
      ])
  }

  @Test func `only new settings need a restart, and a bad policy isn't shared`() throws {
    let first = try read(level: "Metadata")
    #expect(try read(level: "Request").canReplace(first))
    #expect(try !read(level: "Metadata", "--audit-log-maxsize=5").canReplace(first))
    #expect(throws: (any Error).self) { try self.read(level: "Everything") }
    #expect(throws: (any Error).self) { try AuditCopy(arguments: ["--audit-policy-file=/dev/null"]) }
  }
}
