import ClusterPlan
import EtcdTools
import KubeAPI
import Linux
import Machines
import OrchestratorCommands
import Primitives
import RequestHandlers
import SnapshotStorage
import StoreCommands
import StoreMember
import Supervisor

extension UpOptions {
  /// - Throws: the first fault of the command's own flags, or else all flags that would keep a part from starting.
  init(_ typed: UpCommand) throws {
    let kept: KubeadmFlags = try KubeadmFlags(directory: typed.machine.dataDir)
    var flags: UpCommand = typed
    flags.extraConfig = try kept.merged(with: typed.extraConfig)
    try self.init(withoutPartChecks: flags)
    let origin: String = " (from \(directory)/\(KubeadmFlags.fileName))"
    let lines: [String] = try refusals(of: flags).map { refusal in
      refusal.message + (kept.flags.contains { $0 == refusal.flag } ? origin : "")
    }
    guard lines.isEmpty else { throw UsageFailures(lines) }
  }

  /// Adds the flags that `martlet up` passes on to its parts.
  init(withoutPartChecks flags: UpCommand) throws {
    let partFlags: [PartFlag] = try flags.extraConfig.map { try PartFlag($0) }
    var machine: MachineFlags = flags.machine
    machine.dataDir = DataDirectory.spelledAsRunning(machine.dataDir)
    // Pods and other machines call the API at the advertised address.
    if let bound = partFlags.last(where: { $0.title == "apiserver.bind-address" }).flatMap({ ListenAddress($0.value) }),
      !bound.address.isLoopback, machine.advertiseAddress == nil
    {
      machine.advertiseAddress = "\(bound.address)"
    }
    try self.init(machine)
    if try flags.node.runtimeSocket() != nil, nodeCount > 1 || flags.machine.isolateNetwork {
      throw UsageFailure(
        "--container-runtime-endpoint needs one node in the machine's own network: omit --nodes and --isolate-network")
    }
    snapshotFlags = flags.snapshots.scheduleFlags
    archiveFlags = flags.snapshots.archiveFlags(dataDirectory: directory)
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
    for flag in partFlags where runs(flag.part) {
      guard case .withoutEffect(let reason) = flag.meaning else { continue }
      withoutEffect.append("\(flag.title) has no effect: \(reason)")
    }
  }

  private var isWorker: Bool {
    join.map { !$0.isControlPlane } ?? ((try? MachineState(directory: directory))?.workerOf != nil)
  }

  /// Machines may share their flags, so those of a part that doesn't run here aren't judged.
  private func runs(_ part: String) -> Bool {
    switch part {
    case "store": !isWorker && foreignStore == nil
    case "apiserver", "scheduler", "controllers": !isWorker
    default: nodeCount > 0 && !(part == "ingress" && flags.noIngress)
    }
  }

  private static func values(of flags: [String], in words: [String]) -> [String] {
    words.indices.flatMap { index -> [String] in
      if flags.contains(words[index]) { return Array(words[index...].prefix(2)) }
      return flags.contains { words[index].hasPrefix($0 + "=") } ? [words[index]] : []
    }
  }

  /// All flags that would keep a part from starting. Each message begins with its flag.
  func refusals(of command: UpCommand) throws -> [PartCheck.Refusal] {
    let given: [PartFlag] = try command.extraConfig.map { try PartFlag($0) }.filter { runs($0.part) }
    guard !given.isEmpty else { return [] }
    // A bad value must not reach the arguments behind which it is checked, as that of `pod-network` would.
    var bare: UpOptions = self
    for flag in given { bare.extra[flag.part]?.removeAll(where: flag.arguments.contains) }
    let foreseen: [String: [String]] = ClusterShape.foreseenArguments(bare)
    // At a boot, a disk or an address may come late. That must not keep down a cluster that can run without the part.
    let isAttended: Bool = flags.service || !Disk.mayExist("\(directory)/\(MachineState.fileName)")
    var found: [PartCheck.Refusal] = ClusterShape.parts.flatMap { part -> [PartCheck.Refusal] in
      let check: PartCheck = PartCheck(
        part: part, own: (foreseen[part] ?? []) + (bare.extra[part] ?? []),
        directory: isAttended || ["store", "apiserver"].contains(part) ? directory : nil,
        // The Ingress waits for its address, which may be the virtual IP.
        checksAddresses: part != "ingress" && !(part == "proxy" && flags.isolateNetwork),
        isDispensable: part == "store" && !isAttended)
      return check.refusals(of: given)
    }
    if isAttended { found += portClashes(among: given) }
    return (found + given.compactMap { flag in conflict(of: flag).map { (flag, $0) } }).map { flag, message in
      (flag, "\(flag?.title ?? "--extra-config"): \(message)")
    }
  }

  /// The flags that give a part a port that another part needs. Of two flags that clash, the later one is refused.
  private func portClashes(among given: [PartFlag]) -> [PartCheck.Refusal] {
    let ports: [NeededPort] = ClusterShape.foreseenPorts(self)
    func position(_ port: NeededPort) -> Int { given.lastIndex { $0.part == port.part && $0.name == port.flag } ?? -1 }
    return given.indices.compactMap { index -> PartCheck.Refusal? in
      let own: [NeededPort] = ports.filter { position($0) == index }
      guard let other = ports.first(where: { position($0) < index && own.contains(where: $0.clashes) })
      else { return nil }
      return (given[index], "port \(other.number) is already taken by \(other.part).\(other.flag)")
    }
  }

  /// Why a flag that its part accepts can't work under `martlet up`.
  private func conflict(of flag: PartFlag) -> String? {
    if !isWorker, flag.part == "node", flag.arguments == ["--rotate-server-certificates"] {
      return "a control-plane machine renews its node's certificate itself; remove this flag"
    }
    // Only a machine that founds a cluster runs several members, and each of them gets the same flags.
    if flag.title == "store.wal-dir", !flag.value.isEmpty, join == nil, storePorts.count > 1,
      !Disk.mayExist("\(directory)/\(MachineState.fileName)")
    {
      return "this machine's \(storePorts.count) store members can't share a folder; run one with --store-ports 2379"
    }
    // These parts take a host's name, too, and resolve it only when they start.
    if ["bind-address", "advertise-address"].contains(flag.name), !flag.value.isEmpty,
      ["apiserver", "scheduler", "controllers"].contains(flag.part), IPAddress(flag.value) == nil,
      !flag.value.contains(where: \.isLetter) || !Names.subdomainProblems(flag.value.lowercased()).isEmpty
    {
      return "'\(flag.value)' is not an IP address"
    }
    guard flag.title == "apiserver.bind-address", let bound: IPAddress = ListenAddress(flag.value)?.address,
      !bound.isLoopback, !addresses.contains(bound)
    else { return nil }
    return "pods and other machines call the API at --node-ip, which is another address; remove one of the two"
  }
}
