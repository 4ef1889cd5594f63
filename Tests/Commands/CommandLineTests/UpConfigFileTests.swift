import ArgumentParser
import DeclaredFlags
import Foundation
import Machines
import StoreCommands
import TestKit
import Testing

@testable import ClusterCommands

@Suite struct UpConfigFileTests {
  private func options(_ text: String, _ given: String..., encoding: String.Encoding = .utf8) throws -> UpOptions {
    let folder = TestFolder()
    try #require(text.data(using: encoding)).write(to: URL(fileURLWithPath: folder.path + "/up.yaml"))
    defer { withExtendedLifetime(folder) {} }
    return try options(of: ["up", "--config", folder.path + "/up.yaml"] + given)
  }

  private func options(of given: [String]) throws -> UpOptions {
    let arguments: [String] = try UpConfigFile.expand(given)
    do { return try UpOptions(UpCommand.parse(Array(arguments.dropFirst()))) } catch {
      try UpConfigFile.blameKeys(for: given)
      throw error
    }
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
    ("selinux: yes please", "true or false"), ("kubelet-arg: ['=4']", "NAME=VALUE"),
    ("extra-config: node.=4", "PART.FLAG=VALUE"), ("default-local-storage-path: /dev/null", "not a directory"),
    ("default-local-storage-path: /dev/null/a\ndocker: true", "/dev/null is not a directory"),
  ])
  func aFaultNamesTheFile(text: String, reason: String) {
    let message = String(describing: #expect(throws: (any Error).self) { try options(text) })
    #expect(message.contains("up.yaml") && message.contains(reason))
  }

  @Test func everyFlagWorksAsAKey() throws {
    let folder = TestFolder()
    let flags = UpCommand.declaredFlags.filter {
      !["config", "service", "unset-flag", "token"].contains($0.key) && !$0.key.hasSuffix("-key")
    }
    #expect(flags.count > 90)
    let values: [String: String] = [
      "logging-format": "json", "path-probes": "true", "control-plane-label": "true", "flannel-external-ip": "true",
    ]
    for (name, kind) in flags {
      let value = values[name] ?? (kind == .number || kind == .text ? "1" : "true")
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

  @Test func defaultsAskForNothing() throws {
    let all: UpOptions = try options(
      """
      docker: false
      rootless: False
      debug:
      flannel-iface: ''
      flannel-ipv6-masq: true
      snapshotter: overlayfs
      bind-address: 0.0.0.0
      service-cidr: 10.43.0.0/16
      cluster-dns: 10.43.0.10
      kube-apiserver-arg: [profiling=false]
      kubelet-arg: [read-only-port=0, --anonymous-auth=false]
      """)
    #expect(all.extra.values.joined().isEmpty && all.withoutEffect.isEmpty)
  }

  @Test func hardeningIsAppliedAndWhatChangesNothingIsNamed() throws {
    let all: UpOptions = try options(
      """
      secrets-encryption: true
      protect-kernel-defaults: true
      kubelet-arg: [streaming-connection-idle-timeout=5m, tls-min-version=VersionTLS13, eviction-hard=]
      kube-proxy-arg: metrics-bind-address=0.0.0.0
      etcd-arg: listen-metrics-urls=http://0.0.0.0:2381
      """)
    #expect(all.flags.secretsEncryption && all.exposesStoreMetrics)
    #expect(all.extra["node"] == ["--tls-min-version=VersionTLS13", "--eviction-hard", ""])
    #expect(all.extra["proxy"] == ["--metrics-bind-address=0.0.0.0"])
    #expect(all.withoutEffect.count == 2)
  }

  @Test func eachFaultNamesItsKeyAndAllComeAtOnce() {
    let text: String = """
      docker: true
      https-listen-port: many
      tls-san: [a_b]
      kubelet-arg: [cpu-manager-policy=static, no-such=1, eviction-hard=much, max-pods=9, bridge=a/b]
      kube-apiserver-arg: [enable-admission-plugins=AlwaysDeny, token-auth-file=/no/such/file, request-timeout=soon]
      kube-scheduler-arg: tls-cipher-suites=NONE
      etcd-arg: heartbeat-interval=often
      """
    let message: String = String(describing: #expect(throws: (any Error).self) { try options(text) })
    let expected: [String] = [
      "\"docker\"", "\"https-listen-port\"", "\"tls-san\"", "\"kubelet-arg\": node.cpu-manager-policy",
      "\"kubelet-arg\": node.no-such", "node.eviction-hard", "node.bridge", "AlwaysDeny", "/no/such/file",
      "apiserver.request-timeout", "\"kube-scheduler-arg\"", "\"etcd-arg\"",
    ]
    #expect(expected.filter { !message.contains($0) } == [], "\(message)")
    #expect(!message.contains("max-pods"))
  }

  @Test func eachFlagThatWouldStopItsPartGetsOneLine() throws {
    let faults: [String] = [
      "store.election-timeout=100", "store.quota-backend-bytes=much", "store.listen-metrics-urls=http://203.0.113.9:1",
      "apiserver.authorization-mode=Bad", "apiserver.log-level=loud", "scheduler.secure-port=70000",
      "controllers.node-cidr-mask-size=12", "controllers.add-on-objects=all", "node.rotate-server-certificates=true",
      "node.cni-timeout=1m", "node.private-registry=/no/such/file", "proxy.reserved-ports=ssh",
      "proxy.metrics-bind-address=203.0.113.9", "dns.port=0", "ingress.drain-timeout=0s",
    ]
    let sound: [String] = ["store.trusted-uids=1000", "ingress.bind-address=203.0.113.9", "dns.log-level=debug"]
    let text: String = "cluster-cidr: 10.42.0.0/16\nextra-config: \(sound + faults)"
    let lines: [String] = try #require(throws: UsageFailures.self) { try options(text, "--data-dir=/no/data") }.lines
    let blamed: [String] = lines.compactMap { line in
      faults.first { line.contains("key \"extra-config\": \($0.prefix { $0 != "=" }): ") }
    }
    #expect(blamed.sorted() == faults.sorted() && lines.count == faults.count, "\(lines)")
  }

  @Test(arguments: [
    ["node.pod-network=mesh", "node.bridge=a/b"], ["scheduler.bind-address=0.0.0.0:10259", "dns.port=0"],
    [
      "apiserver.kubelet-client-certificate=/no/a", "apiserver.request-timeout=0", "apiserver.kubelet-client-key=/no/b",
    ],
  ])
  func oneFaultHidesNoOther(flags: [String]) throws {
    let given: [String] = ["up", "--data-dir=/no/data"] + flags.map { "--extra-config=" + $0 }
    let lines: [String] = try #require(throws: UsageFailures.self) { try options(of: given) }.lines
    #expect(lines.map { $0.prefix { $0 != ":" } }.sorted() == flags.prefix(2).map { $0.prefix { $0 != "=" } }.sorted())
  }

  @Test func aValueMeetsTheRangesThatTheClusterHas() throws {
    let (folder, text): (TestFolder, String) = (TestFolder(), "kube-controller-manager-arg: node-cidr-mask-size=12")
    _ = try options(text, "--cluster-cidr=10.0.0.0/8", "--service-cidr=172.20.0.0/16", "--data-dir", folder.path)
    // A machine learns them only when it has joined.
    let join: [String] = ["--join=https://192.0.2.1:6443", "--control-plane", "--data-dir", folder.path]
    let foreseen: UpOptions = try options(of: ["up", "--extra-config=controllers.node-cidr-mask-size=12"] + join)
    #expect(foreseen.extra["controllers"] == ["--node-cidr-mask-size=12"])
  }

  @Test func aMissingAddressOrFileDoesNotKeepDownAMachineThatHasRun() throws {
    let folder: TestFolder = TestFolder()
    let text: String = "kube-proxy-arg: metrics-bind-address=203.0.113.9\nprivate-registry: /no/such/file"
    #expect(throws: UsageFailures.self) { try options(text, "--data-dir", folder.path) }
    try "{}".write(toFile: folder.path + "/machine.json", atomically: false, encoding: .utf8)
    #expect(try options(text, "--data-dir", folder.path + "//").directory == folder.path)
  }

  @Test func aBindAddressRestrictsTheAPIAndIsAdvertised() throws {
    let local: UpOptions = try options("bind-address: 127.0.0.1")
    #expect(local.extra["apiserver"] == ["--bind-address=127.0.0.1"] && local.flags.advertiseAddress == "127.0.0.1")
    for address in ["127.0.0.1", "192.0.2.2"] {
      let error = #expect(throws: UsageFailures.self) { try options("bind-address: \(address)\nnode-ip: 192.0.2.1") }
      #expect(String(describing: error).contains("call the API at"))
    }
  }

  @Test func volumesGoToTheStoragePathUnlessSomeWouldBeLeftBehind() throws {
    let folder: TestFolder = TestFolder()
    let (disk, volumes): (String, String) = (folder.path + "/disk", folder.path + "/volumes")
    #expect(try options("default-local-storage-path: \(disk)").flags.defaultLocalStoragePath == disk)
    try FileManager.default.createDirectory(atPath: volumes + "/pvc-1", withIntermediateDirectories: true)
    #expect(throws: (any Error).self) { try VolumePlace(disk).link(volumes, ofNode: "a") }
    try FileManager.default.moveItem(atPath: volumes, toPath: disk + "/martlet-a")
    try VolumePlace(disk + "/").link(volumes, ofNode: "a")
    #expect(FileManager.default.fileExists(atPath: volumes + "/pvc-1"))
    #expect(throws: (any Error).self) { try VolumePlace(disk + "2").link(volumes, ofNode: "a") }
    // A disk that isn't mounted must not be replaced by an empty folder.
    try FileManager.default.removeItem(atPath: disk)
    try VolumePlace(disk).link(volumes, ofNode: "renamed")
    #expect(!FileManager.default.fileExists(atPath: disk))
  }

  @Test func flagsThatNeedEachOtherAreJudgedTogether() throws {
    let soft: String = "kubelet-arg: [eviction-soft=memory.available<1Gi"
    #expect(try options(soft + ", eviction-soft-grace-period=memory.available=1m]").extra["node"]?.count == 2)
    #expect(throws: (any Error).self) { try options(soft + "]") }
    #expect(try options(soft + "]", "--no-node").nodeCount == 0)
  }

  @Test(arguments: [
    ("audit-log-path=/a.log, audit-policy-file", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: 3}", "rules"),
    ("admission-control-config-file", "{kind: Misspelt}", "AdmissionConfiguration"),
  ])
  func aBadFileIsNamedBeforeTheStart(flags: String, content: String, cause: String) throws {
    let folder = TestFolder()
    try content.write(toFile: folder.path + "/bad.yaml", atomically: false, encoding: .utf8)
    let text = "kube-apiserver-arg: [\(flags)=\(folder.path)/bad.yaml]"
    let message = String(describing: #expect(throws: (any Error).self) { try options(text) })
    #expect(message.contains("kube-apiserver-arg") && message.contains(cause) && !message.contains("together"))
  }

  /// The lines with which `martlet up` refuses extra flags.
  func refusals(_ flags: String..., in directory: String, with own: [String] = []) -> [String] {
    let given: [String] = ["up", "--no-node", "--advertise-address=127.0.0.1", "--data-dir", directory] + own
    do { _ = try options(of: given + flags.map { "--extra-config=" + $0 }) } catch {
      return (error as? UsageFailures)?.lines ?? ["\(error)"]
    }
    return []
  }

  @Test func aLogThatCannotBeWrittenIsRefusedAndNothingIsCreated() throws {
    let folder: TestFolder = TestFolder()
    let (root, data): (String, String) = (folder.path, folder.path + "/data")
    try "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}".write(
      toFile: root + "/file", atomically: false, encoding: .utf8)
    let (policy, log): (String, String) = ("apiserver.audit-policy-file=\(root)/file", "apiserver.audit-log-path=")
    #expect(refusals(policy, log + root, "store.log-outputs=stderr,\(root)/no/log", in: data).count == 2)
    let (wal, one): (String, [String]) = ("store.wal-dir=\(root)", ["--store-ports=2379"])
    #expect(refusals(policy, log + root + "/file/log", wal + "/file", in: data, with: one).count == 2)
    #expect(refusals(policy, log + root, log + root + "/new/log", wal + "/wal", in: data, with: one) == [])
    #expect(refusals(wal + "/wal", in: data).first?.contains("3 store members can't share a folder") == true)
    #expect(refusals("store.log-outputs=/dev/stderr,\(root)/log,file://\(data)/logs/more", in: data) == [])
    #expect(refusals(policy, log + ".", "store.log-outputs=no-such-folder/log", in: data).count == 2)
    #expect(refusals(policy, log + "-", "store.log-outputs=systemd/journal", in: data) == [])
    #expect(try FileManager.default.contentsOfDirectory(atPath: root) == ["file"])
    // A machine that has run may start without its member.
    try "{}".write(toFile: root + "/machine.json", atomically: false, encoding: .utf8)
    #expect(refusals("store.wal-dir=\(root)/file", in: root) == [])
    withExtendedLifetime(folder) {}
  }

  @Test func twoPartsCannotNeedOnePort() {
    let data: String = "/no/data"
    #expect(
      refusals("scheduler.secure-port=7000", "controllers.secure-port=7000", in: data)
        == ["controllers.secure-port: port 7000 is already taken by scheduler.secure-port"])
    #expect(
      refusals("scheduler.secure-port=22380", "store.listen-metrics-urls=http://0.0.0.0:6443", in: data).count == 2)
    #expect(refusals("scheduler.secure-port=6443", "scheduler.bind-address=127.0.0.2", in: data) == [])
    #expect(refusals("scheduler.secure-port=0", "controllers.secure-port=0", in: data) == [])
    #expect(refusals("scheduler.metrics-bind-address=127.0.0.1:6443", in: data) == [])
  }

  @Test func aKubeletConfigurationBecomesFlags() throws {
    let folder: TestFolder = TestFolder()
    func node(_ fields: String) throws -> [String]? {
      try "kind: KubeletConfiguration\n\(fields)".write(toFile: folder.path + "/k", atomically: false, encoding: .utf8)
      return try options("kubelet-arg: config=\(folder.path)/k").extra["node"]
    }
    #expect(try node("maxPods: 9\nshutdownGracePeriod: 30s") == ["--max-pods=9", "--shutdown-grace-period=30s"])
    #expect(
      String(describing: #expect(throws: (any Error).self) { try node("podsPerCore: 2") }).contains("podsPerCore"))
  }

  @Test func dropInFilesReplaceOrAppend() throws {
    let folder: TestFolder = TestFolder()
    let path: String = folder.path + "/up.yaml"
    try FileManager.default.createDirectory(atPath: path + ".d", withIntermediateDirectories: false)
    let files: [String: String] = [
      "": "node-label: a=1\nmax-pods: 5", ".d/1.yaml": "node-label+: [b=2]\nmax-pods: 6", ".d/2.yml": "max-pods: 7",
      ".d/3.yaml.bak": "max-pods: 8",
    ]
    for (name, text) in files { try text.write(toFile: path + name, atomically: false, encoding: .utf8) }
    #expect(
      try options(of: ["up", "--config", path]).extra["node"] == [
        "--node-labels=a=1", "--node-labels=b=2", "--max-pods=7",
      ])
    withExtendedLifetime(folder) {}
  }
}
