import ClusterHealth
import ClusterPlan
import Diagnostics
import Glibc
import KubeAPI
import KubeClient
import Linux
import Logging
import Machines
import NodeNetwork
import Primitives
import RequestHandlers
import Synchronization

/// One run of a machine's parts, at one address. Pods and the lasting processes stay after it; ending them is
/// ``Teardown``'s job.
struct LocalCluster {
  private enum Limits {
    /// How often the processes are polled while one waits for its restart.
    static let poll: Duration = .milliseconds(100)
    /// How often the machine's address, the store's members and the API servers are read.
    static let survey: Duration = .seconds(2)
    /// Machines restart for a changed setting so far apart, so that the store keeps its quorum.
    static let turn: Duration = .seconds(20)
  }

  /// The cluster's network while this machine has yet to follow it.
  private final class NetworkChange: Sendable {
    let found: Mutex<(network: ClusterNetwork, since: ContinuousClock.Instant)?> = Mutex(nil)
  }

  let shape: ClusterShape
  private let signals: StopSignals
  private let processes: ProcessTable
  private let api: APIAccess
  private let store: StoreMembers
  private let keys: KeyOrders
  private let admission: CopiedFiles<AdmissionCopy>
  private let audit: CopiedFiles<AuditCopy>
  private let loops: ControlLoops
  private let history: HistoryWatch
  private let virtualAddress: VirtualAddress
  private let refusals: RemovalWatch.Refusals = RemovalWatch.Refusals()

  var state: MachineState { store.state }

  init(_ shape: ClusterShape, signals: StopSignals) throws {
    (self.shape, self.signals) = (shape, signals)
    processes = ProcessTable(directory: shape.directory) { signals.isRaised }
    processes.extraFlags = shape.options.extra
    // After a power loss the other machines may take any time to come back.
    if shape.sharesStore || shape.isWorker { processes.idleTimeout = nil }
    processes.obstacles = { await shape.obstacles() }
    history = try HistoryWatch(shape: shape)
    processes.interruption = { [history, refusals] in
      try history.check()
      try refusals.check()
    }
    api = APIAccess(shape)
    keys = KeyOrders(shape: shape)
    admission = .admission(shape: shape, processes: processes)
    audit = .audit(shape: shape, processes: processes)
    loops = ControlLoops(shape: shape, processes: processes, access: api)
    virtualAddress = VirtualAddress(shape: shape, processes: processes, access: api)
    store = StoreMembers(shape: shape, processes: processes)
  }

  /// In the order of their start.
  private func parts() -> [any Part] {
    let networks = NodeNetworks(shape: shape, processes: processes)
    var parts: [any Part] = [
      HistoryGate(shape: shape, processes: processes, watch: history),
      MemberIdentity(shape: shape, processes: processes), virtualAddress, networks,
    ]
    if !shape.isWorker {
      parts.append(store)
      parts.append(keys)
      parts.append(RestoredStore(shape: shape, processes: processes, watch: history))
      parts.append(admission)
      parts.append(audit)
      parts.append(APIServers(shape: shape, processes: processes, access: api, admission: admission, audit: audit))
      parts.append(RehearsalFence(processes: processes, access: api, watch: history))
      parts.append(SecretsKey(shape: shape))
      parts.append(BackupBucket(shape: shape, access: api))
      parts.append(loops)
      parts.append(TwinWatch(shape: shape, history: history))
    }
    parts.append(RemovalWatch(shape: shape, access: api, refusals: refusals))
    parts.append(NodeIdentity(shape: shape, processes: processes, access: api, refusals: refusals))
    parts.append(IngressSockets(shape: shape))
    if !shape.nodes.isEmpty { parts.append(Nodes(shape: shape, processes: processes, access: api, networks: networks)) }
    return parts
  }

  /// - Returns: why the parts have stopped; nil for a signal.
  func run(onReady: () -> Void) async throws -> SupervisorPlan.Cause? {
    let began = ContinuousClock.now
    try recordNodes(in: processes.runDirectory)
    setenv(MachineMark.variable, shape.machineName, 1)
    let parts: [any Part] = parts()
    return try await parts.running {
      let reporter: MachineReporter = MachineReporter(shape: shape, checks: parts.flatMap(\.checks), facts: facts)
      let reports: Task<Void, Never> = Task { await reporter.run() }
      defer { reports.cancel() }
      let problems = await networkProblems()
      await reporter.waitForFirstRecords()
      try history.check()
      if shape.history.claim.isRehearsal { shape.warn(shape.advice.rehearsal) }
      let nodes: SickNodes = SickNodes(names: shape.nodes.map(\.name), client: try? api.client())
      let sick: [String] = (try? await nodes.problems()) ?? []
      await greet(after: .now - began, problems: problems, sick: sick)
      if sick.isEmpty { Readiness.notify("READY=1") }
      let isWorker: Bool = shape.isWorker
      let recovery: Task<Void, Never>? = sick.first.map { problem in
        Task { await nodes.notifyOnRecovery(from: problem, isWorker: isWorker) }
      }
      defer { recovery?.cancel() }
      onReady()
      defer {
        say("stopping")
        // Another machine takes the address while this one still serves.
        virtualAddress.stop()
      }
      return try await supervise(reporter)
    }
  }

