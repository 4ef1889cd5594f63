import EtcdServer
import HostEnvironment
import Linux
import Logging
import NIOCore
import PeerTransport
import Persistence
import PooledLoops
import Primitives
import Prometheus
import Replica
import SnapshotStorage

#if canImport(Glibc)
  import Glibc
#endif

/// A member, put together: files, replica, connections to the others, client port.
public struct MemberServer {
  /// Why a member has stopped without a failure.
  public enum End: Sendable {
    case stopped
    /// An operator has removed it from the cluster.
    case removed
    /// It met a damaged file, which its next start repairs.
    case damaged
  }

  private var configuration: StoreConfiguration
  private let log: Logger

  /// - Throws: `UsageFailure` for settings that contradict each other.
  public init(_ configuration: StoreConfiguration, log: Logger) throws {
    self.configuration = configuration
    self.configuration.warnings += try configuration.checkURLs()
    self.configuration.replica.name = configuration.name
    self.configuration.replica.clientURLs = configuration.advertisedClients
    self.configuration.replica.keepsLogForArchive = configuration.archive != nil
    self.configuration.replica.waitsForUnstartedMembers = false
    self.log = log
  }

  /// Logs the configuration warnings. All ignored flags share one line, so that an operator coming from etcd finds
  /// them.
  private func warn() {
    let leftOut = configuration.operation.leftOut
    if !leftOut.isEmpty { log.warning("given without effect: {flags}", metadata: ["flags": "\(leftOut)"]) }
    for warning in configuration.warnings + [configuration.memory.warning].compactMap(\.self) {
      log.warning("{warning}", metadata: ["msg": "check the configuration", "warning": "\(warning)"])
    }
  }

  /// - Parameter hasPeers: whether the member settles the tail with other members.
  private func warn(of tail: DroppedTail, hasPeers: Bool) {
    let message: Logger.Message =
      hasPeers
      ? "dropped a torn or damaged last write of the log; settling it with the peers before voting. Kept: {kept}"
      : "dropped a torn or damaged last write of the log; if it was damaged, acknowledged writes are lost. Kept: {kept}"
    log.warning(
      message, metadata: ["segment": "\(tail.path)", "offset": "\(tail.offset)", "kept": "\(tail.copy ?? "nothing")"])
  }

