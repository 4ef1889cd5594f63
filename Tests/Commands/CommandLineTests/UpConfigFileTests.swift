import ArgumentParser
import DeclaredFlags
import Foundation
import Machines
import TestKit
import Testing

@testable import ClusterCommands

@Suite struct UpConfigFileTests {
  private func options(_ text: String, _ given: String..., encoding: String.Encoding = .utf8) throws -> UpOptions {
    let folder = TestFolder()
    try #require(text.data(using: encoding)).write(to: URL(fileURLWithPath: folder.path + "/up.yaml"))
    let arguments = try UpConfigFile.expand(["up", "--config", folder.path + "/up.yaml"] + given)
    withExtendedLifetime(folder) {}
    return try UpOptions(UpCommand.parse(Array(arguments.dropFirst())))
  }

  @Test func keysAreFlagsAndTheCommandLineOverridesThem() throws {
    let text =
      "# Saved on Windows\r\nnode-label:\r\n  - a=1.10\r\n  - b=no\r\nmax-pods: 200\r\n"
      + "expose-metrics: True\r\nkeep-pods: false\r\nnode-name:\r\n"
    let all = try options(text, encoding: .utf16)
    #expect(all.extra["node"] == ["--node-labels=a=1.10", "--node-labels=b=no", "--max-pods=200"])
    #expect(all.flags.exposeMetrics && !all.flags.keepPods)
    #expect(
      try options(text, "--node-labels=c=d", "--max-pods", "7").extra["node"] == ["--node-labels=c=d", "--max-pods=7"])
    #expect(try options("---\n# nothing yet\n").extra["node"] == [])
  }

  @Test(arguments: [
    ("max-pod: 1", "--max-pods"), ("max-pod:", "max-pod"), ("max-pods: many", "many"),
    ("keep-pods: maybe", "true or false"),
    ("node-label: {a: b}", "list"), ("- a", "mapping"), ("a: [", "line"), ("service: true", "command line"),
    ("--max-pods: 1", "dashes"), ("max-pods: 1\nmax-pods: 2", "max-pods"), ("max-pods: [1, 2]", "not a list"),
  ])
  func aFaultNamesTheFile(text: String, reason: String) {
    let message = String(describing: #expect(throws: (any Error).self) { try options(text) })
    #expect(message.contains("up.yaml") && message.contains(reason))
  }

  @Test func everyFlagWorksAsAKey() throws {
    let folder = TestFolder()
    let flags = UpCommand.declaredFlags.filter {
      !["config", "service", "token"].contains($0.key) && !$0.key.hasSuffix("-key")
    }
    #expect(flags.count > 90)
    for (name, kind) in flags {
      let value =
        ["logging-format": "json", "path-probes": "true"][name] ?? (kind == .number || kind == .text ? "1" : "true")
      try "\(name): \(value)".write(toFile: folder.path + "/up.yaml", atomically: false, encoding: .utf8)
      let expected = [kind == .nothing ? "--\(name)" : "--\(name)=\(value)"]
      #expect(try UpConfigFile(path: folder.path + "/up.yaml").arguments(of: name) == expected)
    }
  }

  @Test func keysThatBelongTogetherAndListsOfRangesWork() throws {
    let all = try options(
      "etcd-s3: true\netcd-s3-bucket: backups\netcd-s3-unencrypted: true\ncluster-cidr: [10.42.0.0/16, 'fd00:42::/56']")
    #expect(all.flags.clusterCidr == "10.42.0.0/16,fd00:42::/56")
    #expect(all.snapshotFlags?.contains { $0.contains("backups") } == true)
  }

  @Test func k3sKeysAreTranslatedOrAllReportedAtOnce() throws {
    let all = try options(
      "cluster-init: true\nwrite-kubeconfig-mode: 0644\ndisable: [traefik, servicelb]\nkubelet-arg: [--max-pods=9]\n"
        + "service-node-port-range: 80-9000\ndisable-network-policy: true")
    #expect(all.flags.noIngress && all.flags.noNetworkPolicy && all.extra["node"] == ["--max-pods=9"])
    #expect(all.extra["apiserver"] == ["--service-node-port-range=80-9000", "--write-kubeconfig-mode=0644"])
    #expect(all.extra["controllers"] == ["--load-balancer=false"])
    let renamed = try options("flannel-backend: host-gw\nhttps-listen-port: 7443\nsecrets-encryption: false")
    #expect(renamed.apiPorts == [7443] && renamed.extra["node"]?.contains("--pod-network=routes") == true)
    #expect(try options("disable: local-storage").extra["apiserver"] == ["--local-storage-class=false"])
    let error = #expect(throws: (any Error).self) {
      try options("flannel-backend: wireguard-native\ntoken: secret\ndisable: coredns")
    }
    #expect(["pod-network", "token create", "kube-dns"].allSatisfy(String(describing: error).contains))
  }
}
