import ClusterDNS
import Containers
import Devices
import HTTPServer
import HostEnvironment
import Images
import KubeAPI
import KubeClient
import Linux
import Logging
import NIOPosix
import NodeNetwork
import Primitives
import Synchronization
import VolumeMounts

/// The agent of one node: registers the machine, keeps its lease, and runs the pods that are bound to it.
///
/// Everything it does goes through the API server; everything it knows is in the API, in the runtime and
/// on disk, so it can be stopped and started at any moment while pods run:
///
/// ```
///   API server ──watch pods of this node──▶ one PodWorker per pod ──▶ ContainerRuntime
///        ▲  ▲                                       │   ▲                  │
///        │  └───── status, events ──────────────────┘   └──── events ──────┘
///        └── Node, Lease
///   API server ──logs──▶ AgentServer
/// ```
///
/// A pod that the API no longer has, but of which something is still here, gets a worker too, which
/// removes it: so nothing outlives a deletion that happened while the agent was away.
public final class Agent: Sendable {
  public struct Settings: Sendable {
    public var nodeName: String
    /// The agent's own directory.
    public var directory: String
    public var rootDirectory: KubeletDirectory
    /// Where plug-ins look for a kubelet.
    public var kubeletDirectory: String { rootDirectory.path }
    /// Nil where the agent's executable is not `martlet`.
    public var kubeletStandIn: KubeletStandIn?
    /// The node's address, for its status and its port.
    public var address: String
    /// That of the other family, in a dual-stack cluster.
    public var secondAddress: String?
    var addresses: [String] { [address, secondAddress].compactMap { $0 } }
    public var externalAddresses: [IPAddress] = []
    public var pathOptions: PathOptions = PathOptions()
    /// Nil where it is found out.
    public var podMTU: Int?
    public var port: Int
    public var tls: TLSSettings
    /// What the port is to be encrypted by now; asked every few seconds. Nil where that can't be told.
    public var currentTLS: @Sendable () -> TLSSettings? = { nil }
    /// The files that `currentTLS` reads. Without any, it is polled.
    public var tlsFiles: [String] = []
    /// Whether a pod needs credentials for a stored image that came by another pod's pull secret.
    public var verifiesPullCredentials: Bool = false
    /// Where the back-off of a crashing container ends.
    public var longestRestartDelay: Duration = .seconds(PodLifecycle.Limits.lastBackOffSeconds)
    /// Whether a container that names no seccomp profile gets `RuntimeDefault`.
    public var hasSeccompDefault: Bool = false
    /// Whether a pod that a network policy selects waits for the proxy's rules.
    public var policyEnforcement: PolicyGate.Expectation = .never
    /// Whether the end of the agent is the end of its pods.
    public var stopsPodsOnExit = false
    /// The longest that containers then get to stop.
    public var shutdownGrace: Duration = .seconds(10)
    /// How long the node's lease lasts; it is renewed four times as often.
    public var leaseSeconds = 40
    /// The name under which the agent's supervisor reports the machine's health; nil if no supervisor does.
    public var machineName: String?
    /// What the names of services end in.
    public var clusterDomain = "cluster.local"
    /// Whom pods ask for names; nil for the agent itself, on the pods' gateway.
    public var clusterDNS: String?
    /// Asks the API server for the pod CIDR; nil where `--pod-cidr` sets it.
    public var assignedPodCIDR: AssignedPodCIDR?
    /// Those of `--pod-cidr`, on a node with CNI plug-ins.
    public var podCIDRs: [CIDR] = []
    /// How often the node is looked at for its status.
    public var statusInterval: Duration = .seconds(10)
    /// How often what pods use is looked at.
    public var samplingInterval: Duration = .seconds(10)
    /// A manifest of a static pod, or a directory of them; nil for none.
    public var manifestPath: String?
    /// How often that is read though nothing told of a change.
    public var manifestInterval: Duration = .seconds(20)
    public var imageGarbageCollection = ImageGarbageCollection()
    public var eviction = EvictionPolicy()
    /// The kernel parameters that pods may set.
    public var sysctls = SysctlAllowlist()
    public var resolver: NodeResolver = NodeResolver()
    public var registration: NodeRegistration = NodeRegistration()
    /// Nil to read them from the machine.
    package var facts: MachineFacts?

    public init(nodeName: String, directory: String, address: String, port: Int, tls: TLSSettings) {
      self.nodeName = nodeName
      self.directory = directory
      rootDirectory = KubeletDirectory(in: directory)
      self.address = address
      self.port = port
      self.tls = tls
    }
  }

