import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Netfilter
import Primitives

/// Keeps a node's paths to the other nodes' pods: the shell around ``ProbeSchedule``.
///
/// ```
/// Nodes of the API ─▶ Peer ─▶ ProbeSchedule ◀─▶ Prober
///                               ├▶ PodRoutes, the pods' MTU
///                               ├▶ PathFiles ─▶ proxy, Ingress, doctor
///                               └▶ PathAnnouncer ─▶ annotations, events
/// ```
///
/// Probing waits for neither the API nor nft, which have tasks of their own.
public actor PathMonitor {
  private enum Limits {
    /// How often routes, links and firewall are compared with what they should be.
    static let repair: Duration = .seconds(5)
    /// A loss that has lasted so many ticks is reported to the API.
    static let lastingTicks: Int = 25
    /// The time for the first search of the paths' MTUs. Until then the pods' MTU isn't raised.
    static let startTicks: Int = 25
  }

  /// Requests another round of a background task. Pending requests are coalesced into one.
  private typealias Signal = (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation)

  private let settings: NetworkSettings
  private let client: APIClient
  /// All nodes, for others in the agent too. The monitor runs it.
  public nonisolated let informer: Informer
  private let logger: Logger
  private let files: PathFiles = PathFiles()
  private let surveyDue: Signal = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  private let firewallDue: Signal = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  private let announcementDue: Signal = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  private let podsDue: Signal = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  /// Ends the probing task's rest when the node gets its first path.
  private let pathsAppeared: WakeSignal = WakeSignal()
  private var schedule: ProbeSchedule = ProbeSchedule()
  private var prober: Prober
  private var routes: PodRoutes
  private var externalPaths: ExternalPaths
  /// This node with its current options. Probing is turned off here while the node is unable to probe.
  private var own: ClusterNode
  /// The cluster's nodes; nil until they have been listed from the API. Until then the previous agent's routes are
  /// kept.
  private var nodes: [ClusterNode]?
  private var isGuarded: Bool = false
  private var firewallProblems: [PathReport.Problem] = []
  private var report: PathReport?
  /// The nodes that the previous agent found unreachable. They stay out of use until this agent has had time to probe
  /// them.
  private var inherited: Set<String>

  public init(_ settings: NetworkSettings, client: APIClient, logger: Logger) {
    (self.settings, self.client, self.logger, own) = (settings, client, logger, settings.node)
    informer = Informer(.nodes, client: client, log: logger)
    inherited = Set((PathFiles().report()?.paths ?? []).filter { $0.state == .down }.map(\.node))
    prober = Prober(settings)
    externalPaths = ExternalPaths(settings.options.external)
    routes = PodRoutes(settings, files: PathFiles())
  }

  /// The message of the condition `NetworkUnavailable`; nil while the network is available.
  public var outage: String? {
    let accusers = Witnesses(nodes ?? []).against(own.name, lost: lastingLosses)
    guard let problem = report?.paths.first(where: { accusers.contains($0.node) && $0.state == .down })?.problem
    else { return nil }
    return "the pods of this node can't be reached from \(accusers.joined(separator: ", ")): \(problem.message)"
  }

  /// Runs until it is cancelled.
  ///
  /// - Parameter repairPods: called with the MTU for pods when that changes, and every few seconds.
  public func run(events: EventRecorder, repairPods: @escaping @Sendable (Int) async -> Void) async {
    let due = surveyDue.continuation
    informer.addHandler { change in
      if case .updated(let old, let new) = change, ClusterNode(old) == ClusterNode(new) { return }
      due.yield()
    }
    let announcer = PathAnnouncer(informer: informer, client: client, events: events, logger: logger)
    await withTaskGroup(of: Void.self) { group in
      group.addTask { [client, informer, logger] in
        let without = "this node has no routes to pods on other nodes"
        guard await client.waitUntilAllowed(toList: .nodes, without: without, log: logger) else { return }
        await informer.run(listed: { due.yield() })
      }
      group.addTask { repeat { due.yield() } while (try? await Task.tick(every: Limits.repair)) != nil }
      group.addTask { for await _ in NftMonitor.tableRemovals() { self.firewallDue.continuation.yield() } }
      group.addTask { await self.keepFirewall() }
      group.addTask { await self.probe() }
      group.addTask { await self.announce(by: announcer) }
      group.addTask {
        for await _ in self.podsDue.stream { if let mtu = await self.report?.podMTU { await repairPods(mtu) } }
      }
      for await _ in surveyDue.stream {
        if informer.isSynced { nodes = informer.list().map(ClusterNode.init) }
        firewallDue.continuation.yield()
        apply()
        // A round's cost grows with the cluster, and so does the rate of changes.
        try? await Task.pause(for: .milliseconds(min(nodes?.count ?? 0, 5_000)))
      }
    }
  }

  /// Removes the routes, the VXLAN link, the rules and the files of a node whose agent has stopped.
  public static func remove(directory: String, bridge: String) async throws {
    try PodRoutes.remove(directory: directory)
    // A bridge that is still there carries the pods of another data directory.
    guard RouteSocket.index(of: bridge) == nil else { return }
    var socket = try RouteSocket()
    try socket.delete(NetworkSettings.tunnel(bridge: bridge))
    try await FirewallKeeper.remove(bridge: bridge)
    PathFiles().remove()
  }

  private var lastingLosses: Set<String> {
    let lost = schedule.paths.values.filter { $0.state == .down && schedule.now - $0.lostAt >= Limits.lastingTicks }
    return Set(lost.map(\.peer.node))
  }

  private func probe() async {
    var random = SystemRandomNumberGenerator()
    var heartbeat = ContinuousClock.now
    var (isPending, appliedAt) = (false, 0)
    var written: Set<String>?
    repeat {
      for probe in schedule.tick(answers: prober.answers(), random: &random) { prober.send(probe) }
      if schedule.hasChanged || .now >= heartbeat {
        if schedule.now > 2 * PathHealth.Limits.firstMisses { inherited = [] }
        if !inherited.isEmpty { inherited.subtract(schedule.paths.values.filter { $0.state == .up }.map(\.peer.node)) }
        let unreachable: Set<String> = schedule.unreachableNodes.union(inherited)
        // An empty list means the same when it is stale.
        if !unreachable.isEmpty || written != [] {
          written = (try? files.write(unreachable: unreachable)) == nil ? nil : unreachable
        }
        files.touchReport()
        heartbeat = .now + PathFiles.heartbeat - PathHealth.Limits.tick
      }
      (isPending, schedule.hasChanged) = (isPending || schedule.hasChanged, false)
      // Changes are applied immediately in a small cluster, and at most every five seconds with 5,000 paths.
      if isPending, schedule.now - appliedAt > schedule.paths.count / 200 {
        (isPending, appliedAt) = (false, schedule.now)
        firewallDue.continuation.yield()
        apply()
      }
    } while (try? await pause(mayRest: !isPending)) != nil
  }

  /// Waits for the next tick. A node without paths has nothing to probe, and wakes only for the files' heartbeat.
  private func pause(mayRest: Bool) async throws {
    guard mayRest, schedule.paths.isEmpty, inherited.isEmpty, schedule.now >= Limits.startTicks else {
      return try await Task.pause(for: PathHealth.Limits.tick)
    }
    try await pathsAppeared.wait { try await Task.tick(every: PathFiles.heartbeat) }
  }

  private func keepFirewall() async {
    var keeper = FirewallKeeper(settings: settings)
    for await _ in firewallDue.stream {
      let problems = await keeper.repair(nodes: nodes)
      guard !Task.isCancelled, problems != firewallProblems || isGuarded != (keeper.written != nil) else { continue }
      (firewallProblems, isGuarded) = (problems, keeper.written != nil)
      apply()
    }
  }

  private func announce(by announcer: PathAnnouncer) async {
    var announcer = announcer
    for await _ in announcementDue.stream {
      // The options aren't complete until the nodes have been listed.
      guard let report, own.options?.external != nil else { continue }
      let lost = lastingLosses.intersection(Witnesses(nodes ?? []).watched(by: own.name))
      await announcer.announce(report, options: own.options, witnessing: lost)
    }
  }

  /// Derives the paths from the nodes, changes the kernel's routes, and publishes the result.
  private func apply() {
    var problems = firewallProblems
    let linkMTU = settings.linkMTU
    if let nodes {
      // A node in this network namespace has its pods on a bridge, whose route must stay.
      let local = Set(Machine.addresses())
      let others = nodes.filter {
        $0.name != own.name && $0.addresses.first.map { !local.contains($0) && !$0.isLoopback } == true
      }
      externalPaths.follow(nodes, own: own.name)
      own.options?.probes = settings.options.probes && prober.answersPings
      do { if !others.isEmpty, own.options?.probes == true { try prober.prepare() } } catch {
        own.options?.probes = false
        problems.append(.init(reason: "ProbesFailed", cause: "\(error)", remedy: "run the node with CAP_NET_RAW"))
      }
      do { problems += try route(to: others, linkMTU: linkMTU) } catch {
        problems.append(.init(reason: "RouteFailed", cause: "\(error)", remedy: "check this machine's routes and disk"))
      }
      own.options?.external = externalPaths.use
    }
    var mtu = schedule.paths.values.compactMap(\.mtu).reduce(linkMTU, min)
    if let fixed = settings.podMTU, fixed > mtu {
      let cause = "--pod-mtu is \(fixed), but only packets of \(mtu) bytes reach every node"
      problems.append(.init(reason: "PodMTUTooLarge", cause: cause, remedy: "lower or remove --pod-mtu"))
    }
    if nodes == nil || schedule.now < Limits.startTicks, let last = Machine.mtu(of: settings.bridge) {
      mtu = min(mtu, Int(last))
    }
    let paths = schedule.paths.values.map { $0.report(vxlanPort: settings.options.vxlanPort) }
    let next = PathReport(
      node: own.name, podMTU: settings.podMTU ?? max(mtu, Peer.leastMTU(for: own.podCIDRs)),
      paths: paths.sorted { ($0.node, $0.podCIDR) < ($1.node, $1.podCIDR) }, problems: problems)
    if next != report {
      next.logChanges(since: report, to: logger)
      do { try files.write(next) } catch {
        logger.warning(
          "proxy and Ingress won't be notified of unreachable nodes: {error}", metadata: ["error": "\(error)"])
      }
    }
    report = next
    announcementDue.continuation.yield()
    podsDue.continuation.yield()
  }

  private func route(to others: [ClusterNode], linkMTU: Int) throws -> [PathReport.Problem] {
    let table = try RouteTable(podCIDRs: routes.recorded.union(others.flatMap(\.podCIDRs)))
    externalPaths.learn(from: schedule.paths.values)
    let peers = others.flatMap { node in
      let use = externalPaths.use(towards: node)
      return node.podCIDRs.filter { block in own.podCIDRs.contains { $0.isV6 == block.isV6 && !$0.overlaps(block) } }
        .compactMap { Peer($0, of: node, from: own, linkMTU: linkMTU, external: use, hop: table.hop) }
    }
    schedule.setPeers(peers, tunnelled: table.podCIDRs(by: settings.tunnel))
    externalPaths.settle(with: schedule.paths.values)
    if !peers.isEmpty { pathsAppeared.raise() }
    return try routes.apply(Array(schedule.paths.values), to: table, isGuarded: isGuarded)
  }
}
