import Foundation
import TestKit
import Testing

@testable import StoreMember

@Suite struct CutOverChecksTests {
  func flags(_ line: String, environment: [String] = []) throws -> ServerFlags {
    try ServerFlags(
      arguments: ["etcd"] + line.split(separator: " ").map(String.init), environment: environment, processID: getpid())
  }

  /// The findings' names; those of warnings in parentheses.
  func findings(etcd: String?, member: String) throws -> String {
    try CutOverChecks(member: flags(member), etcd: etcd.map { try flags($0) }).findings
      .map { $0.isRefusal ? $0.name : "(\($0.name))" }.joined(separator: " ")
  }

  @Test(arguments: [
    ("--auto-compaction-retention=1", "", "auto-compaction-retention"),
    ("--auto-compaction-retention=1", "--auto-compaction-retention=60m", ""),
    ("--auto-compaction-retention=0", "", ""),
    ("--auto-compaction-retention=1", "--auto-compaction-retention=2", "(auto-compaction-retention)"),
    (
      "--auto-compaction-mode revision --auto-compaction-retention 9", "--auto-compaction-retention=9",
      "auto-compaction-mode"
    ),
    ("-max-request-bytes 0x400000 --max-txn-ops=129", "", "max-request-bytes max-txn-ops"),
    ("--max-txn-ops=128 --quota-backend-bytes=0", "--max-request-bytes=4000000", ""),
    ("", "--max-txn-ops=100", "(max-txn-ops)"),
    ("--quota-backend-bytes -1", "--quota-backend-bytes=8000000000", "(quota-backend-bytes)"),
    ("--election-timeout=5000", "", "(election-timeout)"),
    ("--auth-token=jwt,ttl=5m", "", "auth-token"),
    ("--tls-min-version=TLS1.3", "", "tls-min-version"),
    ("--experimental-watch-progress-notify-interval=5s", "", "(watch-progress-notify-interval)"),
    ("--listen-client-urls=http://127.0.0.1:2379", "", ""),
    ("--listen-client-urls=http://127.0.0.1:2379,http://127.0.0.2:2379", "", "(listen-client-urls)"),
    ("--listen-client-urls=https://127.0.0.1:2379", "", "(listen-client-urls)"),
    ("--listen-client-urls=http://0.0.0.0:2379", "", "(listen-client-urls)"),
    ("", "--listen-client-urls=http://0.0.0.0:2379", ""),
    ("--listen-metrics-urls=http://127.0.0.1:2381", "", "(listen-metrics-urls)"),
    ("--cors=https://a.test --host-whitelist=a.test", "--cors=*", "(cors) host-whitelist"),
    ("--cors=*", "", ""),
    (
      "--listen-client-urls=https://127.0.0.1:1 --client-cert-auth",
      "--listen-client-urls=https://127.0.0.1:1,http://127.0.0.1:2 --client-cert-auth", "listen-client-urls"
    ),
    (
      "--listen-client-urls=https://127.0.0.1:1,http://127.0.0.1:2 --client-cert-auth",
      "--listen-client-urls=https://127.0.0.1:1,http://0.0.0.0:2 --client-cert-auth", "listen-client-urls"
    ),
  ])
  func droppedFlagsAreNamed(etcd: String, member: String, expected: String) throws {
    #expect(try findings(etcd: etcd, member: member) == expected)
    #expect(try findings(etcd: etcd, member: etcd) == "")
  }

  @Test func anEtcdThatIsNotFoundRefusesTheCutOver() throws {
    let member = try flags("--listen-client-urls=http://127.0.0.1:\(try Loopback.freePort())")
    let findings = CutOverChecks(member: member, clusterID: 1).findings
    #expect(findings.map(\.name) == ["etcd-process"] && findings[0].isRefusal)
  }

  @Test func flagsComeFromVariablesOrAFile() throws {
    let given = try flags("--client-cert-auth --name b", environment: ["ETCD_MAX_TXN_OPS=7", "ETCD_NAME=a", "HOME=/"])
    #expect(given.values == ["client-cert-auth": "true", "name": "b", "max-txn-ops": "7"])
    let folder = TestFolder()
    try "quota-backend-bytes: 8e+09\nclient-transport-security: {client-cert-auth: yes}\n"
      .write(toFile: "\(folder.path)/etcd.yaml", atomically: false, encoding: .utf8)
    let read = try flags("--max-txn-ops=7", environment: ["ETCD_CONFIG_FILE=\(folder.path)/etcd.yaml"])
    #expect(read.number("quota-backend-bytes") == 8_000_000_000 && read.isOn("client-cert-auth"))
    #expect(read.number("max-txn-ops") == nil)
    #expect(throws: (any Error).self) { try flags("--config-file=\(folder.path)/none") }
  }

  @Test(arguments: [
    ("127.0.0.11:2379", [1]), ("127.0.0.13:2379", []), ("[::1]:2379", [4]), ("0.0.0.0:2379", [1, 2, 4]),
    ("127.0.0.1:2380", [5]),
  ])
  func onlyTheEtcdOnTheMembersAddressIsFound(address: String, inodes: [Int]) throws {
    let table = """
      sl local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode
      0: 0B00007F:094B 00000000:0000 0A 0:0 0:0 0 0 0 1
      1: 0C00007F:094B 00000000:0000 0A 0:0 0:0 0 0 0 2
      2: 0B00007F:094B 0100007F:9000 01 0:0 0:0 0 0 0 3
      0: 00000000000000000000000001000000:094B 0:0000 0A 0:0 0:0 0 0 0 4
      1: 00000000000000000000000000000000:094C 0:0000 0A 0:0 0:0 0 0 0 5
      """
    let found = EtcdProcess.listeners(on: [try Endpoint("http://\(address)", flag: "")], table: TCPTable(text: table))
    #expect(found == Set(inodes.map { "socket:[\($0)]" }))
  }
}
