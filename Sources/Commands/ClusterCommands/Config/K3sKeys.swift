import KubeAPI
import Linux
import PastObjects
import Primitives
import Supervisor

/// The keys of k3s's `config.yaml` that `martlet up` has under other names, and advice for those that it lacks.
enum K3sKeys {
  private static let switches: [String: [String]] = [
    "cluster-init": [], "disable-network-policy": ["--no-network-policy"], "disable-kube-proxy": ["--no-proxy"],
    "disable-agent": ["--no-node"],
    // The value false only restates k3s's default, so it must not end the paths that an upgraded cluster keeps.
    "flannel-external-ip": ["--flannel-external-ip=true"],
    // Martlet has neither of these controllers.
    "disable-cloud-controller": [], "disable-helm-controller": [],
    "disable-default-registry-endpoint": ["--extra-config=node.disable-default-registry-endpoint=true"],
    "debug": ["apiserver", "scheduler", "controllers", "node", "proxy"].map { "--extra-config=\($0).log-level=debug" },
  ]
  /// The parts to which a key passes flags on.
  private static let parts: [String: String] = [
    "kube-apiserver-arg": "apiserver", "kube-controller-manager-arg": "controllers", "kube-scheduler-arg": "scheduler",
    "kube-controller-arg": "controllers", "kubelet-arg": "node", "kube-proxy-arg": "proxy", "etcd-arg": "store",
  ]
  /// The keys that are one flag under another name.
  private static let renamed: [String: String] = [
    "server": "--join", "https-listen-port": "--api-port",
    "service-node-port-range": "--extra-config=apiserver.service-node-port-range",
  ]
  /// The node's flags that k3s has as keys, and their defaults there, which k3s skips if they don't exist.
  private static let nodeFiles: [String: String] = [
    "private-registry": "/etc/rancher/k3s/registries.yaml",
    "image-credential-provider-config": "/var/lib/rancher/credentialprovider/config.yaml",
    "image-credential-provider-bin-dir": "/var/lib/rancher/credentialprovider/bin",
  ]
  /// By the items of `disable`. Martlet installs no RuntimeClasses, and its metrics API yields to a metrics-server.
  private static let disabled: [String: [String]] = [
    "traefik": ["--no-ingress"], "servicelb": ["--extra-config=controllers.load-balancer=false"], "runtimes": [],
    "metrics-server": [], "local-storage": ["--extra-config=apiserver.local-storage-class=false"],
  ]
  /// By the values of `flannel-backend`.
  private static let podNetworks: [String: String] = ["vxlan": "vxlan", "host-gw": "routes", "none": "cni"]

  private static let selinuxMode: String = "/sys/fs/selinux/enforce"

  /// A key that Martlet lacks.
  private struct Lacking {
    /// The values that ask for nothing. An empty value never does.
    let defaults: [String]
    let text: String
    /// Whether another value does no harm, so that the start only reports it.
    var isHarmless: Bool = false
  }

  private static func refused(_ text: String, unless defaults: String...) -> Lacking {
    Lacking(defaults: defaults, text: text)
  }

  private static func harmless(_ text: String, unless defaults: String...) -> Lacking {
    Lacking(defaults: defaults, text: text, isHarmless: true)
  }

  private static let lacking: [String: Lacking] = Dictionary(
    uniqueKeysWithValues: groups.flatMap { keys, rule in keys.split(separator: " ").map { (String($0), rule) } })

