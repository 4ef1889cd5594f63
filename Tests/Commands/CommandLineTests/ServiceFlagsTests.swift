import Testing

@testable import ClusterCommands

@Suite struct ServiceFlagsTests {
  private static let audit: String = "--extra-config=apiserver.audit-log-path=/var/log/audit"

  private func line(_ text: String) -> [String] { ["up"] + text.split(separator: " ").map(String.init) }

  @Test(arguments: [
    ("--etcd-s3 --etcd-s3-bucket b \(audit)", "--max-pods 9", "--etcd-s3 --etcd-s3-bucket b \(audit)", ""),
    ("--max-pods 1 --no-node", "--max-pods=9", "--no-node", "--max-pods 1"),
    ("--max-pods 1 --tls-san a", "--max-pods=1 --tls-san a --tls-san b", "", ""),
    ("--node-ip 10.0.0.1", "--advertise-address 10.0.0.2", "", "--node-ip 10.0.0.1"),
    ("\(audit) --extra-config node.v=1", "--extra-config node.v=2", audit, "--extra-config node.v=1"),
    ("--etcd-s3 --etcd-s3-bucket b --no-node", "--unset-flag etcd-s3", "--no-node", "--etcd-s3 --etcd-s3-bucket b"),
    ("\(audit) --no-node", "--unset-flag apiserver.audit-log-path", "--no-node", audit),
    ("\(audit) --no-node", "--unset-flag all", "", "\(audit) --no-node"),
    ("--oidc-client-id c --no-node", "--unset-access oidc", "--no-node", "--oidc-client-id c"),
    ("--join https://a:6443 --control-plane --unset-access all --rehearsal-pods --keep-pods", "", "", ""),
    ("--node-argument --bridge --node-argument b", "--bridge", "--node-argument --bridge --node-argument b", ""),
  ])
  func `the service keeps what a command doesn't replace`(stored: String, given: String, kept: String, dropped: String)
  {
    let flags = ServiceFlags(stored: line(stored), given: line(given + " --service"))
    #expect(["up"] + flags.kept.flatMap(\.words) == line(kept))
    #expect(["up"] + flags.dropped.flatMap(\.words) == line(dropped))
  }

  @Test func `the service's command line has no --unset-flag`() {
    #expect(ServiceFlags.withoutUnsetting(line("--unset-flag a --nodes 2 --unset-flag=all")) == line("--nodes 2"))
  }

  @Test func `relative paths are told from other values`() {
    let flags = ServiceFlags.flags(
      in: line("--etcd-snapshot-dir new --preload-image here --config /etc/a --cluster-cidr 10.0.0.0/16 \(Self.audit)"))
    #expect(flags.map { $0.isRelativePath { $0 == "here" } } == [true, true, false, false, false])
  }
}
