import ArgumentParser

/// The flags of `martlet up` that say what a machine runs.
///
/// A flag is declared here, and read as `options.flags` where it has its effect. `martlet node --supervise` and the
/// systemd service take it without further code.
@dynamicMemberLookup
public struct MachineFlags: ParsableArguments, Sendable {
  @OptionGroup(title: "Common") var common: CommonMachineFlags
  @OptionGroup(title: "Network") var network: MachineNetworkFlags

  @Option(
    help: ArgumentHelp(
      "URLs of an external store, separated by commas; no local member is started.", valueName: "urls"))
  public var storeEndpoints: String?

  @Flag(help: "Serve the metrics of store, scheduler, controllers and proxy on the advertised address.")
  public var exposeMetrics: Bool = false

  @Option(
    help: ArgumentHelp(
      "Value of the node's label node-role.kubernetes.io/control-plane: 'true' as in k3s, or '' as in kubeadm.",
      discussion: "Without the flag, a new node gets the empty value, and an existing node keeps its value.",
      valueName: "value"),
    transform: { value in
      guard ["", "true"].contains(value) else { throw ValidationError("must be 'true' or empty") }
      return value
    })
  public var controlPlaneLabel: String?

  @Flag(help: "Serve only the store's metrics on the advertised address.")
  public var etcdExposeMetrics: Bool = false

  @Flag(help: "Encrypt Secrets in the store, as 'martlet secrets-encrypt enable' does.")
  public var secretsEncryption: Bool = false

  @Option(
    help: ArgumentHelp("Cipher for --secrets-encryption: aescbc, aesgcm or secretbox.", valueName: "name"))
  public var secretsEncryptionProvider: String = "aescbc"

  @Flag(help: "Keep pods, their routes, DNS and Ingress running after SIGTERM. The next start adopts them.")
  public var keepPods: Bool = false

  @Flag(
    help: ArgumentHelp(
      "In a rehearsal of a restore, run a node. Your pods and CronJobs then run with their real Secrets, and can "
        + "reach the systems that production uses."))
  public var rehearsalPods: Bool = false

  @Flag(help: "Let every local user and hostNetwork pod read and write the whole store, Secrets included.")
  public var openStore: Bool = false

  @Option(
    help: ArgumentHelp(
      "Directory below which the nodes keep the volumes of the class 'local' (default: the data directory).",
      valueName: "path"))
  public var defaultLocalStoragePath: String?

  @Option(help: "OCI image layout to import for the node before it starts. May be repeated.")
  public var preloadImage: [String] = []

  public init() {}

  // The groups only arrange the help, so code reads a flag without naming its group.
  public subscript<Value>(dynamicMember flag: WritableKeyPath<CommonMachineFlags, Value>) -> Value {
    get { common[keyPath: flag] }
    set { common[keyPath: flag] = newValue }
  }

  public subscript<Value>(dynamicMember flag: WritableKeyPath<MachineNetworkFlags, Value>) -> Value {
    get { network[keyPath: flag] }
    set { network[keyPath: flag] = newValue }
  }
}

/// The ten flags that `martlet up --help` lists first.
public struct CommonMachineFlags: ParsableArguments, Sendable {
  @Option(help: "Directory of the cluster's data, logs, certificates and kubeconfig.")
  public var dataDir: String = DataDirectory.local

  @Flag(help: "Run this command as the systemd service 'martlet', now and at boot.")
  public var service: Bool = false

  @Option(
    help: ArgumentHelp(
      "Name of the node (default: the machine's host name). With several --nodes, they are named NAME-1, "
        + "NAME-2 and so on."))
  public var nodeName: String?

  @Option(
    name: [.long, .customLong("node-ip")],
    help: """
      Address advertised to other machines; for dual stack, one IPv4 and one IPv6 address (default: the address of the \
      previous start, or else that of the interface with the default route).
      """)
  public var advertiseAddress: String?

  @Option(
    help: ArgumentHelp(
      "More names or addresses for the API server's certificate, separated by commas. May be repeated.",
      valueName: "host"))
  public var tlsSan: [String] = []

  @Option(
    help: """
      Port of the API server. If you give several ports, separated by commas, Martlet runs an API server, a scheduler \
      and a controller process for each. The cluster works as long as one of each is running.
      """)
  public var apiPort: String = "6443"

  @Option(
    help: ArgumentHelp(
      "Client ports of the store's members. A new cluster starts one member for each port. A member also uses "
        + "the next higher port for peer traffic."))
  public var storePorts: String = "2379,22379,32379"

  @Option(help: "Number of nodes. All but the first run in network namespaces reachable only from this machine.")
  public var nodes: Int = 1

  @Flag(help: "Run no node: store and control plane only. Needs neither root nor crun.")
  public var noNode: Bool = false

  @Flag(help: "Run no Ingress controller on this machine: ports 80 and 443 stay free.")
  public var noIngress: Bool = false

  public init() {}
}

public struct MachineNetworkFlags: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Pod CIDR of a new cluster; for dual stack, one IPv4 and one IPv6 CIDR (default: 10.244.0.0/16, if that "
        + "range is unused)."))
  public var clusterCidr: String?

  @Option(
    help: ArgumentHelp(
      "Service CIDR of a new cluster; for dual stack, one IPv4 and one IPv6 CIDR (default: 10.96.0.0/12, if "
        + "that range is unused)."))
  public var serviceCidr: String?

  @Option(help: "Port of each node's kubelet API (logs, exec), on the node's address.")
  public var nodePort: Int = 10250

  @Flag(help: "Don't route Services on this machine; leave that to kube-proxy or a CNI plugin.")
  public var noProxy: Bool = false

  @Flag(help: "Don't enforce network policies on this machine; leave that to a CNI plugin.")
  public var noNetworkPolicy: Bool = false

  @Flag(
    help: ArgumentHelp(
      "Run the first node in its own network namespace, like any further --nodes, so that it uses none of this "
        + "machine's ports."))
  public var isolateNetwork: Bool = false

  public init() {}
}
