import Primitives

/// The flags of Kubernetes' components that Martlet's parts lack, and what each means here.
///
/// A flag that restricts, or that changes what workloads get, is accepted only with the values that describe Martlet.
/// A flag that merely tunes Kubernetes' implementation has no effect, and the start says so.
enum KubernetesFlags {
  private enum Rule {
    /// These values restate what Martlet does. Any other is refused, for the given reason.
    case only([String], String)
    case withoutEffect(String)
    case renamed(String)
  }

  private static let noLimit: Rule = .withoutEffect("Martlet has no such limit")
  private static let noPeriod: Rule = .withoutEffect("Martlet acts on each change, and has no such period")
  private static let removed: Rule = .withoutEffect("Kubernetes 1.34 doesn't act on it either")
  private static let noProfiler: Rule = .only(["false"], "there is no profiling endpoint")
  private static let noPinning: String = "containers aren't pinned to CPUs or NUMA nodes"
  private static let ownCgroups: String = "reservations limit the pods' cgroup, and no other"
  private static let noIPVS: Rule = .withoutEffect("Services are routed by nftables")

  /// For all parts but the store, which has its own table of etcd's flags.
  private static let common: [String: Rule] = [
    "v": .withoutEffect("use log-level"), "vmodule": .withoutEffect("use log-level"), "profiling": noProfiler,
    "contention-profiling": noProfiler, "kube-api-qps": noLimit, "kube-api-burst": noLimit,
    "cloud-provider": .only([""], "nodes don't wait for a cloud controller"),
    "feature-gates": .only(
      ["", "RotateKubeletServerCertificate=true"],
      "the features are those that the cluster's version of Kubernetes has by default; see 'martlet version'"),
  ]

  private static let rules: [String: [String: Rule]] = [
    "apiserver": [
      "service-account-lookup": .only(["true"], "a token is always checked against its service account"),
      "enable-aggregator-routing": .withoutEffect("aggregated servers are reached either way"),
      "storage-backend": .only(["etcd3"], "the store speaks etcd's v3 API"),
      "watch-cache": .only(["true"], "the watch cache is always on"),
      "event-ttl": .only(["1h", "1h0m0s", "60m"], "Events are kept for an hour"),
      "etcd-healthcheck-timeout": noLimit, "etcd-readycheck-timeout": noLimit,
      "runtime-config": .only([""], "the APIs are those that the cluster's version of Kubernetes has by default"),
    ],
    "controllers": ["pod-eviction-timeout": removed],
    "scheduler": ["config": .only([], "the scheduler has Kubernetes' default profile, and no others")],
    "node": [
      "config": .only([], "a KubeletConfiguration is read only through 'kubelet-arg'; give its fields as flags"),
      "shutdown-grace-period-critical-pods": .withoutEffect("critical pods stop last, within shutdown-grace-period"),
      "node-ip": .only([], "give node-ip to 'martlet up' itself"),
      "hostname-override": .only([], "give node-name to 'martlet up' itself"),
      "anonymous-auth": .only(["false"], "the node's API needs a certificate or a token"),
      "authentication-token-webhook": .only(["true"], "the node's API accepts tokens"),
      "authorization-mode": .only(["Webhook"], "the API server authorizes each call of the node's API"),
      "read-only-port": .only(["0"], "there is no port without authentication"),
      "rotate-certificates": .only(["true"], "a node always renews its certificate"),
      "make-iptables-util-chains": .withoutEffect("Martlet has its own nftables tables"),
      "protect-kernel-defaults": .withoutEffect(kernelDefaults), "streaming-connection-idle-timeout": removed,
      "fail-swap-on": .only(["false"], "a node starts whether or not the machine has swap"),
      "cgroup-driver": .withoutEffect("the node manages its pods' cgroups itself"),
      "cgroups-per-qos": .only(["true"], "each pod has a cgroup"),
      "enforce-node-allocatable": .only(["pods"], ownCgroups), "kube-reserved-cgroup": .only([""], ownCgroups),
      "system-reserved-cgroup": .only([""], ownCgroups), "cpu-cfs-quota": .only(["true"], "CPU limits are enforced"),
      "cpu-manager-policy": .only(["none"], noPinning), "memory-manager-policy": .only(["None"], noPinning),
      "topology-manager-policy": .only(["none"], noPinning), "reserved-cpus": .only([""], noPinning),
      "serialize-image-pulls": noLimit, "registry-qps": noLimit, "registry-burst": noLimit, "event-qps": noLimit,
      "event-burst": noLimit, "max-open-files": noLimit, "runtime-request-timeout": noLimit, "sync-frequency": noPeriod,
      "volume-plugin-dir": .withoutEffect("there are no FlexVolume plug-ins"),
    ],
    "proxy": [
      "masquerade-all": .only(["false"], "traffic between pods keeps its source address"),
      "nodeport-addresses": .only([""], "node ports answer at all addresses of a node"),
      "iptables-localhost-nodeports": .renamed("localhost-nodeports"), "iptables-sync-period": noPeriod,
      "iptables-min-sync-period": noPeriod, "ipvs-strict-arp": noIPVS, "ipvs-scheduler": noIPVS,
    ],
  ]

  static let kernelDefaults: String = "Martlet neither changes nor checks the kernel's settings for panics and memory"

  /// - Returns: nil for a flag that is left to the part.
  static func meaning(of flag: PartFlag) -> PartFlag.Meaning? {
    guard let own: [String: Rule] = rules[flag.part] else { return nil }
    if flag.title == "proxy.proxy-mode", ["iptables", "ipvs"].contains(flag.value) { return meaning(noIPVS, flag) }
    if flag.part == "controllers", flag.name.hasPrefix("concurrent-") { return meaning(noLimit, flag) }
    return (own[flag.name] ?? common[flag.name]).map { meaning($0, flag) }
  }

  private static func meaning(_ rule: Rule, _ flag: PartFlag) -> PartFlag.Meaning {
    switch rule {
    case .only(let values, let reason):
      values.contains { $0.lowercased() == flag.value.lowercased() } ? .arguments([]) : .refused(reason)
    case .withoutEffect(let reason): .withoutEffect(reason)
    case .renamed(let name): PartFlag(part: flag.part, name: name, value: flag.value).meaning
    }
  }
}