  enum Limits {
    /// How often the node's status is written though nothing in it has changed.
    static let statusReport: Duration = .seconds(300)
    /// How often in a row a status is sent while others keep changing the Node. The value is kubelet's.
    static let statusAttempts: Int = 5
    /// How long after a failed call to the API the next try comes.
    static let retry: Duration = .seconds(1)
    /// How often the port's certificate is looked at.
    static let certificateInterval: Duration = .seconds(2)
  }

  /// Indexes of `pods`. Finished pods may stay for weeks, and must not slow the others.
  static let byUID: String = "uid"
  private static let unfinished: String = "unfinished"
  /// The index of the pods whose resize waits for room.
  static let deferred: String = "deferred"

  let settings: Settings
  let client: APIClient
  let runtime: any NodeRuntime
  let logger: Logger
  let environment: PodWorker.Environment
  let events: EventRecorder
  let localVolumes: LocalVolumes
  package let volumeManager: VolumeManager
  /// The API's pods of this node.
  let pods: Informer
  let services: Informer
  let mirrors: MirrorPods
  let staticPods = Mutex<StaticPods?>(nil)
  let pressure: PressureState
  let devices: DeviceManager
  package let claims: ClaimManager
  /// What events about the node name; its name stands for the uid until that is known, as in kubelet's.
  let nodeReference: Mutex<Value>
  /// What the port shows, in PEM.
  let servedCertificate: Mutex<String>
  /// Nil where pods have no network.
  let pathMonitor: PathMonitor?
  /// When the pods must have stopped; nil until the node shuts down.
  let shutdownDeadline: Mutex<MonotonicTime?> = Mutex(nil)
  /// Why this machine can start no pod; nil while it can.
  let machineProblem: Mutex<String?> = Mutex(nil)
  let workers = Mutex<[String: Running]>([:])
  /// The cluster's version at each look at the Node. It has one reader.
  let versions = AsyncStream<KubernetesVersion>.makeStream(bufferingPolicy: .bufferingNewest(1))
  /// The UIDs of the pods that admission preempts, each once.
  private let victims: AsyncStream<String>

  var podWorkers: [PodWorker] { workers.withLock { $0.values.map(\.worker) } }

  struct Running {
    let worker: PodWorker
    let task: Task<Void, Never>
  }

