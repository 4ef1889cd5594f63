import CommonKinds
import EtcdTransport
import EventLoops
import Foundation
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeSchema
import Linux
import Logging
import NIOPosix
import Primitives
import Prometheus
import RequestHandlers
import Synchronization

/// The Kubernetes-style API server: everything that kubectl, the scheduler, the controllers and the nodes
/// do goes through it, and everything it knows is in an etcd-compatible store.
///
/// ```
/// HTTPListener ─▶ RequestRouter ─▶ ResourceRouter ─▶ a handler ─┬▶ WritePipeline ─▶ store
///                 authenticates,   by verb and                  ├▶ ObjectReader, ObjectLister ◀── WatchCache, store
///                 authorizes       subresource                  └▶ NodeConnector ─▶ kubelet
/// ```
///
/// It keeps no state of its own but certificates and kubeconfig files (`ClusterPKI`), so several may run
/// on one store, and one may be replaced at any time.
public final class KubeAPIServer: Sendable {
  public struct Configuration: Sendable {
    /// Certificates and kubeconfig files. Nil: the server makes none, and all that it needs is named below.
    public var dataDirectory: String?
    public var storeEndpoints: [StoreClient.Endpoint]
    /// For `https` endpoints of the store.
    public var storeTLS: @Sendable () throws -> HTTP2Transport.TLS = { HTTP2Transport.TLS() }
    /// Wraps how connections to the store are made, to check who listens there.
    public var guardStore: @Sendable (@escaping StoreClient.Connect) -> StoreClient.Connect = { $0 }
    /// How much of its history the store keeps, at least; what is older is compacted. Zero: this server never does.
    public var compactionInterval: Duration = .seconds(300)
    /// The version that a new cluster gets, and an existing one must have. Nil: the cluster's, or the newest.
    public var emulatedVersion: KubernetesVersion?
    /// The peer URL of this machine's store member, where each member stands for a control-plane machine.
    public var ownStoreMember: String?
    /// The name under which this server's supervisor reports the machine's health; nil if no supervisor does.
    public var machineName: String?
    public var bindAddress = "127.0.0.1"
    /// Further addresses with the same port.
    public var internalAddresses: [String] = []
    /// 0 takes any free port.
    public var port = 6443
    /// What clients reach the server by; nil: the address that it binds, or this machine's loopback.
    public var advertiseAddress: String?
    /// Names and addresses to be added to the certificate.
    public var extraHosts: [String] = []
    /// The host in the administrator's kubeconfig, unless that is the advertised address, and the file's mode.
    public var administrator: (host: String?, mode: UInt32) = (nil, 0o600)
    /// The cluster addresses of services: a CIDR, or one of each family. The first address names the API itself.
    public var serviceRange = "10.96.0.0/12"
    /// The ports of nodes that services may take.
    public var servicePorts: ClosedRange<Int64> = 30_000...32_767
    /// The ports that the server never assigns by itself, because the machines use them.
    public var reservedServicePorts: Set<Int64> = []
    /// A file of bearer tokens.
    public var tokenFile: String?
    /// Files in PEM: the certificate that the port shows, and its key. Nil: the server makes them.
    public var certificateFiles: (certificate: String, key: String)?
    /// A file in PEM of authorities besides the cluster's own whose clients' certificates count.
    public var clientAuthorityFile: String?
    /// A file in PEM with the key by which service accounts' tokens are signed. Nil: the server makes it.
    public var tokenKeyFile: String?
    /// Files in PEM with more keys whose tokens count.
    public var tokenCheckFiles: [String] = []
    public var access: AccessOptions = AccessOptions()
    /// Whether the tokens of pods' usual volumes are good for a year instead of an hour.
    public var extendsTokenExpiration = true
    /// Kubernetes' EncryptionConfiguration. Nil: `pki/encryption-config.yaml` of the data directory, if it is there.
    public var encryptionFile: String?
    /// Whether changes of `encryptionFile` count at once. Those of the data directory's file always do.
    public var reloadsEncryptionFile = false
    /// Nil: there is no audit log.
    public var audit: Audit?
    package var admission: AdmissionConfiguration = AdmissionConfiguration()
    /// Whether new pods get a service account. Where no controllers run, there is none to get.
    public var givesServiceAccounts = true
    /// Files in PEM: the certificate that kubelets are shown, and its key. Nil: the server makes them.
    public var nodeClientFiles: (certificate: String, key: String)?
    public var kubelets = KubeletOptions()
    public var frontProxy = FrontProxyOptions()
    /// Whether a request without credentials is the user `system:anonymous`; else it gets 401.
    public var allowsAnonymous = true
    /// Whether nodes have rights beyond those of their roles.
    public var authorizesNodes: Bool = true
    public var acceptsBootstrapTokens = true
    /// Nodes to write credentials for.
    public var nodes: [Node] = []
    public var limits = HTTPLimits()
    /// How long a request may take, streams apart.
    public var requestTimeout: Duration = .seconds(60)
    /// How many requests are served at a time, streams apart; zero for any number.
    public var mostReads = MaxInFlightLimiter.Limits().reads
    public var mostWrites = MaxInFlightLimiter.Limits().writes
    /// Whether priority levels share the sum of the two.
    public var usesPriorityAndFairness = true
    /// How long the certificates that it makes are valid, in seconds.
    public var certificateValidity: TimeInterval = ClusterPKI.validity
    /// How often they are looked at, and renewed where they are about to end.
    public var certificateInterval: Duration = .seconds(3_600)
    /// How often the certificates that flags name are read. A CA that was removed from its file is trusted this long.
    public var certificateFileInterval: Duration = .seconds(2)
    /// How long the server serves on, unready, after it was told to stop: so that balancers notice.
    public var shutdownDelay: Duration = .zero
    /// How long new pods stay on a node that says it isn't ready, and on one that doesn't answer.
    public var notReadyTolerationSeconds: Int64 = 300
    public var unreachableTolerationSeconds: Int64 = 300
    /// Whether the server writes its address into the endpoints of the Service `kubernetes`, unless only this machine
    /// reaches it there.
    public var publishesAddress = true
    /// Whether the server makes what people expect to find and it doesn't need itself: the standard roles and
    /// bindings, the priority levels of requests, the APIServices, and what servers of other groups read.
    public var makesStandardObjects = true
    /// Whether a cluster without a StorageClass gets the class `local`.
    public var makesStorageClass: Bool = true
    /// Adds to `/metrics` what the machine's other parts report.
    public var addMetrics: @Sendable (inout PrometheusText) -> Void = { _ in }
    /// One more header for `/version`, by which `martlet up` shows the history of its store.
    public var versionHeader: @Sendable () -> (name: String, value: String)? = { nil }
    /// The state of the machine's scheduled backups, as `Verdict` takes it.
    public var backups: @Sendable () -> Value = { .null }
    /// How far the store can go back to earlier releases; null if that is unknown.
    public var upgrade: @Sendable () -> Value = { .null }
    /// Nil for a server that doesn't run under `martlet up`.
    public var archive: MachineArchive?

