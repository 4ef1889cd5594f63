import ClusterPlan
import EtcdTools
import KubeAPI
import Linux
import Machines
import OrchestratorCommands
import Primitives
import RequestHandlers
import SnapshotStorage
import StoreMember
import Supervisor

extension UpOptions {
  /// Adds the flags that `martlet up` passes on to its parts.
  init(_ flags: UpCommand) throws {
    var machine: MachineFlags = flags.machine
    machine.dataDir = DataDirectory.spelledAsRunning(machine.dataDir)
    try self.init(machine)
    if try flags.node.runtimeSocket() != nil, nodeCount > 1 || flags.machine.isolateNetwork {
      throw UsageFailure(
        "--container-runtime-endpoint needs one node in the machine's own network: omit --nodes and --isolate-network")
    }
    snapshotFlags = flags.snapshots.scheduleFlags
    archiveFlags = flags.snapshots.archiveFlags(dataDirectory: directory)
    let partFlags: [PartFlag] = try flags.extraConfig.map { try PartFlag($0) }
    var extra: [String: [String]] = Dictionary(grouping: partFlags, by: \.part).mapValues { $0.flatMap(\.arguments) }
    extra["node", default: []] += try flags.nodeArgument + flags.node.arguments() + flags.upstream.arguments()
    extra["node", default: []] += try flags.shared.nodeArguments()
    virtualIPSetting = try flags.shared.virtualIPSetting()
    if let mode = flags.writeKubeconfigMode {
      _ = try KubeconfigMode.parse(mode)
      extra["apiserver", default: []].append("--write-kubeconfig-mode=\(mode)")
    }
    if let hold = flags.upgradeHold {
      _ = try UpgradeStatus.hold(hold)
      extra["store", default: []].append("--upgrade-hold=\(hold)")
    }
    if let retention = flags.snapshots.archive.etcdArchiveRetention.flatMap(GoDuration.parseWithDays) {
      extra["controllers", default: []].insert("--volume-trash-retention=\(retention.components.seconds)s", at: 0)
      extra["apiserver", default: []].append("--archive-retention=\(retention.components.seconds)s")
    }
    if let flag = extra["controllers"]?.last(where: { $0.hasPrefix("--volume-trash-retention=") }) {
      extra["apiserver", default: []].append(flag)
    }
    if flags.machine.noProxy { extra["proxy", default: []].append("--services=false") }
    if flags.machine.noNetworkPolicy { extra["proxy", default: []].append("--network-policy=false") }
    // The external address is that of one node, and these flags go to all.
    extra["node", default: []] += try flags.network.arguments().filter { !$0.hasPrefix("--node-external-ip") }
    externalAddresses = try Self.addresses(flags.network.nodeExternalIp, "--node-external-ip")
    for host in flags.machine.tlsSan.flatMap(\.commaSeparated).map({ $0.lowercased() }) {
      guard IPAddress(host) != nil || Names.subdomainProblems(String(host.trimmingPrefix("*."))).isEmpty else {
        throw UsageFailure("--tls-san: '\(host)' is neither a DNS name nor an IP address")
      }
      extra["apiserver", default: []].append("--certificate-host=\(host)")
    }
    // The agent and its second name server must give the same answers at the same address.
    let shared = ["--cluster-domain", "--pod-cidr", "--resolv-conf", "--stub-domain"]
    extra["dns", default: []].insert(contentsOf: Self.values(of: shared, in: extra["node"] ?? []), at: 0)
    join = try flags.join.request()
    let isWorker = join.map { !$0.isControlPlane } ?? ((try? MachineState(directory: directory))?.workerOf != nil)
    if isWorker, flags.snapshots.s3.etcdS3 {
      throw UsageFailure("--etcd-s3 has no effect on a worker: give it on the control-plane machines")
    }
    if isWorker, flags.machine.secretsEncryption {
      throw UsageFailure("--secrets-encryption has no effect on a worker: give it on a control-plane machine")
    }
    guard SecretsKeyFile.ciphers.contains(flags.machine.secretsEncryptionProvider) else {
      throw UsageFailure(
        "--secrets-encryption-provider must be one of \(SecretsKeyFile.ciphers.joined(separator: ", "))")
    }
    if isWorker, virtualIPSetting != nil {
      throw UsageFailure("--virtual-ip has no effect on a worker: give it on a control-plane machine")
    }
    for word in try flags.access.arguments(isWorker: isWorker) { extra["apiserver", default: []].append(word) }
    if let version: KubernetesVersion = try flags.emulation.version() {
      extra["apiserver", default: []].append("--emulated-version=\(version)")
    }
    self.extra = extra
    if let join, nodeCount > 1 || nodeCount == 0 && !join.isControlPlane {
      throw UsageFailure("a joining machine runs exactly one node; --no-node needs --control-plane")
    }
    withoutEffect = flags.withoutEffect
    // Machines may share their flags, so those of a part that doesn't run here aren't judged.
    let idle: [String] =
      (isWorker ? ["store", "apiserver", "scheduler", "controllers"] : foreignStore == nil ? [] : ["store"])
      + (nodeCount == 0 ? ["node", "proxy", "dns", "ingress"] : flags.machine.noIngress ? ["ingress"] : [])
    try check(partFlags.filter { !idle.contains($0.part) }, isWorker: isWorker)
  }

  private static func values(of flags: [String], in words: [String]) -> [String] {
    words.indices.flatMap { index -> [String] in
      if flags.contains(words[index]) { return Array(words[index...].prefix(2)) }
      return flags.contains { words[index].hasPrefix($0 + "=") } ? [words[index]] : []
    }
  }

  /// Reports at once all flags that would keep a part from starting.
  private mutating func check(_ partFlags: [PartFlag], isWorker: Bool) throws {
    var refusals: [String] = PartFlag.refusals(of: partFlags).map { flag, message in
      "\(flag?.title ?? "--extra-config"): \(message)"
    }
    for flag in partFlags {
      if case .withoutEffect(let reason) = flag.meaning {
        withoutEffect.append("\(flag.title) has no effect: \(reason)")
      }
      if !isWorker, flag.part == "node", flag.arguments == ["--rotate-server-certificates"] {
        refusals.append("\(flag.title): a control-plane machine renews its node's certificate itself; remove this flag")
      }
      // The start itself may write the files of the data directory.
      if flag.part == "apiserver", flag.name.hasSuffix("-file") || flag.name.hasSuffix("-config"),
        flag.value.hasPrefix("/"), !flag.value.hasPrefix(directory), !Disk.mayExist(flag.value)
      {
        refusals.append("\(flag.title): \(flag.value) doesn't exist")
      }
    }
    guard refusals.isEmpty else {
      throw UsageFailure(refusals.map { $0.last == "." || $0.last == "?" ? $0 : $0 + "." }.joined(separator: " "))
    }
  }
}