  public init(_ settings: Settings, client: APIClient, runtime: any NodeRuntime, logger: Logger) {
    self.settings = settings
    self.client = client
    self.runtime = runtime
    self.logger = logger
    let pressure = PressureState()
    self.pressure = pressure
    claims = ClaimManager(
      nodeName: settings.nodeName, checkpointPath: settings.directory + "/runtime/claims.json",
      resolve: settings.rootDirectory.resolve, client: client, logger: logger)
    let devices = DeviceManager(
      directory: settings.kubeletDirectory, checkpointPath: settings.directory + "/runtime/devices.json",
      resolve: settings.rootDirectory.resolve, claims: claims, logger: logger)
    self.devices = devices
    nodeReference = Mutex(NodeView.eventSubject(settings.nodeName))
    servedCertificate = Mutex(settings.tls.certificateChain)
    pathMonitor = runtime.network.map { network in
      let node = ClusterNode(
        name: settings.nodeName, podCIDRs: network.settings.blocks,
        addresses: settings.addresses.compactMap { IPAddress($0) }, externalAddresses: settings.externalAddresses,
        options: settings.pathOptions)
      let own = NetworkSettings(
        node: node, bridge: runtime.settings.bridge, directory: settings.directory, podMTU: settings.podMTU)
      return PathMonitor(own, client: client, logger: logger)
    }
    let recorder = EventRecorder(
      client: client, component: "kubelet", host: settings.nodeName, log: logger)
    events = recorder
    localVolumes = LocalVolumes(
      nodeName: settings.nodeName, directory: settings.directory + "/volumes",
      policy: settings.facts == nil ? settings.eviction : nil, client: client, events: recorder, log: logger)
    let pods = Informer(
      .pods, client: client, fieldSelector: FieldSelector.text("spec.nodeName", is: settings.nodeName), log: logger)
    pods.addIndex(Self.byUID) { [PodView($0).uid] }
    pods.addIndex(Self.unfinished) { PodView($0).isFinished ? [] : [""] }
    pods.addIndex(Self.deferred) { PodAdmission.deferral(of: PodView($0)) == nil ? [] : [""] }
    self.pods = pods
    services = Informer(.services, client: client, log: logger)
    let nameServer = (runtime.network?.gateway ?? settings.linkAddress(runtime))?.description
    let api = KubePodAPI(
      client: client, recorder: recorder, services: services,
      references: ReferencedObjects(client: client, log: logger))
    let paths = PodPaths(root: settings.directory, kubelet: settings.rootDirectory)
    volumeManager = VolumeManager(
      nodeName: settings.nodeName, root: settings.kubeletDirectory, records: paths.mountRecords,
      resolve: settings.rootDirectory.resolve, client: client, events: recorder, logger: logger)
    mirrors = MirrorPods(client: client, base: api, nodeName: settings.nodeName, paths: paths)
    let (victims, preemptions) = AsyncStream.makeStream(of: String.self)
    self.victims = victims
    environment = PodWorker.Environment(
      runtime: runtime, api: api, paths: paths, addresses: settings.addresses,
      podCIDRs: runtime.network?.settings.blocks ?? runtime.settings.serviceBlocks,
      pluginNetwork: settings.usesCNI ? PluginNetworkState() : nil, nodeName: settings.nodeName,
      mounts: volumeManager, certificates: PodIdentity.Node(name: settings.nodeName, client: client, logger: logger),
      podsService: PodsService(), resolver: settings.resolver,
      names: ResolverConfiguration.Cluster(
        given: settings.clusterDNS, builtIn: nameServer, domain: settings.clusterDomain),
      admission: PodAdmission(
        sysctls: settings.sysctls.following { client.servedVersion.current },
        node: {
          await devices.hidingResources(of: try await client.get(.nodes, name: settings.nodeName, resourceVersion: $0))
        },
        pods: { pods.unordered(index: Self.unfinished, "") }, pressure: pressure,
        preempt: { preemptions.yield($0.uid) }),
      devices: devices, kubeletStandIn: settings.kubeletStandIn,
      reservation: settings.registration.reservation, logger: logger,
      pullRecords: settings.verifiesPullCredentials ? PullRecords(of: runtime.settings.images) : nil,
      longestRestartDelay: settings.longestRestartDelay, hasSeccompDefault: settings.hasSeccompDefault,
      version: { client.servedVersion.current },
      makeRoomForImage: { [rules = settings.imageGarbageCollection] in
        // 100 turns the collection off.
        guard rules.highThreshold < 100 else { return }
        _ = try? await runtime.removeUnusedImages(bytes: .max, minimumAge: rules.minimumAge)
      },
      policyGate: PolicyGate(settings.policyEnforcement, client: client, logger: logger),
      sourceGuard: SourceGuard(runtime: runtime, logger: logger))
  }

  private func publishLogs() {
    let logs = KubeletLogs(paths: environment.paths)
    do { try logs.mount() } catch {
      logger.notice("the machine's /var/log won't show this node's pod logs: {error}", metadata: ["error": "\(error)"])
    }
    for container in runtime.pods().flatMap(\.containers) {
      if let log = runtime.logPath(container.id) { logs.link(log, of: container.id) }
    }
    logs.removeDanglingLinks()
  }

  /// Takes up a certificate that was renewed.
  private func keepCertificate(of listener: HTTPListener) async {
    var known = settings.tls
    let watch: FileWatch = FileWatch(interval: Limits.certificateInterval)
    while (try? await watch.wait(for: settings.tlsFiles, polls: settings.tlsFiles.isEmpty)) != nil {
      guard let found = settings.currentTLS(), found != known else { continue }
      do {
        try listener.replaceTLS(by: found)
        known = found
        servedCertificate.withLock { $0 = found.certificateChain }
        logger.info("loaded a new serving certificate")
      } catch {
        logger.warning("cannot use the new serving certificate: {error}", metadata: ["error": "\(error)"])
      }
    }
  }