    /// What the audit log records, and where.
    public struct Audit: Sendable {
      public var policyFile: String
      public var mode: AuditMode = .batch
      /// Appends one line, and says whether it could. It is called by one thread at a time, and may block.
      public var write: @Sendable (String) -> Bool
      public init(policyFile: String, write: @escaping @Sendable (String) -> Bool) {
        self.policyFile = policyFile
        self.write = write
      }
    }

    /// A node that is to join: its name and what the API server reaches it by.
    public struct Node: Sendable, Equatable {
      public var name: String
      public var addresses: [String]
      public init(name: String, addresses: [String]) {
        self.name = name
        self.addresses = addresses
      }
    }

    public init(dataDirectory: String?, storeEndpoints: [StoreClient.Endpoint]) {
      self.dataDirectory = dataDirectory
      self.storeEndpoints = storeEndpoints
    }
  }

  private let configuration: Configuration
  private let listener: HTTPListener
  /// Answers a request, as on the port.
  package let handle: HTTPListener.Handler
  private let store: EncryptedStore
  private let encryptionFile: EncryptionFile
  private let auditLog: AuditLog
  private let access: AccessKeeper
  private let admission: ConfiguredAdmission
  private let version: VersionKeeper
  /// Finishes when the version is loaded, before which the server must neither fill its cache nor write objects.
  private let versionLoad: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
    AsyncStream.makeStream()
  let cache: WatchCache
  private let registry: Registry
  private let serviceRanges: [CIDR]
  private let environment: ServerEnvironment
  private let health: HealthChecks
  /// As they were at the start.
  private let credentials: ServerCredentials
  private let nodes: NodeConnector
  private let aggregation: Aggregation
  private let flows: FlowController
  private let evidence: ClusterEvidence
  /// What the port is encrypted by.
  private let tls: Mutex<TLSSettings>
  private let clientCAs: Replaceable<ClientCAs> = Replaceable()
  private let logger: Logger

