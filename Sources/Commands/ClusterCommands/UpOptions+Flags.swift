import ClusterPlan
import EtcdTools
import KubeAPI
import Machines
import OrchestratorCommands
import Primitives
import SnapshotStorage
import StoreMember
import Supervisor

extension UpOptions {
  /// Adds the flags that `martlet up` passes on to its parts.
  init(_ flags: UpCommand) throws {
    try self.init(flags.machine)
    if try flags.node.runtimeSocket() != nil, nodeCount > 1 || flags.machine.isolateNetwork {
      throw UsageFailure(
        "--container-runtime-endpoint needs one node in the machine's own network: omit --nodes and --isolate-network")
    }
    snapshotFlags = flags.snapshots.scheduleFlags
    archiveFlags = flags.snapshots.archiveFlags(dataDirectory: directory)
    var extra = try Self.flagsByPart(flags.extraConfig)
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
  }

  private static func values(of flags: [String], in words: [String]) -> [String] {
    words.indices.flatMap { index -> [String] in
      if flags.contains(words[index]) { return Array(words[index...].prefix(2)) }
      return flags.contains { words[index].hasPrefix($0 + "=") } ? [words[index]] : []
    }
  }

  private static func flagsByPart(_ texts: [String]) throws -> [String: [String]] {
    var extra: [String: [String]] = [:]
    for text in texts {
      let halves = text.split(separator: ".", maxSplits: 1).map(String.init)
      guard halves.count == 2, ClusterShape.parts.contains(halves[0]), halves[1].contains("="),
        !halves[1].hasPrefix("-")
      else {
        throw UsageFailure(
          "--extra-config must be PART.FLAG=VALUE, such as controllers.node-monitor-period=1s, not '\(text)'; "
            + "parts are "
            + ClusterShape.parts.joined(separator: ", "))
      }
      extra[halves[0], default: []].append("--" + halves[1])
    }
    return extra
  }
}