  /// Runs until the task is cancelled.
  ///
  /// - Throws: if the port can't be opened or the runtime's records can't be read.
  public func run() async throws {
    let lock = try await AgentLock(directory: settings.directory)
    defer { withExtendedLifetime(lock) {} }
    // Earlier releases left claims' files open to all users of the machine.
    for directory in [settings.directory + "/volumes", environment.paths.pods] {
      do { try Disk.closeToOthers(directory) } catch {
        logger.error("cannot restrict access to pod files: {error}", metadata: ["error": "\(error)"])
      }
    }
    do { try VolumeHomes(directory: settings.directory + "/volumes").note() } catch {
      logger.warning("volumes won't follow a move of the data directory: {error}", metadata: ["error": "\(error)"])
    }
    try await runtime.recover()
    publishLogs()
    await devices.recover(host: self)
    await recoverClaims()
    try await recoverVolumes()
    try await prepareNetwork()
    let pods = pods
    await MachineMonitor(agent: self).checkAtStart()
    let sampler = ResourceSampler(runtime: runtime)
    let metrics = MetricsEndpoints(
      sampler: sampler, nodeName: settings.nodeName, directory: settings.directory,
      detail: StatsDetail(paths: environment.paths, runtime: runtime, mounts: volumeManager) {
        pods.get(namespace: $0, name: $1)
      }, workers: { [weak self] in self?.podWorkers ?? [] })
    CertificateMetrics.follow(client: client) { [weak self] in self?.servedCertificate.withLock { $0 } }
    let server = AgentServer(
      runtime: runtime, metrics: metrics, logger: logger, pods: pods,
      configuration: settings.document(runtime.settings),
      access: PortAccess(nodeName: settings.nodeName, client: client, logger: logger), volumes: localVolumes)
    let listener = HTTPListener(
      address: settings.address, port: settings.port, tls: settings.tls, logger: logger
    ) { await server.respond(to: $0) }
    let port = try await listener.bind()
    logger.info("serving on {address}:{port}", metadata: ["address": "\(settings.address)", "port": "\(port)"])

    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await listener.run() }
      group.addTask { await self.keepCertificate(of: listener) }
      group.addTask { try await self.followCluster(port: port) }
      group.addTask { await self.watchReadiness() }
      group.addTask { await MachineMonitor(agent: self).run() }
      group.addTask { await self.followImports() }
      group.addTask { await DoctorSocket(agent: self).run() }
      group.addTask { await self.followPlugins() }
      group.addTask { await self.devices.run() }
      group.addTask { await self.servePods() }
      group.addTask { await self.followDRADrivers() }
      group.addTask { await sampler.run(every: self.settings.samplingInterval) }
      if let gate = environment.policyGate { group.addTask { await gate.run() } }
      if let sources = environment.sourceGuard, let nodes = pathMonitor?.informer {
        group.addTask { await sources.run(nodes: nodes) }
      }
      if runtime.network != nil {
        group.addTask { [pathMonitor, events, runtime] in
          await pathMonitor?.run(events: events) { mtu in
            await runtime.setPodMTU(UInt32(mtu))
            await runtime.hostPorts.repair()
          }
        }
      }
      if settings.clusterDNS == nil, let address = environment.names.flatMap({ IPAddress($0.server) }) {
        let names = ClusterNameService(
          domain: settings.clusterDomain, nodeName: settings.nodeName, resolver: settings.resolver, services: services,
          client: client,
          logger: logger)
        group.addTask { await names.run(address: address) }
      }
      // The first failure ends the agent; so does cancellation.
      do {
        for try await _ in group {}
      } catch {
        group.cancelAll()
        throw error
      }
    }
    await stopWorkers()
    // In a task of its own: this one is cancelled, and the calls would only hear that.
    if settings.stopsPodsOnExit || shutdownTimeLeft != nil { await Task { await self.stopPods() }.value }
    await runtime.shutDown()
  }

  /// The part of `run` that needs only the API server, the runtime and the data directory.
  package func followCluster(port: Int) async throws {
    let pods: Informer = pods
    let staticPods = makeStaticPods()
    pods.addHandler { [weak self] change in self?.podChanged(change) }
    try await withThrowingDiscardingTaskGroup { group in
      group.addTask {
        await pods.waitUntilSynced()
        // Cancellation ends both waits early, and pods that are not known yet would look like leftovers.
        guard !Task.isCancelled, let own: Set<String> = try? await staticPods?.uids() ?? [] else { return }
        self.removeStrangers(known: own.union(pods.list().compactMap(Agent.workerUID)))
      }
      group.addTask {
        // A victim from the first list has its worker only when the handlers have had that list.
        await pods.waitUntilSynced()
        for await uid in self.victims { await self.workers.withLock { $0[uid]?.worker }?.preempt() }
      }
      group.addTask { try await self.keepNode(port: port) }
      group.addTask { await self.keepLease() }
      group.addTask { await EvictionManager(agent: self).run() }
      group.addTask { await pods.run() }
      group.addTask { await self.services.run() }
      group.addTask { await self.localVolumes.run() }
      group.addTask { await self.volumeManager.run() }
      group.addTask { await self.passEvents() }
      if let staticPods { group.addTask { await staticPods.run() } }
    }
  }
}