  /// Reads or makes the certificates and sets everything up; nothing runs yet.
  ///
  /// - Parameter given: a store for tests; nil connects to `configuration.storeEndpoints`.
  public init(
    _ configuration: Configuration, store given: (any ObjectStore)? = nil,
    environment: ServerEnvironment = ServerEnvironment(), group: MultiThreadedEventLoopGroup = .singleton,
    logger: Logger = Logger(label: "martlet.apiserver")
  ) throws {
    self.configuration = configuration
    self.environment = environment
    self.logger = logger
    let credentials = try ServerCredentials(configuration, hosts: Self.hosts(configuration))
    self.credentials = credentials
    guard let serviceRanges = CIDR.pools(configuration.serviceRange) else {
      throw PKIError("the service range \(configuration.serviceRange) is not a valid CIDR")
    }
    self.serviceRanges = serviceRanges
    tls = Mutex(credentials.tls)
    clientCAs.replace(by: ClientCAs(pem: credentials.tls.clientRoots))
    let tokens = try credentials.staticTokens(configuration)

    // The cache takes in the store's events on the loop that reads them.
    let storeLoop = group.next()
    let backend: any ObjectStore =
      given
      ?? StoreClient(
        endpoints: configuration.storeEndpoints,
        first: Int.random(in: 0..<configuration.storeEndpoints.count, using: &HostRandom.source),
        connect: configuration.guardStore(HTTP2Transport.connector(group: storeLoop, tls: configuration.storeTLS)))
    encryptionFile = EncryptionFile(configuration, logger: logger)
    let store = EncryptedStore(backend, keys: try encryptionFile.load(sharedIn: backend, pki: credentials.pki))
    self.store = store
    auditLog = AuditLog(
      policy: nil, mode: configuration.audit?.mode ?? .batch, environment: environment, logger: logger
    ) { [file = configuration.audit] line in
      file?.write(line) ?? true
    }
    access = try AccessKeeper(configuration, pki: credentials.pki, store: backend, logger: logger)
    admission = try ConfiguredAdmission(configuration.admission, now: environment.now, logger: logger)
    let source = SchemeSource()
    let scheme: @Sendable () -> Scheme = { source.current }
    cache = WatchCache(
      store: store,
      layout: { scheme().storage },
      fieldIndex: { prefix, value in scheme().storage.fields(of: value, prefix: prefix) },
      executor: EventLoopExecutor(storeLoop), version: { scheme().version }, now: environment.now, logger: logger)
    source.follow(cache)
    version = VersionKeeper(
      emulated: configuration.emulatedVersion, hasStaticManifests: configuration.admission.hasStaticManifests,
      store: backend, encryption: { store.configuration }, schemes: source, logger: logger)
    let roles = RoleAuthorizer(cache: cache, authorizesNodes: access.authorizesNodes)
    let accountTokens = try credentials.accountTokens(configuration)
    registry = Registry(
      scheme: scheme, store: store, cache: cache, roles: roles,
      allocation: ServiceAllocation(
        ranges: serviceRanges, ports: configuration.servicePorts, reservedPorts: configuration.reservedServicePorts),
      tolerations: Admission.Tolerations(
        notReadySeconds: configuration.notReadyTolerationSeconds,
        unreachableSeconds: configuration.unreachableTolerationSeconds),
      givesServiceAccounts: configuration.givesServiceAccounts, configured: admission, environment: environment,
      logger: logger)
    health = HealthChecks(cache: cache)
    nodes = try NodeConnector(
      credential: credentials.nodeClient, authority: credentials.authorityPEM, options: configuration.kubelets,
      group: group)
    aggregation = Aggregation(
      cache: cache,
      connections: ExtensionConnections(
        ServiceEndpoints(cache: cache), credential: credentials.frontProxyClient,
        random: environment.random))
    let tokenAuthenticator = TokenAuthenticator(
      tokens: accountTokens, reader: registry.reader, pipeline: registry.pipeline, now: environment.now,
      acceptsBootstrapTokens: configuration.acceptsBootstrapTokens)
    let authenticator = Authenticator(
      tokens: tokens, allowsAnonymous: configuration.allowsAnonymous, audiences: { accountTokens.audiences },
      now: environment.now, lookUp: { await tokenAuthenticator.user(of: $0) })
    let nodeAuthorizer = NodeAuthorizer(authorizer: roles, reader: registry.reader)
    let reviews = Reviews(
      authenticator: authenticator, tokenAuthenticator: tokenAuthenticator, tokens: accountTokens, authorizer: roles,
      nodeAuthorizer: nodeAuthorizer, environment: environment)
    let sessions = WebSessions(
      store: store, authenticator: authenticator, isReady: { [cache] in cache.isReady }, now: environment.now,
      clientCAs: clientCAs)
    try access.configure(
      .init(authenticator: authenticator, roles: roles, tokens: accountTokens, auditLog: auditLog, sessions: sessions))
    let inFlight = MaxInFlightLimiter.Limits(reads: configuration.mostReads, writes: configuration.mostWrites)
    flows = FlowController(inFlight)
    let survey: StoreSurvey = StoreSurvey(configuration, group: group)
    evidence = ClusterEvidence(cache: cache, ownMachine: configuration.machineName) { [admission] in admission.report }
    let endpoints: ServerEndpoints = ServerEndpoints(
      documents: APIDocuments(
        scheme: scheme, serverAddress: Self.server(configuration, port: configuration.port), tokens: accountTokens,
        others: { [aggregation] in aggregation.registered }),
      aggregation: aggregation,
      pages: PageEndpoints(
        evidence: evidence, auditLog: auditLog,
        sessions: sessions, reader: registry.reader, authorizer: roles, store: survey, nodes: nodes,
        backups: configuration.backups, upgrade: configuration.upgrade, archive: configuration.archive),
      clusterVersion: VersionEndpoint(
        keeper: version, reader: registry.reader, survey: configuration.ownStoreMember == nil ? nil : survey,
        own: ["\(Self.advertised(configuration)):\(configuration.port)": ClusterBuilds.report(of: configuration)]),
      versionHeader: configuration.versionHeader)
    let router = RequestRouter(
      authenticator: authenticator, authorizer: roles, nodeAuthorizer: nodeAuthorizer,
      resources: ResourceRouter(
        registry: registry, authorizer: nodeAuthorizer, tokens: accountTokens, reviews: reviews, nodes: nodes,
        environment: environment),
      endpoints: endpoints, aggregation: aggregation, health: health, version: version, cache: cache,
      requestTimeout: configuration.requestTimeout,
      flows: configuration.usesPriorityAndFairness ? flows : nil, maxInFlight: MaxInFlightLimiter(inFlight),
      heartbeats: HeartbeatBatcher(storeLoop: storeLoop), auditLog: auditLog,
      addMetrics: { [auditLog, cache, flows, evidence, admission] page in
        admission.addMetrics(to: &page, server: Self.server(configuration, port: configuration.port))
        evidence.addMetrics(to: &page)
        flows.addMetrics(to: &page)
        accountTokens.addMetrics(to: &page)
        auditLog.addMetrics(to: &page)
        KubeAPIServer.addEncryptionMetrics(of: store, cache, to: &page)
        configuration.addMetrics(&page)
      },
      logger: logger)
    let webUI = WebUI(sessions: sessions) { request in
      // The page of metrics is written without waiting, so its verdict is found first.
      if request.target.segments.first == "metrics",
        request.connection.clientCertificate != nil || request.fields.contains("Authorization")
      {
        await endpoints.pages.sharedVerdict()
      }
      return await router.handle(request)
    }
    handle = { await webUI.handle($0) }
    var policy = HTTPListener.Policy()
    policy.timeLimit = { router.timeLimit(of: $0) }
    policy.streamsBody = { RequestRouter.streamsBody($0, $1) }
    policy.runsOnLoop = { RequestRouter.isShort($0) }
    policy.refusal = { [limits = configuration.limits] status, message in
      HTTPResponse(
        status == 413
          ? .tooLarge("limit is \(limits.requestBodyBytes)") : .badRequest(message))
    }
    listener = HTTPListener(
      address: configuration.bindAddress, port: configuration.port,
      tls: tls.withLock { $0 },
      limits: configuration.limits, group: group, logger: logger, policy: policy,
      onDrain: { [health, cache] in
        health.noteStopping()
        cache.stopWatching()
      }, handler: handle)
  }