  private var facts: MachineReporter.Facts {
    MachineReporter.Facts(
      processes: processes.all.map { .init(name: $0.name, pid: $0.isRunning ? $0.pid : nil, history: $0.history) },
      holdsVirtualIP: shape.virtualIP.map(MachineNetwork.addresses.contains) ?? false,
      // The original cluster would take a rehearsal's record for that of its own machine.
      knownServers: shape.history.claim.isRehearsal && !shape.isWorker ? [] : shape.serverFile.servers)
  }

  private func networkProblems() async -> [String] {
    guard shape.network.usesCNI else {
      return await shape.pathProblems { signals.isRaised }.map { "\($0): \($1.cause). Remedy: \($1.remedy)" }
    }
    var problems: [String] = []
    for node in shape.nodes where (try? await NodeView(api.client().get(.nodes, name: node.name)).isReady) != true {
      problems.append("node \(node.name) stays NotReady until a CNI network is installed")
    }
    return problems
  }

  /// Tears down the nodes of an earlier start that this one lacks, and records its own.
  private func recordNodes(in runDirectory: RunDirectory) throws {
    let nodes = shape.nodes.map {
      RunDirectory.Node(name: $0.name, directory: $0.directory, slot: $0.slot, flags: shape.options.extra["node"] ?? [])
    }
    let gone = runDirectory.nodes.filter { old in !nodes.contains { $0.name == old.name && $0.slot == old.slot } }
    try Teardown(directory: shape.directory).end(gone)
    try runDirectory.prepare(nodes: nodes)
  }

  private func supervise(_ reporter: MachineReporter) async throws -> SupervisorPlan.Cause? {
    var nextSurvey = ContinuousClock.now
    let isFixed = shape.options.address(isV6: shape.address.isV6) != nil
    var address = AddressPlan(using: shape.address, isFixed: isFixed, among: MachineNetwork.survey(for: state))
    // In a task of its own: an API server that doesn't answer must not delay a restart.
    let change: NetworkChange = NetworkChange()
    let servers = APIServerSurvey(api: try api.client(), shape: shape, refusals: refusals).start(every: Limits.survey) {
      [shape] published in
      let network: ClusterNetwork = shape.withOwnFlags(published)
      change.found.withLock {
        $0 = shape.network.following(network) == shape.network ? nil : (network, $0?.since ?? .now)
      }
    }
    defer { servers.cancel() }
    let wakeups = Wakeups()
    signals.onRaise(wakeups.wake)
    while !signals.isRaised {
      try history.check()
      if refusals.isRemoved { return .removed }
      do { try processes.revive() } catch { return .removed }
      if .now >= nextSurvey {
        let own = MachineNetwork.addresses
        if let change = address.observed(own, hasPeers: state.hasPeers, candidates: MachineNetwork.survey(for: state)) {
          report(change)
          if case .move = change { return .addressChanged }
        }
        if let second = MachineNetwork.secondAddress(
          beside: shape.address, state: state, given: shape.options.addresses),
          !shape.addresses.contains(second)
        {
          say("this machine's second address is now {address}; pods keep running", metadata: ["address": "\(second)"])
          return .addressChanged
        }
        await store.noteMembers()
        if state.hasPeers { try loops.notePeers() }
        try await keys.follow()
        let turn: Duration = Limits.turn * (state.store?.peers.count { $0 < shape.storeURL ?? "" } ?? 0)
        try await admission.follow(turn: turn)
        try await audit.follow(turn: turn)
        if let (network, since) = change.found.withLock({ $0 }), network.ranges == shape.network.ranges,
          .now - since >= turn
        {
          try shape.adopt(network)
        }
        processes.tidy()
        StartReserve(dataDirectory: shape.directory).replenish()
        await reporter.note(facts)
        nextSurvey = .now + Limits.survey
      }
      let running = processes.all.filter(\.isRunning).map(\.pid)
      let needsPolling = !wakeups.watch(running) || running.count < processes.all.count
      await wakeups.sleep(atMost: needsPolling ? Limits.poll : nextSurvey - .now)
    }
    // A machine may have joined a moment ago.
    await store.noteMembers()
    return nil
  }

  private func report(_ change: AddressPlan.Change) {
    var values: Logger.Metadata = ["address": "\(shape.address)"]
    switch change {
    case .returned: say("this machine has its address {address} again", metadata: values)
    case .lost:
      say(
        "this machine's address {address} is gone: other machines can't reach it until it has one again",
        metadata: values)
    case .move(let other):
      values["new-address"] = "\(other)"
      say("this machine's address {address} is gone; moving to {new-address}; pods keep running", metadata: values)
    }
  }
}