  private static let groups: [(keys: String, rule: Lacking)] = [
    ("flannel-backend", refused("use 'pod-network' with vxlan or routes; traffic isn't encrypted")),
    ("flannel-conf flannel-cni-conf", refused("there is no flannel; see 'pod-network', 'vxlan-port' and 'pod-mtu'")),
    ("flannel-ipv6-masq", harmless("pods' IPv6 traffic out of the cluster is always masqueraded", unless: "true")),
    ("vpn-auth vpn-auth-file", refused("start the VPN yourself, and give its address as 'node-ip'")),
    ("egress-selector-mode", harmless("the API server connects to nodes and pods directly", unless: "disabled")),
    ("advertise-port", refused("the advertised port is 'api-port'; remove this key", unless: "0", "6443")),
    ("tls-san-security", refused("list the certificate's names in 'tls-san'", unless: "true")),
    ("lb-server-port", harmless("nodes fail over between API servers without a local balancer", unless: "6444")),
    ("servicelb-namespace", harmless("LoadBalancers need no pods here", unless: "kube-system")),
    (
      "write-kubeconfig",
      refused("the file is always DATA-DIR/kubeconfig; remove this key, and copy the file to change more")
    ),
    (
      "datastore-endpoint datastore-cafile datastore-certfile datastore-keyfile",
      refused("use 'store-endpoints' for an external etcd; SQL databases are not supported")
    ),
    (
      "etcd-s3-access-key etcd-s3-secret-key etcd-s3-session-token etcd-s3-config-secret",
      refused("move the credentials into an 'etcd-s3-credentials-file'")
    ),
    ("write-kubeconfig-group", harmless("DATA-DIR/kubeconfig has its owner's group; copy it for other users")),
    ("etcd-snapshot-compress", harmless("snapshots have one format", unless: "false")),
    ("etcd-snapshot-name", harmless("a snapshot is named after its time", unless: "etcd-snapshot")),
    (
      "cluster-reset cluster-reset-restore-path",
      refused("use 'martlet snapshot restore'; k3s's snapshots can't be restored", unless: "false")
    ),
    ("agent-token agent-token-file", refused("tokens come from 'martlet token create'; remove this key")),
    (
      "docker",
      refused(
        "use 'container-runtime-endpoint' with containerd, or remove this key for the built-in runtime", unless: "false"
      )
    ),
    ("snapshotter", refused("the built-in runtime uses overlayfs; remove this key", unless: "overlayfs")),
    ("default-runtime", refused("for another runtime, use 'container-runtime-endpoint'", unless: "runc", "crun")),
    ("image-service-endpoint", refused("images are pulled through 'container-runtime-endpoint'; remove this key")),
    ("pause-image", harmless("pods need no pause image")),
    ("system-default-registry airgap-extra-registry", harmless("Martlet's own parts need no images")),
    ("helm-job-image", harmless("there is no Helm controller")),
    ("kube-cloud-controller-manager-arg kube-cloud-controller-arg", harmless("there is no cloud controller")),
    ("prefer-bundled-bin", harmless("Martlet uses the machine's crun and nft", unless: "false")),
    ("protect-kernel-defaults", harmless(KubernetesFlags.kernelDefaults, unless: "false")),
    ("supervisor-metrics", harmless("each part serves its own metrics; see 'expose-metrics'", unless: "false")),
    ("enable-pprof", harmless("there is no profiling endpoint", unless: "false")),
    ("v vmodule log alsologtostderr", harmless("the logs are in DATA-DIR/logs", unless: "0", "false")),
    ("rootless", refused("a node needs root; 'no-node' runs a control plane without it", unless: "false")),
    ("with-node-id", refused("give each machine its own 'node-name'", unless: "false")),
    ("nonroot-devices", refused("a device keeps the owner that it has on the machine", unless: "false")),
    (
      "embedded-registry",
      refused("there is none; remove this key, and name a mirror in registries.yaml", unless: "false")
    ),
    (
      "disable-scheduler disable-apiserver disable-controller-manager disable-etcd",
      refused("a control-plane machine runs all parts; see 'store-endpoints' for an external etcd", unless: "false")
    ),
  ]

  /// - Parameter file: all keys, since a default may depend on another key.
  /// - Returns: nil for a key that isn't k3s's alone.
  /// - Throws: advice, for a key without an equivalent.
  static func arguments(_ key: String, _ value: Value, in file: Value) throws -> [String]? {
    func texts() throws -> [String] { try UpConfigFile.texts(value).filter { !$0.isEmpty } }
    func note(_ reason: String) -> [String] { ["--without-effect=key '\(key)' has no effect: \(reason)"] }
    if let flags = switches[key] { return try UpConfigFile.isOn(value) ? flags : [] }
    if let part = parts[key] { return try texts().flatMap { try arguments($0, for: part) } }
    if let flag = renamed[key] { return try texts().map { "\(flag)=\($0)" } }
    if let usual = nodeFiles[key] {
      return try texts().filter { $0 != usual || Disk.mayExist($0) }.map { "--extra-config=node.\(key)=\($0)" }
    }
    switch key {
    case "flannel-backend" where podNetworks[value.string ?? ""] != nil:
      return podNetworks[value.string ?? ""].map { ["--pod-network=\($0)"] }
    case "write-kubeconfig" where value.string == "/etc/rancher/k3s/k3s.yaml":
      return note("the file is DATA-DIR/kubeconfig")
    case "flannel-iface": return try texts().flatMap { try address(of: $0, in: file) }
    case "default-local-storage-path"
    where try value.string == "/var/lib/rancher/k3s/storage" || texts().isEmpty
      || UpConfigFile.texts(file["disable"]).flatMap(\.commaSeparated).contains("local-storage"):
      return []
    case "bind-address": return try texts().flatMap { try binding(to: $0, in: file) }
    case "selinux":
      guard try !texts().isEmpty, try UpConfigFile.isOn(value) else { return [] }
      guard !Disk.mayExist(selinuxMode) || Disk.readLine(selinuxMode) == "0" else {
        throw UsageFailure("this machine enforces SELinux, and Martlet gives containers no labels; remove this key")
      }
      return note("this machine doesn't enforce SELinux")
    case "cluster-dns":
      let ranges: [String] = try UpConfigFile.texts(file["service-cidr"]).flatMap(\.commaSeparated)
      let usual: [IPAddress] = (ranges.isEmpty ? ["10.43.0.0/16"] : ranges).compactMap { CIDR($0) }
        .filter { $0.size > 10 }.map { $0[10] }
      guard try texts().flatMap(\.commaSeparated).allSatisfy({ IPAddress($0).map(usual.contains) == true }) else {
        throw UsageFailure(
          "each node serves DNS itself; remove this key, or use 'extra-config: node.cluster-dns=ADDRESS'")
      }
      return try ranges.isEmpty && !texts().isEmpty ? note("give 'service-cidr: 10.43.0.0/16' for this address") : []
    case "token" where value.string.map({ !$0.isEmpty && $0.split(separator: ".").map(\.count) != [6, 16] }) == true:
      throw UsageFailure(
        "k3s's tokens don't work here. The first machine needs none; the others take the flags that "
          + "'martlet token create --print-join-command' prints")
    case "token" where value.string == "": return []
    case "disable": return try disabling(texts().flatMap(\.commaSeparated))
    default:
      guard let rule: Lacking = lacking[key] else { return nil }
      let plain: [String] = try texts().map { text in UpConfigFile.boolean(text).map { "\($0)" } ?? text }
      if plain.allSatisfy(rule.defaults.contains) { return [] }
      guard rule.isHarmless else { throw UsageFailure(rule.text) }
      return note(rule.text)
    }
  }