  private static func addEncryptionMetrics(
    of store: EncryptedStore, _ cache: WatchCache, to page: inout PrometheusText
  ) {
    let undecryptable = "apiserver_storage_undecryptable_objects"
    page.family(undecryptable, "gauge", "Objects in the store that this server has no key for.")
    page.sample(undecryptable, "", "\(cache.undecryptableCount)")
    page.family(
      SecretsKeyFile.sharingMetric, "gauge", "Whether the encryption configuration is shared through the store.")
    page.sample(SecretsKeyFile.sharingMetric, "", store.keys.sharing == nil ? "0" : "1")
    let hash = store.configuration.hash
    guard !hash.isEmpty else { return }
    let information = "apiserver_encryption_config_controller_last_config_info"
    page.family(information, "gauge", "The encryption configuration in use, by the hash of its file.")
    page.sample(information, PrometheusText.labels([("hash", hash)]), "1")
  }

  private static func advertised(_ configuration: Configuration) -> String {
    if let address = configuration.advertiseAddress { return address }
    let any = ["0.0.0.0", "::", ""]
    return any.contains(configuration.bindAddress) ? "127.0.0.1" : configuration.bindAddress
  }

  /// Host and port, as a URL has them.
  private static func server(_ configuration: Configuration, port: Int) -> String {
    let address = advertised(configuration)
    return "\(address.contains(":") ? "[\(address)]" : address):\(port)"
  }