  /// Recovers the member's data, and serves.
  ///
  /// - Parameters:
  ///   - onRecovery: called once the data is open, before any port is.
  ///   - stop: returns when the member is to stop, or when its task is cancelled.
  /// - Returns: why the member has stopped.
  /// - Throws: `StartFailure`. For a member that was removed earlier, its cause is `ReplicaFailure.removed`.
  public mutating func run(
    onRecovery: () -> Void = {}, until stop: @escaping @Sendable () async -> Void
  ) async throws -> End {
    warn()
    // An operator may start the member by hand as root, for example once with `--force-new-cluster`.
    let dataOwner: DataOwner? = DataOwner(of: configuration.dataDirectory)
    defer { dataOwner?.giveBack() }
    try ForeignData.refuse(for: configuration)
    configuration.logDirectory = try StoreLogPlace.settle(
      data: configuration.dataDirectory, given: configuration.logDirectory)
    let tls = try StoreTLS(configuration, log: log)
    let repair: SelfRepair = SelfRepair(configuration, security: tls.peerSecurity, log: log)
    let storeGuard = StoreGuard(configuration.security, log: log)
    let historyStart: HistoryStart = HistoryStart(repair)
    historyStart.noteForceFlag()
    try historyStart.checkStandDown()
    let (historyGuard, disk): (HistoryGuard, ReplicaDisk)
    var recovered: RecoveredReplica
    (historyGuard, recovered, disk) = try await recover(historyStart, admission: storeGuard?.peerAdmission)
    let (identity, clusterHistory): (ClusterIdentity, ClusterHistory) = (disk.identity, historyGuard.history)
    configuration.replica.historyID = clusterHistory.id == 0 ? .random(in: 1 ... .max) : clusterHistory.id
    let history: RepairHistory = repair.history
    disk.onDamage = { [log] in
      do { try history.keep($0) } catch {
        log.error("cannot record a repair: {error}", metadata: ["error": "\(error)"])
      }
    }
    let founding = try foundingMark(of: identity.member)
    let move = try StoreMove(configuration, isNew: recovered.isNew, log: log)
    // A new store's archive should have its first write. The first writes of `martlet up` are its own.
    let waitsForArchive: Bool =
      recovered.isNew && !configuration.joinsExisting && configuration.archive?.attachments == nil
    let roster = recovered.roster
    log.info(
      recovered.isNew ? "starting a new member" : "starting from the data directory",
      metadata: [
        "name": "\(configuration.name)", "member": "\(identity.member)",
        "cluster": "\(String(identity.cluster, radix: 16))",
        "data-dir": "\(configuration.dataDirectory)", "history": "\(clusterHistory.id.historyText)",
        "snapshot": "\(recovered.snapshotIndex)", "log-entries": "\(recovered.logEntries)",
        "memory-budget": "\(configuration.memory.budget?.bytes ?? 0)",
        "memory-budget-from": "\(configuration.memory.source)", "cores": "\(configuration.threads.cores)",
      ])
    for rejected in recovered.rejected {
      log.error("a snapshot is unusable; using an older one", metadata: ["reason": "\(rejected)"])
    }
    if let tail = recovered.droppedTail {
      warn(of: tail, hasPeers: recovered.hasDoubtfulTail && roster.members.count > 1)
    }

    let threads: ThreadPlan = configuration.threads
    let pool: LoopPool = try LoopPool(loops: threads.clientLoops + threads.peerLoops, mostThreads: threads.loopThreads)
    var peerSettings = PeerNetwork.Settings(
      cluster: identity.cluster, member: identity.member, listen: configuration.listenPeers.map { ($0.host, $0.port) },
      roster: roster, security: tls.peerSecurity)
    peerSettings.admission = storeGuard?.peerAdmission
    peerSettings.founding = founding
    if !configuration.peerHints.isEmpty {
      peerSettings.hints = configuration.peerHints
      peerSettings.hints[identity.member] = configuration.ownPeerURLs.first
    }
    let failed = AsyncStream.makeStream(of: ReplicaFailure.self, bufferingPolicy: .bufferingOldest(1))
    let histories: PeerHistories = PeerHistories(historyGuard)
    peerSettings.histories = histories
    let network = PeerNetwork(settings: peerSettings, loops: pool.loops.suffix(threads.peerLoops), log: log)
    // The state can't reuse the buffers that recovery has freed, so return them to the system.
    Allocator.releaseBuffers()
    onRecovery()
    var random = SystemRandomNumberGenerator()
    // Proposals of this run must not be mistaken for those of an earlier run, whose entries may still be in the log.
    // The time can't distinguish runs: a member may start twice in a second, and a machine without a hardware clock
    // starts at the same time on every boot.
    let sequenceBase = UInt64.random(in: 1...UInt64.max / 2, using: &random)
    // `recovered` must not outlive this call: it holds the whole state and log as they were at startup.
    var core = ReplicaCore(
      identity: identity, settings: configuration.replica, recovered: consume recovered,
      now: ReplicaService.now, sequenceBase: sequenceBase,
      random: RandomSource(seed: random.next()))
    let bump: StartBump = StartBump(configuration, log: log)
    try bump.prepare(&core)
    core.campaignIfAlone()
    let log = log
    let replica = ReplicaService(
      core: consume core, disk: disk, sender: network,
      tokens: LoginTokens(lifetime: configuration.security.tokenLifetime), releaseMemory: Allocator.release,
      onWarning: log.warn,
      onFailure: { failed.continuation.yield($0) })
    try await network.start(
      receiver: replica, status: { [weak replica] in replica?.status },
      plainHTTP: { try PeerEndpoints.install(on: $0, replica, log: log) })

    var settings = EtcdServerSettings()
    // The log, snapshots and other members need files, too, whatever clients do. The reserve is etcd's, and three
    // more for each further thread of the event loops.
    let reservedFiles: Int = 150 + 3 * (threads.loopThreads - 1)
    settings.maximumConnections = max(OpenFiles.raiseLimit() - reservedFiles, 16)
    if let budget = configuration.memory.budget { settings.clientBufferBytes = budget.clientBytes }
    settings.releaseMemory = Allocator.release
    settings.passwordThreads = max(threads.cores / 2, 1)
    settings.name = configuration.replica.name
    settings.clientURLs = configuration.replica.clientURLs
    settings.maxRequestBytes = configuration.maxRequestBytes
    settings.maxTxnOperations = configuration.maxTransactionOperations
    settings.electionTimeout = configuration.replica.electionTimeout
    let shortestLease = (configuration.replica.electionTimeout * 3 / 2).components
    settings.minimumLeaseSeconds = shortestLease.seconds + (shortestLease.attoseconds > 0 ? 1 : 0)
    settings.watchProgressInterval = configuration.operation.watchProgressInterval
    settings.maximumStreams = configuration.operation.maximumStreams
    settings.minimumPingInterval = configuration.operation.minimumPingInterval
    settings.keepAliveInterval = configuration.operation.keepAliveInterval ?? .seconds(1 << 30)
    settings.keepAliveTimeout = configuration.operation.keepAliveTimeout
    settings.servesGateway = configuration.operation.servesGateway
    settings.timesCalls = configuration.operation.timesCalls
    settings.slowReads = SlowReads(threshold: configuration.replica.slowRequestDuration, warn: log.warn)
    settings.authTokens = configuration.security.authTokens
    settings.bcryptCost = configuration.security.bcryptCost
    settings.namesUsersByCertificate = configuration.security.namesUsersByCertificate
    settings.protectedPrefixes = configuration.security.protectedPrefixes
    settings.webAccess = configuration.security.webAccess
    settings.addMetrics = { [directory = configuration.dataDirectory] in
      BackupStatus.addMetrics(of: directory, to: &$0)
      ArchiveStatus.addMetrics(of: directory, to: &$0)
      history.addMetrics(to: &$0)
      histories.addMetrics(to: &$0)
      $0.family("martlet_loop_threads", "gauge", "Threads that serve the connections of clients and peers now.")
      $0.sample("martlet_loop_threads", "", "\(pool.threadsInUse)")
    }
    let server = try await EtcdListener(
      front: replica, settings: settings, eventLoops: pool.loops.dropLast(threads.peerLoops), logger: log,
      isServing: false)
    let operation = configuration.operation
    let clients: EtcdListener.Service = operation.listenHTTP.isEmpty ? .everything : .grpc
    let listen: @Sendable () async throws -> Void = { [configuration] in
      for (endpoints, service) in [
        (configuration.listenClients, clients), (operation.listenHTTP, .http),
        (operation.listenMetrics, .metrics),
      ] {
        for (endpoint, alike) in Endpoint.byAddress(endpoints) {
          let address: SocketAddress
          do {
            address = try await server.listen(
              on: endpoint.socketPath.map { .unix(path: $0) }
                ?? .tcp(host: endpoint.host, port: endpoint.port),
              serving: service, configure: tls.configure(alike), isTrusted: storeGuard?.check(alike))
          } catch {
            throw StartFailure("cannot listen for clients on \(endpoint.url)", cause: error)
          }
          try storeGuard?.checkKernel(listeningAt: address)
        }
      }
    }
    if !move.followsEtcd { try await listen() }

    // No other machine reaches a lone member of `martlet up`.
    let callsEnd: ContinuousClock.Instant? =
      historyGuard.isLoneCopy && !Supervision.isSupervised ? .now + FormerPeers.timeout : nil
    let archives: MemberArchives = MemberArchives(configuration, replica: replica, log: log)
    let announcement = Task {
      do {
        try await Readiness.announce(replica, log: log) {
          try await move.waitForCutOver(replica, listen: listen)
          try await bump.bumpWithFounders(replica, security: repair.security)
          if waitsForArchive { await archives.waitUntilBegun() }
          if let callsEnd { try await Task.sleep(until: callsEnd) }
          server.serve()
        }
      } catch {
        failed.continuation.yield(ReplicaFailure(cause: error))
      }
    }
    let backups: Task<Void, Never> = startBackups(of: replica, after: announcement)
    let meter: Task<Void, Never> = Task { [settings = configuration.replica] in
      await SaturationMeter.run(for: replica, pool, settings, log: log)
    }
    let hold: Task<Void, Never> = Task { [settings = configuration.replica, directory = configuration.dataDirectory] in
      await UpgradeHold.run(for: replica, settings, directory: directory, log: log)
    }
    let keeper: Task<Void, Never> = Task {
      await HistoryKeeper(histories, replica: replica, start: historyStart) { failed.continuation.yield($0) }.run()
    }
    let failure = await waitForEnd(failed.stream, or: stop)
    keeper.cancel()
    hold.cancel()
    meter.cancel()
    backups.cancel()
    announcement.cancel()
    await announcement.value
    let wasRemoved = failure?.isRemoval == true
    if wasRemoved {
      log.warning("stopping: {error}", metadata: ["error": "\(failure!)"])
    } else if let failure {
      log.critical("stopping: {error}", metadata: ["error": "\(failure)"])
    } else {
      log.info("stopping")
    }
    if failure == nil { await handOverLeadership(replica) }
    await server.shutdown(hasFailed: failure != nil)
    await archives.stop(flushes: failure == nil)
    await network.stop()
    replica.stop()
    await backups.value
    await keeper.value
    if let damage = failure?.firstCause(PersistenceError.self), damage.isDamage, repair.refusal == nil,
      (try? history.keep(damage)) != nil
    {
      return .damaged
    }
    if let failure, failure.isDivergence {
      throw StartFailure("the member stopped: \(failure); \(await repair.setAside(contradicted: failure))")
        .caused(by: failure)
    }
    if let failure, !wasRemoved { throw StartFailure("the member stopped", cause: failure) }
    return wasRemoved ? .removed : .stopped
  }