  private static func arguments(_ text: String, for part: String) throws -> [String] {
    let flag: String = text.drop { $0 == "-" } + (text.contains("=") ? "" : "=true")
    guard !flag.hasPrefix("=") else { throw UsageFailure("an item lacks its flag's name; write NAME=VALUE") }
    // A machine may run several members, which can't share the port.
    if part == "store", flag == "listen-metrics-urls=http://0.0.0.0:2381" { return ["--etcd-expose-metrics"] }
    guard part == "node", flag.hasPrefix("config=") else { return ["--extra-config=\(part).\(flag)"] }
    let document: Value = try UpConfigFile.document(at: String(flag.trimmingPrefix("config=")), role: "the file")
    // A field without a flag is passed on under its own name, to be refused beside all other faults.
    return KubeadmSetting.flags(ofKubelet: document).map { "--extra-config=node.\($0)" }
  }

  /// As in k3s, the node's own port and the advertised address follow the API's.
  private static func binding(to text: String, in file: Value) throws -> [String] {
    guard let address: IPAddress = IPAddress(text) else { throw UsageFailure("the value must be an IP address") }
    guard address.number != 0 else { return [] }
    let flag: String = "--extra-config=apiserver.bind-address=\(address)"
    let given: [String] = try ["node-ip", "advertise-address", "flannel-iface"].flatMap {
      try UpConfigFile.texts(file[$0]).flatMap(\.commaSeparated)
    }
    guard given.isEmpty || given.contains(where: { IPAddress($0) == address }) || !address.isLoopback else {
      throw UsageFailure("pods call the API at the node's address, which another key sets; remove one of the keys")
    }
    if address.isLoopback, try !UpConfigFile.texts(file["server"]).isEmpty {
      throw UsageFailure("the cluster's other machines must reach this one; give its address in their network")
    }
    return given.isEmpty ? [flag, "--node-ip=\(address.isLoopback ? .loopback : address)"] : [flag]
  }

  /// The pod network uses the interface of the node's address, which k3s in turn takes from this interface.
  private static func address(of interface: String, in file: Value) throws -> [String] {
    func list(_ keys: String...) throws -> [String] {
      try keys.flatMap { try UpConfigFile.texts(file[$0]) }.flatMap(\.commaSeparated)
    }
    let families: [Bool] = try list("cluster-cidr").compactMap { CIDR($0)?.isV6 }
    let own: [[IPAddress]] = (families.isEmpty ? [false] : families).map {
      MachineNetwork.addresses(on: interface, isV6: $0)
    }
    guard !own[0].isEmpty else { throw UsageFailure("this machine has no address on '\(interface)'") }
    let given: [IPAddress] = try list("node-ip", "advertise-address").compactMap { IPAddress($0) }
    guard !given.isEmpty else {
      return ["--node-ip=" + own.compactMap { $0.first?.description }.joined(separator: ",")]
    }
    guard given.contains(where: own[0].contains) else {
      throw UsageFailure("the pod network uses the interface of 'node-ip', which is another; remove one of the keys")
    }
    return []
  }

  private static func disabling(_ items: [String]) throws -> [String] {
    let refusals: [String] = items.filter { disabled[$0] == nil }.map {
      $0 == "coredns"
        ? "coredns: new pods ask your own CoreDNS once the Service kube-dns has a selector; remove this item"
        : "\($0): there is no such part"
    }
    guard refusals.isEmpty else { throw UsageFailure(refusals.joined(separator: ". ")) }
    return items.flatMap { disabled[$0] ?? [] }
  }
}