  private static func hosts(_ configuration: Configuration) -> [String] {
    var hosts = [
      "localhost", "127.0.0.1", "::1", "kubernetes", "kubernetes.default",
      "kubernetes.default.svc", "kubernetes.default.svc.cluster.local",
    ]
    if let range = CIDR.pools(configuration.serviceRange)?.first { hosts.append(range.assignableAddress(0)) }
    // A certificate can't hold a name outside ASCII.
    hosts += [ProcessInfo.processInfo.hostName].filter { $0.allSatisfy(\.isASCII) }
    hosts.append(advertised(configuration))
    hosts += configuration.extraHosts
    var seen: Set<String> = []
    return hosts.filter { !$0.isEmpty && seen.insert($0).inserted }
  }

  // MARK: Running

  /// Opens the port and writes the kubeconfig files, which name it.
  ///
  /// - Returns: the port.
  @discardableResult
  public func bind() async throws -> Int {
    let port = try await listener.bind(alsoAt: configuration.internalAddresses)
    if let pki = credentials.pki { try writeKubeconfigs(pki, port: port) }
    logger.info(
      "serving", metadata: ["address": "\(Self.advertised(configuration))", "port": "\(port)"])
    return port
  }

  private func writeKubeconfigs(_ pki: ClusterPKI, port: Int) throws {
    let server = "https://\(Self.server(configuration, port: port))"
    let chain = configuration.certificateFiles == nil ? "" : tls.withLock { $0.certificateChain }
    func write(_ name: String, user: String, _ credential: ClusterPKI.Credential) throws {
      try pki.writeKubeconfig(name, user: user, credential: credential, server: server, chain: chain)
    }
    let (host, mode): (String?, UInt32) = configuration.administrator
    let path: String = try pki.writeKubeconfig(
      "kubeconfig", user: "kubernetes-admin", credential: pki.ensureAdmin(),
      server: host.map { "https://\(IPAddress($0)?.urlHost ?? $0):\(port)" } ?? server, chain: chain)
    try? FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: path)
    try write("scheduler.kubeconfig", user: "system:kube-scheduler", pki.ensureScheduler())
    try write(
      "controller-manager.kubeconfig", user: "system:kube-controller-manager", pki.ensureControllerManager())
    for node in configuration.nodes {
      try write(
        "node-\(node.name).kubeconfig", user: "system:node:\(node.name)",
        pki.ensureNode(name: node.name, addresses: node.addresses))
    }
  }

  /// Renews what is about to end, and takes up what was put in its place. Clients follow their kubeconfig files.
  private func keepCertificates() async {
    let interval: Duration = configuration.certificateInterval
    var (files, renewal): ([String?], MonotonicTime) = (credentials.files, .now + interval)
    let pause: Duration = files.isEmpty ? interval : min(interval, configuration.certificateFileInterval)
    let watch: FileWatch = FileWatch(interval: pause)
    while true {
      let (paths, polls): ([String], Bool) = (
        ServerCredentials.namedPaths(configuration), renewal - .now < FileWatch.fallback
      )
      do {
        if paths.isEmpty { try await Task.pause(for: pause) } else { try await watch.wait(for: paths, polls: polls) }
      } catch { return }
      let current: [String?] = ServerCredentials.namedFiles(configuration)
      guard current != files || renewal <= .now else { continue }
      (files, renewal) = (current, .now + interval)
      do {
        let credentials = try ServerCredentials(configuration, hosts: Self.hosts(configuration))
        let found = credentials.tls
        try nodes.replaceCredential(by: credentials.nodeClient, authority: credentials.authorityPEM)
        if let client = credentials.frontProxyClient { aggregation.connections.replaceCredential(by: client) }
        if let pki = credentials.pki { try writeKubeconfigs(pki, port: listener.boundPort ?? configuration.port) }
        guard tls.withLock({ $0 }) != found else { continue }
        try listener.replaceTLS(by: found)
        tls.withLock { $0 = found }
        clientCAs.replace(by: ClientCAs(pem: found.clientRoots))
        logger.notice("the server has a new certificate or new client CAs")
      } catch {
        // The failure may pass without another change of the files.
        renewal = .now + min(interval, .seconds(60))
        logger.warning("the certificates can't be renewed", metadata: ["error": "\(error)"])
      }
    }
  }

  /// Serves until the surrounding task is cancelled; then drains and returns.
  public func run() async throws {
    try await bind()
    try await runBound()
  }

  /// As `run`, after `bind`.
  public func runBound() async throws {
    // Of its own: when this task is cancelled, requests are still answered for a while.
    let support = Task { await runSupport() }
    var failure: (any Error)?
    do {
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { [self] in try await serve(with: support) }
        group.addTask { [self] in try await keepSystemObjects() }
        // The listener's end is the server's.
        try await group.next()
        group.cancelAll()
      }
    } catch {
      failure = error
    }
    support.cancel()
    await support.value
    await auditLog.flush()
    if let failure { throw failure }
  }

  /// As `run`, for a caller that brings the requests to `handle` itself.
  package func runWithoutPort() async {
    async let support: Void = runSupport()
    do { try await keepSystemObjects() } catch { return logger.critical("exiting", metadata: ["error": "\(error)"]) }
    await support
  }

  /// Runs until cancelled, until the cluster has a version that this server can't serve, or until a kube-apiserver
  /// uses the store.
  private func keepSystemObjects() async throws {
    try await version.load()
    if Task.isCancelled { return }
    versionLoad.continuation.finish()
    let (bootstrap, first): (Bootstrap, KubernetesVersion) = (bootstrap(), version.current)
    try await withThrowingDiscardingTaskGroup { group in
      group.addTask { await bootstrap.run() }
      group.addTask { [version] in try await version.follow(from: first) { await bootstrap.followRaise() } }
      group.addTask { [store] in try await ForeignServers.refuseHeartbeats(in: store) }
    }
  }

  /// What requests need, and what looks after the server, until cancelled.
  private func runSupport() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { [access, cache, versionLoad] in
        // Until the cache is filled the server is not ready, and its refusals are 503.
        await access.load()
        for await _ in versionLoad.stream {}
        async let following: Void = access.follow()
        await cache.run()
        await following
      }
      group.addTask { [self] in await watchStore() }
      group.addTask { [admission] in await admission.follow() }
      group.addTask { [self] in await encryptionFile.follow(for: store, cache: cache) }
      if configuration.compactionInterval > .zero {
        group.addTask { [self] in
          await HistoryCompactor.run(cache, every: configuration.compactionInterval, logger: logger)
        }
      }
      group.addTask { [self] in
        let cleaner = CustomKindCleaner(
          reader: registry.reader, pipeline: registry.pipeline, deleter: registry.deleter, lister: registry.lister,
          naming: registry.admission.naming, logger: logger)
        await health.run(.customResources, cleaner.run)
      }
      group.addTask { [self] in await keepCertificates() }
      group.addTask { [self] in
        let keeper = FlowControlKeeper(
          flows: flows, reader: registry.reader, pipeline: registry.pipeline, now: environment.now,
          makesStandardObjects: configuration.makesStandardObjects, logger: logger)
        await health.run(.flowControl, keeper.run)
      }
      group.addTask { [self] in
        let keeper = APIServiceKeeper(
          reader: registry.reader, pipeline: registry.pipeline, deleter: registry.deleter, now: environment.now,
          aggregation: aggregation, makesStandardObjects: configuration.makesStandardObjects, logger: logger)
        await health.run(.apiServices, keeper.run)
      }
    }
  }

  private func bootstrap() -> Bootstrap {
    let address = Self.advertised(configuration)
    // A pod that was sent to the loopback would find itself.
    let isReachable = IPAddress.isGlobalUnicast(address)
    return Bootstrap(
      reader: registry.reader, pipeline: registry.pipeline, deleter: registry.deleter, serviceRanges: serviceRanges,
      servicePorts: configuration.servicePorts, health: health, address: address,
      port: listener.boundPort ?? configuration.port,
      report: { [configuration, admission] in
        admission.report.members.reduce(into: ClusterBuilds.report(of: configuration)) { $0[$1.key] = $1.value }
      }, publishesAddress: configuration.publishesAddress && isReachable,
      makesStandardObjects: configuration.makesStandardObjects, makesStorageClass: configuration.makesStorageClass,
      authorityPEM: credentials.pki?.authorityPEM,
      extensionAuthentication: credentials.extensionAuthentication, now: environment.now, logger: logger,
      onServers: { [evidence] in evidence.note(servers: $0) })
  }

  /// Serves until cancelled; then says for a while that it is about to stop, and drains.
  ///
  /// - Parameter support: ends with the serving: open watches end by that.
  private func serve(with support: Task<Void, Never>) async throws {
    let serving = Task { [listener] in try await listener.run() }
    let stop = { @Sendable in
      serving.cancel()
      support.cancel()
    }
    try await withTaskCancellationHandler {
      try await serving.value
    } onCancel: {
      health.noteStopping()
      let delay = configuration.shutdownDelay
      guard delay > .zero else { return stop() }
      Task {
        try? await Task.pause(for: delay)
        stop()
      }
    }
  }

  /// Asks the store for its revision from time to time, for the health checks and the watches.
  private func watchStore() async {
    var answered = MonotonicTime.now
    while !Task.isCancelled {
      health.probeLog()
      evidence.noteRevision()
      do throws(StoreError) {
        _ = try await registry.reader.revisions.read()
        answered = .now
        health.noteStoreAnswered()
        cache.noteStore(isCutOff: false)
      } catch {
        health.noteStore(trouble: error.message)
        // An election is over sooner.
        if MonotonicTime.now - answered > HealthChecks.storeSilence { cache.noteStore(isCutOff: true) }
      }
      try? await Task.tick(every: .seconds(2))
    }
  }
}