  private func startBackups(of replica: ReplicaService, after announcement: Task<Void, Never>) -> Task<Void, Never> {
    Task { [plan = configuration.backups, directory = configuration.dataDirectory, log] in
      guard let plan else { return BackupStatus.remove(in: directory) }
      await announcement.value
      if Task.isCancelled { return }
      await ScheduledSnapshots(plan, source: MemberBackups(replica: replica, dataDirectory: directory), log: log).run()
    }
  }

  /// Lets another member take over before this one falls silent: nobody then waits for an election.
  private func handOverLeadership(_ replica: ReplicaService) async {
    guard replica.status.role == .leader, replica.status.members.count > 1 else { return }
    replica.handOverLeadership()
    let end = ContinuousClock.now + configuration.replica.electionTimeout
    while replica.status.role == .leader || replica.status.leader == nil, ContinuousClock.now < end {
      try? await Task.pause(for: .milliseconds(5))
    }
  }

  private func foundingMark(of member: NodeID) throws -> FoundingMark? {
    do {
      return try FoundingMark.read(from: configuration.dataDirectory, member: member, on: LinuxFileSystem())
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// Opens the member's files, after a repair if they need one, and settles their history.
  private func recover(_ start: HistoryStart, admission: PeerNetwork.Admission?) async throws -> (
    HistoryGuard, RecoveredReplica, ReplicaDisk
  ) {
    let isOriginal: Bool = LogFingerprint(directory: start.repair.files.log).origin == .original
    while true {
      let (origin, disk): (StoreOrigin, ReplicaDisk)
      var recovered: RecoveredReplica
      (origin, (recovered, disk)) = try await start.repair.repairingIfNeeded {
        let origin = try await StoreOrigin.find(
          for: configuration, security: start.repair.security, admission: admission)
        return (origin, try open(origin))
      }
      try check(recovered, of: origin.identity.member)
      guard let historyGuard = try await start.settle(&recovered, isOriginal: isOriginal, disk: disk) else { continue }
      let bump: StartBump = StartBump(configuration, log: log)
      guard try bump.isDueAlone(recovered, member: origin.identity.member) else {
        return (historyGuard, recovered, disk)
      }
      try bump.bumpAlone(&recovered, disk: disk)
      let droppedTail: DroppedTail? = recovered.droppedTail
      // Memory must not hold the state twice.
      _ = consume recovered
      var reopened: (recovered: RecoveredReplica, disk: ReplicaDisk) = try open(origin)
      reopened.recovered.droppedTail = droppedTail
      return (historyGuard, reopened.recovered, reopened.disk)
    }
  }

  /// Refuses files that this member can't start from, before anything changes them.
  private func check(_ recovered: RecoveredReplica, of member: NodeID) throws {
    if !recovered.isNew, let refusal = configuration.replica.levels.refusal(of: recovered.level) {
      throw StartFailure("\(refusal)")
    }
    let known: ClusterRoster = recovered.roster
    guard !known.removed.contains(member) else { throw StartFailure(cause: ReplicaFailure.removed) }
    if let warning = try StoreOrigin.checkOwner(member, among: known.members, configuration) {
      log.warning("{warning}", metadata: ["msg": "check the configuration", "warning": "\(warning)"])
    }
  }

  private func open(_ origin: StoreOrigin) throws -> (RecoveredReplica, ReplicaDisk) {
    do {
      return try RecoveredReplica.open(
        directory: configuration.dataDirectory, logDirectory: configuration.logDirectory,
        identity: origin.identity,
        founders: origin.members, isJoining: origin.isJoining, soleFounder: origin.soleFounder,
        fileSystem: configuration.operation.isSynced
          ? LinuxFileSystem() : UnsyncedFileSystem(base: LinuxFileSystem()),
        budget: configuration.memory.budget, valueFileSystem: LinuxFileSystem(),
        onGrowth: Allocator.preferLargePages)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// Returns the replica's failure, or nil when `stop` returns first.
  private func waitForEnd(_ failures: AsyncStream<ReplicaFailure>, or stop: @escaping @Sendable () async -> Void) async
    -> ReplicaFailure?
  {
    await withTaskGroup(of: ReplicaFailure?.self) { group in
      group.addTask {
        for await failure in failures { return failure }
        return nil
      }
      group.addTask {
        await stop()
        return nil
      }
      let first = await group.next()
      group.cancelAll()
      return first ?? nil
    }
  }
}

extension Logger {
  /// Logs a warning of the replica, whose module has no logger.
  func warn(_ warning: ReplicaWarning) {
    self.warning("\(warning.message)", metadata: warning.values.mapValues { .stringConvertible($0) })
  }
}
