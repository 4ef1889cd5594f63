import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import NodeNetwork
import Primitives
import Synchronization

/// Keeps a node's rules what the cluster's services say.
///
/// ```
/// informers ──which service changed──▶ compile that service ──▶ compare ──▶ one change (``RuleKeeper``)
/// ```
///
/// Changes that come close together are one. A change that fails (somebody removed the kernel's table, say) is
/// followed by one that makes everything anew. So is the removal of the table by somebody else.
///
/// The node agent's list of unreachable nodes is one more input. It comes by a file, and nothing between that file and
/// the kernel waits for the API, whose server may be on the lost machine.
public final class ServiceRouter: Sendable {
  public struct Settings: Sendable {
    /// The node's name, for policies that keep traffic on it.
    public var nodeName: String
    /// Whether the rules go when the proxy ends. Without it services work on, as they were.
    public var removesRulesOnExit = false
    /// Whether the built-in load balancer answers at 127.0.0.1.
    public var servesLoopback = true
    /// Ports that stay the machine's own, whichever service asks for them, as `22/TCP`.
    public var reservedPorts: Set<String> = []
    /// Told what load balancers are to hear, all of it, when that may have changed.
    public var healthChecksChanged: @Sendable ([HealthCheck]) -> Void = { _ in }
    /// Called when all rules have been written: at the start, and after they were lost.
    public var rulesWritten: @Sendable () -> Void = {}
    package var machineAddresses: @Sendable () -> [IPAddress] = { Machine.addresses() }
    /// Whether it reads the node agent's list of unreachable nodes.
    package var followsPaths: Bool = true
    public init(nodeName: String) { self.nodeName = nodeName }
  }

  enum Limits {
    /// How long changes are collected before they are written.
    static let collect = Duration.milliseconds(50)
    /// How long after a failure everything is written anew.
    static let retry = Duration.seconds(1)
    /// How often is looked whether the rules are still there.
    static let check = Duration.seconds(30)
    /// How many unreachable nodes a line of the log names.
    static let loggedNodes: Int = 10
  }

  private let settings: Settings
  private let client: APIClient
  private let log: Logger
  private let services: Informer
  private let slices: Informer
  private let blocks: Informer
  /// This node's object alone.
  private let nodes: Informer
  private let keeper: any RuleKeeper
  private let events: EventRecorder
  private let progress = Mutex(ProxyHealth())
  /// Whether a table was removed since the rules were last looked for.
  private let isInDoubt = Atomic(false)
  private let changed: Mutex<Set<ObjectKey>> = Mutex([])
  /// When the first of them changed.
  private let firstChange: Mutex<MonotonicTime?> = Mutex(nil)
  private let unreachable: Mutex<UnreachableNodes> = Mutex(UnreachableNodes())
  private let signals: AsyncStream<Void>
  private let signal: AsyncStream<Void>.Continuation

