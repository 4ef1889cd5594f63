import APIServer
import ArgumentParser
import ClusterHealth
import EtcdTransport
import Foundation
import KubeAPI
import Linux
import Logging
import Machines
import Primitives
import RequestHandlers
import SnapshotStorage
import StoreMember
import Supervisor
import TransportSecurity

/// `martlet apiserver`: the Kubernetes-style API over a store.
struct APIServerCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "apiserver",
    abstract: "Run the Kubernetes API server, with Martlet's store or etcd as its storage.",
    discussion: """
      To use a store that runs on this machine:

        martlet apiserver --etcd-servers http://127.0.0.1:2379 --data-dir ./apiserver
        kubectl --kubeconfig ./apiserver/kubeconfig get namespaces

      On its first start, the API server creates a CA in DATA-DIR/pki, certificates for itself, the administrator, the \
      scheduler and the controllers, and a kubeconfig file for each of them in DATA-DIR. Certificates close to expiry \
      are renewed at start. Clients identify themselves by certificate or by bearer token (DATA-DIR/pki/admin.token is \
      the administrator's).

      kubeadm passes --tls-cert-file, --client-ca-file, --service-account-signing-key-file and \
      --kubelet-client-certificate, but neither --data-dir nor --cert-dir. With such flags, the API server uses only \
      the given files, writes no files, and listens on all addresses.
      """)

  @Option(help: "URLs of the store's members, separated by commas.")
  var etcdServers = "http://127.0.0.1:2379"

  @Option(help: "CA bundle (PEM) that verifies the store's certificates.")
  var etcdCafile: String?

  @Option(help: "PEM file of the client certificate for the store (https).")
  var etcdCertfile: String?

  @Option(help: "Private key (PEM) for --etcd-certfile.")
  var etcdKeyfile: String?

  @Flag(
    help: ArgumentHelp(
      "Connect to an http:// store URL only if the process that listens there is on this machine, and runs as "
        + "root or as the API server's user."))
  var etcdVerifyListener: Bool = false

  @Option(
    help: "Interval between store compactions; each keeps one interval of history. 0 disables them.")
  var etcdCompactionInterval = "5m0s"

  @Option(help: "Directory of certificates and kubeconfig files (default: --cert-dir, or martlet-apiserver).")
  var dataDir: String?

  /// From `martlet up`.
  @Option(help: .hidden) var ownStoreMember: String?
  @Option(help: .hidden) var historyFile: String?

  @OptionGroup var archive: APIServerArchiveFlags
  @OptionGroup var emulation: EmulationFlags
  @OptionGroup var identity: APIServerIdentityFlags
  @OptionGroup var tls: TLSFlags
  @OptionGroup var peers: APIServerPeerFlags
  @OptionGroup var encryption: APIServerEncryptionFlags
  @OptionGroup var audit: APIServerAuditFlags
  @OptionGroup(title: "Access") var access: APIServerAccessFlags

  @Option(
    help: ArgumentHelp(
      "Address to listen on; 0.0.0.0 or :: for all (default: 127.0.0.1, or all addresses if the server is "
        + "started with kubeadm's certificate flags)."))
  var bindAddress: String?

  /// From `martlet up`: the addresses at which the machine's own parts and pods call, beside `--bind-address`.
  @Option(help: .hidden) var internalBindAddress: [String] = []

  @Option(help: "Port to listen on.")
  var securePort = 6443

  @Option(help: "Address advertised to clients (default: the listen address).")
  var advertiseAddress: String?

  @Option(help: "Additional name or address for the API server's certificate; may be repeated.")
  var certificateHost: [String] = []

  @Option(help: "Host in the administrator's kubeconfig (default: the advertised address).")
  var kubeconfigHost: String?

  @Option(help: "File mode of the administrator's kubeconfig.")
  var writeKubeconfigMode: String = "0600"

  @Option(
    help: ArgumentHelp(
      "CIDR for the cluster IPs of Services; for dual stack, one IPv4 and one IPv6 CIDR. The Service "
        + "'kubernetes' gets the first address."))
  var serviceClusterIpRange = "10.96.0.0/12"

  @Option(help: "Port range for NodePort Services.")
  var serviceNodePortRange = "30000-32767"

  @Option(help: "Ports that the API server never assigns to a Service automatically, such as 32379,32380.")
  var reservedNodePorts: [String] = []

  @Option(
    help: ArgumentHelp(
      "With 'lease', the API server adds its address to the endpoints of the Service 'kubernetes'. With "
        + "'none', it doesn't."))
  var endpointReconcilerType = "lease"

  @Option(help: "Seconds for which a pod tolerates a node that isn't ready, unless the pod has its own toleration.")
  var defaultNotReadyTolerationSeconds: Int64 = 300

  @Option(help: "Seconds for which a pod tolerates an unreachable node, unless the pod has its own toleration.")
  var defaultUnreachableTolerationSeconds: Int64 = 300

  @Option(help: "Request timeout, except for watches and other streams.")
  var requestTimeout = "1m0s"

  @Option(help: "Maximum concurrent reads, excluding watches and other streams; 0 for no limit.")
  var maxRequestsInflight = 400

  @Option(help: "Maximum concurrent writes; 0 for no limit.")
  var maxMutatingRequestsInflight = 200

  @Option(
    help: ArgumentHelp(
      "Enable API Priority and Fairness. The priority levels then share the sum of --max-requests-inflight and "
        + "--max-mutating-requests-inflight, and queue further requests."))
  var enablePriorityAndFairness = true

  @Option(
    help: ArgumentHelp(
      "Create the default StorageClass 'local', unless the cluster already has a StorageClass or came from "
        + "kubeadm."))
  var localStorageClass: Bool = true

  @Option(help: "How long to keep serving after a stop signal, while reporting not ready.")
  var shutdownDelayDuration = "0s"

  @Option(help: "File of bearer tokens: lines of token,user,uid,\"group1,group2\".")
  var tokenAuthFile: String?

  @Option(
    help: ArgumentHelp(
      "Write a certificate and a kubeconfig for this node; may be repeated.",
      valueName: "name[=address,...]"))
  var node: [String] = []

  @Option(help: "trace, debug, info, notice, warning, error or critical.")
  var logLevel = "info"

  @OptionGroup var logFormat: LogFormatOption

  func level() throws -> Logger.Level {
    guard let level = Logger.Level(rawValue: logLevel) else {
      throw UsageFailure("--log-level '\(logLevel)' is not trace, debug, info, notice, warning, error or critical")
    }
    return level
  }

  func run() async throws {
    let level: Logger.Level = try level()
    noteStart()
    try tls.apply()
    var logger = Logger(label: "martlet.apiserver")
    logger.logLevel = level
    let server: KubeAPIServer
    do {
      server = try KubeAPIServer(try makeConfiguration(), logger: logger)
      try await server.bind()
    } catch let failure as UsageFailure {
      throw failure
    } catch {
      throw StartFailure(cause: error)
    }
    TerminationSignal.install()
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await server.runBound() }
      group.addTask { await TerminationSignal.wait() }
      try await group.next()
      group.cancelAll()
    }
  }

  func makeConfiguration() throws -> KubeAPIServer.Configuration {
    let endpoints = try etcdServers.split(separator: ",").map { text in
      guard let endpoint = StoreClient.Endpoint(String(text)) else {
        throw UsageFailure("--etcd-servers: '\(text)' is not a URL such as http://127.0.0.1:2379")
      }
      return endpoint
    }
    guard !endpoints.isEmpty else { throw UsageFailure("--etcd-servers names no member") }
    guard (0...65_535).contains(securePort) else {
      throw UsageFailure("--secure-port \(securePort) is not a valid port")
    }
    _ = try keyPair(etcdCertfile, etcdKeyfile, flags: "--etcd-certfile and --etcd-keyfile")
    guard etcdCafile == nil && etcdCertfile == nil || endpoints.allSatisfy(\.isSecure) else {
      throw UsageFailure("--etcd-cafile and --etcd-certfile don't secure http:// URLs: use https:// in --etcd-servers")
    }
    let files = [
      identity.tlsCertFile, identity.clientCaFile, identity.serviceAccountSigningKeyFile,
      peers.kubeletClientCertificate,
    ]
    let directory = dataDir ?? identity.certDir ?? (files.contains(nil) ? "martlet-apiserver" : nil)
    var configuration = KubeAPIServer.Configuration(dataDirectory: directory, storeEndpoints: endpoints)
    configuration.kubelets.isKubeadmPKI = directory == nil
    if let directory {
      configuration.addMetrics = {
        BackupStatus.addMetrics(of: directory, to: &$0)
        ArchiveStatus.addMetrics(of: directory, to: &$0)
      }
      configuration.backups = { BackupStatus.report(of: directory) }
      configuration.upgrade = { UpgradeStatus.read(in: directory)?.report ?? .null }
    }
    (configuration.emulatedVersion, configuration.ownStoreMember) = (try emulation.version(), ownStoreMember)
    configuration.machineName = MachineMark.ofThisProcess
    if let historyFile { configuration.versionHeader = { HistoryProbe.header(ofFile: historyFile) } }
    try identity.apply(to: &configuration)
    try peers.apply(to: &configuration)
    configuration.storeTLS = { [etcdCafile, etcdCertfile, etcdKeyfile] in
      HTTP2Transport.TLS(
        roots: try etcdCafile.map { try Self.read($0, "--etcd-cafile") } ?? "",
        certificate: try etcdCertfile.map { try Self.read($0, "--etcd-certfile") },
        key: try etcdKeyfile.map { try Self.read($0, "--etcd-keyfile") })
    }
    _ = try configuration.storeTLS()
    if etcdVerifyListener { configuration.guardStore = { StoreGuard.verifyingListeners($0) } }
    if ownStoreMember != nil, let directory {
      let fallback: StoreFallback = StoreFallback(directory: directory)
      configuration.guardStore = { [verifying = configuration.guardStore] in fallback.wrapping(verifying($0)) }
    }
    guard let compactionInterval = GoDuration.parse(etcdCompactionInterval),
      compactionInterval == .zero || compactionInterval >= .seconds(1)
    else {
      throw UsageFailure(
        "--etcd-compaction-interval must be a duration of at least 1s such as 5m0s, or 0, not "
          + "'\(etcdCompactionInterval)'")
    }
    configuration.compactionInterval = compactionInterval
    let everywhere = advertiseAddress?.contains(":") == true ? "::" : "0.0.0.0"
    configuration.bindAddress = bindAddress ?? (directory == nil ? everywhere : "127.0.0.1")
    configuration.internalAddresses = internalBindAddress
    configuration.port = securePort
    configuration.advertiseAddress = advertiseAddress
    configuration.extraHosts = certificateHost + [kubeconfigHost].compactMap(\.self)
    configuration.administrator = (kubeconfigHost, try KubeconfigMode.parse(writeKubeconfigMode))
    _ = try CIDR.pools(serviceClusterIpRange, flag: "--service-cluster-ip-range", example: "10.96.0.0/12")
    configuration.serviceRange = serviceClusterIpRange
    let ports = serviceNodePortRange.split(separator: "-").compactMap { Int64($0) }
    guard ports.count == 2, ports[0] >= 1, ports[0] <= ports[1], ports[1] <= 65_535 else {
      throw UsageFailure(
        "--service-node-port-range '\(serviceNodePortRange)' is not a range such as 30000-32767")
    }
    configuration.servicePorts = ports[0]...ports[1]
    // A Service holds a node port for all protocols, so only the number counts.
    let reserved: Set<String> = try PortList.parse(
      reservedNodePorts.joined(separator: ","), flag: "--reserved-node-ports")
    configuration.reservedServicePorts = Set(reserved.compactMap { Int64($0.prefix(while: \.isNumber)) })
    guard ["lease", "none"].contains(endpointReconcilerType) else {
      throw UsageFailure("--endpoint-reconciler-type must be lease or none")
    }
    configuration.publishesAddress = endpointReconcilerType == "lease"
    configuration.tokenFile = tokenAuthFile
    guard let requestTimeout = GoDuration.parse(requestTimeout), requestTimeout > .zero,
      let shutdownDelay = GoDuration.parse(shutdownDelayDuration)
    else {
      throw UsageFailure(
        "--request-timeout and --shutdown-delay-duration must be durations such as 1m0s")
    }
    configuration.requestTimeout = requestTimeout
    configuration.shutdownDelay = shutdownDelay
    guard maxRequestsInflight >= 0, maxMutatingRequestsInflight >= 0 else {
      throw UsageFailure("in-flight request limits must not be negative")
    }
    configuration.mostReads = maxRequestsInflight
    configuration.mostWrites = maxMutatingRequestsInflight
    configuration.usesPriorityAndFairness = enablePriorityAndFairness
    configuration.makesStorageClass = localStorageClass
    guard defaultNotReadyTolerationSeconds >= 0, defaultUnreachableTolerationSeconds >= 0 else {
      throw UsageFailure("the default toleration times must not be negative")
    }
    configuration.notReadyTolerationSeconds = defaultNotReadyTolerationSeconds
    configuration.unreachableTolerationSeconds = defaultUnreachableTolerationSeconds
    configuration.nodes = try node.map { text in
      let halves = text.split(separator: "=", maxSplits: 1)
      guard let name = halves.first, !name.contains("/") else {
        throw UsageFailure("--node: '\(text)' is not a valid node name")
      }
      return KubeAPIServer.Configuration.Node(
        name: String(name),
        addresses: halves.count > 1 ? halves[1].split(separator: ",").map(String.init) : [])
    }
    try encryption.apply(to: &configuration)
    try archive.apply(to: &configuration, historyFile: historyFile)
    access.apply(to: &configuration)
    try audit.apply(to: &configuration)
    return configuration
  }

  private static func read(_ path: String, _ flag: String) throws -> String {
    try readPEMFile(path, flag: flag)
  }
}