  public init(_ settings: Settings, client: APIClient, keeper: any RuleKeeper, log: Logger) {
    self.settings = settings
    self.client = client
    self.log = log
    self.keeper = keeper
    events = EventRecorder(client: client, component: "kube-proxy", host: settings.nodeName, log: log)
    nodes = Informer(.nodes, client: client, fieldSelector: FieldSelector.text(name: settings.nodeName), log: log)
    services = Informer(.services, client: client, log: log)
    slices = Informer(.endpointSlices, client: client, labelSelector: "!service.kubernetes.io/headless", log: log)
    blocks = Informer(.serviceCIDRs, client: client, log: log)
    (signals, signal) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  /// How well the rules follow the cluster.
  public var health: ProxyHealth {
    var health = progress.withLock { $0 }
    health.note(node: node)
    return health
  }

  /// Reports on its Service that a health check's port can't be opened.
  package func healthCheckFailed(_ check: HealthCheck, _ error: any Error) {
    guard let service: Value = services.get(namespace: check.namespace, name: check.name) else { return }
    events.record(
      service, .warning, reason: "FailedToStartServiceHealthcheck",
      message: """
        node \(settings.nodeName) failed to start healthcheck "\(ObjectKey(service))" on port \(check.port): \(error)
        """)
  }

  /// Runs until the task is cancelled.
  public func run() async {
    slices.addIndex("service") { slice in Self.service(of: slice).map { ["\($0)"] } ?? [] }
    services.addHandler { [weak self] in self?.note(ObjectKey($0.object)) }
    slices.addHandler { [weak self] change in
      // A slice whose label changes leaves one service for another.
      for key in change.versions.compactMap(Self.service) { self?.note(key) }
    }
    blocks.addHandler { [weak self] _ in self?.signal.yield() }
    nodes.addHandler { [weak self] _ in self?.signal.yield() }
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.services.run() }
      group.addTask { [client, log] in
        let without = "no service is routed until the role system:node-proxier is bound to this proxy's user"
        guard await client.waitUntilAllowed(toList: .endpointSlices, without: without, log: log) else { return }
        async let slices: Void = self.slices.run()
        async let blocks: Void = self.blocks.run()
        _ = await (slices, blocks)
      }
      group.addTask { await self.nodes.run() }
      if settings.followsPaths { group.addTask { await self.followUnreachableNodes() } }
      group.addTask { await self.keepRules() }
      group.addTask { while (try? await Task.tick(every: Limits.check)) != nil { self.doubt() } }
      group.addTask { for await _ in self.keeper.removals() { self.doubt() } }
      await group.waitForAll()
    }
    if settings.removesRulesOnExit {
      // In a task of its own: this one is cancelled.
      await Task { [keeper] in await keeper.remove() }.value
    }
  }

  private static func service(of slice: Value) -> ObjectKey? {
    slice["metadata"]["labels"]["kubernetes.io/service-name"].string.map {
      ObjectKey(namespace: slice["metadata"]["namespace"].string ?? "", name: $0)
    }
  }

  private func note(_ key: ObjectKey) {
    firstChange.withLock { $0 = $0 ?? .now }
    changed.withLock { _ = $0.insert(key) }
    signal.yield()
  }

  /// No event marks the end of an ``ExternalIPHold``.
  private func noteAfterHold(_ keys: [ObjectKey]) {
    Task { [weak self] in
      try? await Task.pause(for: ExternalIPHold.timeout)
      for key in keys { self?.note(key) }
    }
  }

  private func doubt() {
    isInDoubt.store(true, ordering: .sequentiallyConsistent)
    signal.yield()
  }

  private var node: Value { nodes.list().first ?? .null }

  private var place: NodePlace {
    var place = NodePlace(
      name: settings.nodeName, node: node, machine: settings.machineAddresses(),
      servesLoopback: settings.servesLoopback, reservedPorts: settings.reservedPorts)
    place.unreachable = unreachable.withLock { $0 }
    return place
  }

  private func followUnreachableNodes() async {
    let files = PathFiles()
    await files.followUnreachableNodes { names in
      let nodes = UnreachableNodes(names.subtracting([settings.nodeName]), paths: files.report()?.paths ?? [])
      unreachable.withLock { $0 = nodes }
      signal.yield()
      log.info(
        "avoiding the endpoints on {count} unreachable nodes {nodes}",
        metadata: ["count": "\(names.count)", "nodes": "\(names.sorted().prefix(Limits.loggedNodes))"])
    }
  }

  private func warnOfReservedNodePorts(_ service: Value, at place: NodePlace) {
    for port in service["spec"]["ports"].elements + [["nodePort": service["spec"]["healthCheckNodePort"]]] {
      guard let number = port["nodePort"].int,
        place.reservedPorts.contains("\(number)/\(port["protocol"].string ?? "TCP")")
      else { continue }
      events.record(
        service, .warning, reason: "NodePortReserved",
        message:
          """
          Node port \(number) is not served on node \(settings.nodeName), where a cluster component listens: choose \
          another nodePort
          """)
    }
  }

  private func keepRules() async {
    // Rules from half a picture would refuse connections to services that are well. Blocks aren't waited for: not every
    // API server has them.
    await services.waitUntilSynced()
    await slices.waitUntilSynced()
    await nodes.waitUntilSynced()
    var written: RuleSet?
    var place = place
    var ports: [ObjectKey: [ServicePort]] = [:]
    var checks: [ObjectKey: HealthCheck] = [:]
    var hold: ExternalIPHold = ExternalIPHold()
    let origin: MonotonicTime = .now
    var isFirstRound: Bool = true
    // An informer is synced before its handlers have heard of every object.
    for service in services.list() { note(ObjectKey(service)) }
    signal.yield()
    for await _ in signals {
      if Task.isCancelled { return }
      let (start, notice) = (MonotonicTime.now, firstChange.withLock { $0.take() })
      var keys = changed.withLock { keys in
        defer { keys = [] }
        return keys
      }
      if case let current = self.place, current != place {
        place = current
        keys.formUnion(ports.keys)
      }
      var held: [ObjectKey] = []
      for key in keys {
        var service = services.get(key)
        if hold.apply(to: &service, key, now: .now - origin, wasServed: isFirstRound) { held.append(key) }
        if let service { warnOfReservedNodePorts(service, at: place) }
        let own = slices.list(index: "service", "\(key)")
        ports[key] = service.map { RuleSet.compile($0, own, for: place) }
        checks[key] = service.flatMap { HealthCheck($0, own, node: settings.nodeName) }
      }
      isFirstRound = false
      if !held.isEmpty { noteAfterHold(held) }
      let rules = RuleSet(ports.values.joined(), blocks: blocks.list(), node: node)
      for range in rules.conflictingNetworks where written?.conflictingNetworks.contains(range) != true {
        log.warning(
          "the ServiceCIDR {range} covers addresses of this node or its pods; delete it",
          metadata: ["range": "\(range)"])
      }
      if isInDoubt.exchange(false, ordering: .sequentiallyConsistent), let old = written, await !keeper.isIntact(old) {
        log.warning("the nftables rules were removed externally; rewriting them")
        written = nil
      }
      // Load balancers hear of an endpoint only when the rules lead to it.
      let answers: [HealthCheck] = checks.values.filter { !place.reserves($0.port, .tcp) }
      if rules == written {
        settings.healthChecksChanged(answers)
        continue
      }
      progress.withLock { $0.noteChange(at: .now) }
      do {
        try await keeper.apply(rules, after: written)
        if written == nil {
          log.info("rules for {count} service ports written", metadata: ["count": "\(rules.ports.count)"])
          settings.rulesWritten()
        }
        written = rules
        settings.healthChecksChanged(answers)
        ProxyMetrics.synced(since: start, notice: notice, now: .now)
        progress.withLock { $0.noteUpdate(at: .now) }
        try? await Task.pause(for: Limits.collect)
      } catch {
        log.warning("cannot apply the nftables rules; rewriting all of them: {error}", metadata: ["error": "\(error)"])
        written = nil
        ProxyMetrics.countFailures(1)
        try? await Task.pause(for: Limits.retry)
        signal.yield()
      }
    }
  }
}
