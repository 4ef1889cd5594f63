import ClusterPlan
import Diagnostics
import HostEnvironment
import KubeClient
import Logging
import Machines
import Primitives
import Synchronization

/// The machine's cluster was replaced. The mark is in its `HistoryRecord`.
struct StoodDown: Error {
  let refusal: StartFailure
}

/// Asks the cluster's other API servers for their histories, and acts on `HistoryPlan` or `WorkerHistoryPlan`.
///
/// The first round ends before any part starts. Later ones run in a task of their own, and the supervisor learns what
/// they found from ``check()``. While the watch runs, only it writes the machine's `HistoryRecord`.
final class HistoryWatch: Sendable {
  private enum Limits {
    static let ring: Duration = .seconds(1)
    /// How long a machine that knows no serving peer listens before it starts. It hears at least one ring.
    static let listening: Duration = .milliseconds(1_200)
    /// How long a restore's first start waits for another restore to serve.
    static let otherRestore: Duration = .seconds(45)
    static let firstAttempts: Int = 2
    /// The pause between two rounds while something is going on, and otherwise.
    static let pause: (eager: Duration, quiet: Duration) = (.seconds(2), .seconds(6))
    /// For how many seconds a replacement rings machines that never answer. Their addresses may go to other hosts.
    static let ringing: Int64 = 90 * 86_400
    /// After this long without an answer, a worker says what to do.
    static let silence: Duration = .seconds(60)
  }

  private struct State {
    var plan: HistoryPlan
    var saved: HistoryRecord?
    var doorbell: Doorbell?
    var tasks: [Task<Void, any Error>] = []
    /// Whether the parts must start again: a worker's were started for another history or other servers.
    var isOutdated: Bool = false
    var isQuiet: Bool = false
    /// Whether the first round has yet to end.
    var isDeciding: Bool = true
    /// Nil once the silence was reported.
    var lastAnswer: ContinuousClock.Instant? = .now
  }

  private let shape: ClusterShape
  private let probe: HistoryProbe
  /// Nil on a machine without a member.
  private let ownMember: StoreMembership?
  private let state: Mutex<State>

  init(shape: ClusterShape) throws {
    self.shape = shape
    probe = HistoryProbe(directory: shape.directory, shape.state)
    ownMember =
      try shape.members.isEmpty
      ? nil : StoreMembership(endpoints: shape.members.map(\.clientURL), directory: shape.directory)
    state = Mutex(State(plan: try HistoryPlan(directory: shape.directory), saved: shape.history))
  }

  var record: HistoryRecord { state.withLock { $0.plan.record } }

  /// Whether a worker has no server of its own history left.
  var isCutOff: Bool { shape.isWorker && shape.serverFile.servers.isEmpty && !record.formerServers.isEmpty }

  /// - Throws: ``StoodDown``, or ``Reconfigured`` if the parts were started for another record.
  func check() throws {
    if record.replacedBy == nil, ownMember != nil, MemberData(machine: shape.directory).hasStoodDown {
      update { $0.record.replacedBy = HistoryRecord.Replacement() }
    }
    let (record, isOutdated): (HistoryRecord, Bool) = state.withLock { ($0.plan.record, $0.isOutdated) }
    if let refusal = record.refusal(in: shape.directory) { throw StoodDown(refusal: refusal) }
    let movesAddress: Bool = shape.virtualIP != nil && record.yieldsVirtualIP != shape.history.yieldsVirtualIP
    guard isOutdated || movesAddress || record.claim.isRehearsal != shape.history.claim.isRehearsal else { return }
    // The next shape is made from the file, so a failed write must end the start.
    try record.save(directory: shape.directory)
    throw Reconfigured()
  }

  /// Changes the plan, and saves its record. A full disk must not stop the machine, so a failed write is tried again.
  func update(_ change: (inout HistoryPlan) -> Void) {
    state.withLock { state in
      change(&state.plan)
      guard state.plan.record != state.saved, (try? state.plan.record.save(directory: shape.directory)) != nil
      else { return }
      state.saved = state.plan.record
    }
  }

  // MARK: Life

  /// Runs the first round, and begins the others.
  func start(isStopping: () -> Bool) async throws {
    // An external store is restored by its own tools.
    guard shape.options.foreignStore == nil else { return }
    describeMachine()
    if shape.hasDoorbell {
      let doorbell: Doorbell? = Doorbell(address: shape.address, port: shape.apiPorts[0])
      state.withLock { $0.doorbell = doorbell }
    }
    let ringing: Task<Void, any Error> = Task { try await keepRinging() }
    state.withLock { $0.tasks = [ringing] }
    let listened: ContinuousClock.Instant = .now + Limits.listening
    let answers: [ServerAnswer] = await round(isStoreRunning: false)
    if record.isFresh, !record.claim.isRehearsal, !otherServers.isEmpty {
      try await Task.pause(for: listened - .now)
      try await waitForOtherRestores(isStopping: isStopping)
    }
    state.withLock { $0.isDeciding = false }
    try check()
    if shape.state.store?.peers.isEmpty == false,
      !answers.contains(where: { $0.claim.map(record.claim.isSame) ?? true })
    {
      try await Task.pause(for: listened - .now)
      try await answerCalls(isStoreRunning: false)
    }
    let asking: Task<Void, any Error> = Task { try await keepAsking() }
    state.withLock { $0.tasks.append(asking) }
  }

  private var otherServers: [String] { record.formerServers.filter { $0 != shape.apiServerURL } }

  /// A restore that waits here finds the other one in use, like any restore beside a running cluster.
  private func waitForOtherRestores(isStopping: () -> Bool) async throws {
    let deadline: ContinuousClock.Instant = .now + Limits.otherRestore
    var named: [String] = []
    while .now < deadline {
      if isStopping() { throw CancellationError() }
      let ahead: [String] = record.restoresAhead(of: shape.apiServerURL ?? "", calls: calls())
      if ahead.isEmpty { return }
      if named.isEmpty {
        say("waiting for another restore, which starts at {servers}", metadata: ["servers": "\(ahead.flagValue)"])
      }
      named = ahead
      if await round(ahead, isStoreRunning: false).contains(where: \.isInUse) { return }
      try await Task.pause(for: Limits.listening)
    }
  }

  /// Runs a round now if a machine has rung.
  func answerCalls(isStoreRunning: Bool = true) async throws {
    if case let callers = callers(), !callers.isEmpty { await round(callers, isStoreRunning: isStoreRunning) }
    try check()
  }

  /// Puts into the claim what another machine needs to rejoin through this one.
  func describeMachine() {
    guard ownMember != nil else { return }
    let (data, keys): (MemberData, String?) = (
      MemberData(machine: shape.directory), (try? ClusterKeys(dataDirectory: shape.directory))?.digest
    )
    update { plan in
      (plan.record.claim.server, plan.record.claim.keys) = (shape.apiServerURL, keys)
      plan.record.claim.storePort = shape.members.first?.clientPort
      plan.record.claim.storeCluster = data.storeCluster ?? plan.record.claim.storeCluster
      if plan.record.claim.kind == .original { plan.record.claim.id = data.historyID }
    }
  }

  func stop() {
    let tasks: [Task<Void, any Error>] = state.withLock { state in
      state.doorbell = nil
      return state.tasks
    }
    for task in tasks { task.cancel() }
    update { $0.stopped() }
  }

  private func calls() -> [String: Bool] { state.withLock { $0.doorbell?.calls() ?? [:] } }
  private func callers() -> [String] { Array(calls().keys) }

  private func keepAsking() async throws {
    var last: ContinuousClock.Instant = .now
    while true {
      try await Task.pause(for: Limits.pause.eager)
      let callers: [String] = callers()
      guard !callers.isEmpty || !state.withLock({ $0.isQuiet }) || .now - last >= Limits.pause.quiet else { continue }
      last = .now
      await round(callers, isStoreRunning: true)
    }
  }

  private func keepRinging() async throws {
    while [.replacement, .forced].contains(record.claim.kind),
      record.isFresh || HistoryRecord.now - record.claim.since < Limits.ringing
    {
      let servers: [String] = otherServers
      if servers.isEmpty { return }
      state.withLock { state in
        for url in servers { state.doorbell?.ring(url, isDeciding: state.isDeciding && state.plan.record.isFresh) }
      }
      try await Task.pause(for: Limits.ring)
    }
  }

  // MARK: Rounds

  @discardableResult
  private func round(_ callers: [String] = [], isStoreRunning: Bool) async -> [ServerAnswer] {
    let machine: MachineState = (try? MachineState(directory: shape.directory)) ?? shape.state
    let before: HistoryRecord = record
    var urls: [String] = machine.knownServers(in: shape.directory, before)
    // The server of a join command may be the one that has replaced this machine's cluster.
    if !isStoreRunning, let join = shape.options.join, join.token != nil { urls.merge([join.server.description]) }
    urls.merge(callers + (before.isFresh ? [] : [machine.virtualServer].compactMap(\.self)), most: .max)
    urls.removeAll { $0 == shape.apiServerURL && !shape.isWorker }
    var answers: [ServerAnswer] = before.isFresh ? [] : await probe.ask(urls, quietFor: before.claim)
    var asked: Int64 = HistoryRecord.now
    // A link that has just come up may lose a connection, and this answer decides between replacing and rehearsing.
    for _ in 0..<Limits.firstAttempts where before.isFresh && !answers.contains(where: \.isInUse) {
      asked = HistoryRecord.now
      answers = await probe.askOriginal(urls, virtualIP: machine.virtualServer)
    }
    if shape.isWorker {
      if !Task.isCancelled { follow(answers, on: machine) }
      return answers
    }
    let hasQuorum: Bool = isStoreRunning ? (try? await ownMember?.list(isLinearizable: true)) != nil : false
    guard !Task.isCancelled else { return answers }
    var foreign: [String] = []
    update { plan in
      plan.checked(hasQuorum: hasQuorum, now: HistoryRecord.now)
      // Only a first start decides between replacing and rehearsing: later, the store may have written to the archive.
      if isStoreRunning, plan.record.isFresh { return }
      // A restored history begins when it has asked: a silent server may have begun to serve while another timed out.
      foreign = plan.observed(answers, peers: machine.peerServers, now: before.isFresh ? asked : HistoryRecord.now)
      // A machine that has rejoined needs no more calls.
      if !plan.record.claim.isRehearsal { plan.record.formerServers.removeAll(where: machine.peerServers.contains) }
    }
    state.withLock { $0.isQuiet = hasQuorum && foreign.isEmpty }
    let listed: [String] = shape.serverFile.servers.map(\.description)
    if listed.contains(where: foreign.contains) {
      try? shape.serverFile.replace(by: listed.filter { !foreign.contains($0) })
    }
    report(since: before, answers)
    return answers
  }

  private func report(since before: HistoryRecord, _ answers: [ServerAnswer]) {
    let after: HistoryRecord = record
    if after.claim.isRehearsal, !before.claim.isRehearsal, let original = answers.first(where: \.isInUse) {
      say(
        "warning: the original cluster serves at {server}, so this restore becomes a REHEARSAL",
        metadata: ["server": "\(original.machine)"])
    }
    guard after.replacedBy == nil else { return }
    if after.claim.isSplit {
      if !before.claim.isSplit { shape.warn(shape.advice.split(after.claim)) }
    } else if after.claim.rivals.isEmpty {
      if !before.claim.rivals.isEmpty { say("no other history of the cluster serves any more") }
    } else if before.claim.rivals.isEmpty {
      say(
        "asking the replaced cluster to stand down: {servers}", metadata: ["servers": "\(after.claim.rivals.flagValue)"]
      )
    }
  }

  private func follow(_ answers: [ServerAnswer], on machine: MachineState) {
    let before: HistoryRecord = record
    var listed: [String] = shape.serverFile.servers.map(\.description)
    if listed.isEmpty, before.formerServers.isEmpty { listed = [machine.workerOf].compactMap(\.self) }
    var plan: WorkerHistoryPlan = WorkerHistoryPlan(before, servers: listed)
    plan.observed(answers, virtualIP: machine.virtualServer)
    let hasChanged: Bool = !plan.record.claim.isSame(as: before.claim)
    do {
      // The servers come first. After a crash in between, the next round finds the new history again.
      if plan.servers != listed { try shape.serverFile.replace(by: plan.servers) }
      if hasChanged, let first = plan.servers.first {
        try MachineState.update(in: shape.directory) { $0.workerOf = first }
        say("the cluster was restored; this worker now follows {server}", metadata: ["server": "\(first)"])
      }
    } catch {
      return say("warning: cannot save this worker's servers: {error}", metadata: ["error": "\(error)"])
    }
    update { $0.record = plan.record }
    let isSilent: Bool = state.withLock { state in
      if hasChanged || plan.servers.isEmpty && !listed.isEmpty { state.isOutdated = true }
      state.isQuiet = !answers.isEmpty && !plan.servers.isEmpty
      if !answers.isEmpty { state.lastAnswer = .now }
      guard let last = state.lastAnswer, .now - last >= Limits.silence else { return false }
      state.lastAnswer = nil
      return true
    }
    if isSilent {
      say("warning: no API server answers; {advice}", metadata: ["advice": "\(shape.advice.serversHaveMoved)"])
    }
  }
}

extension ClusterShape {
  var hasDoorbell: Bool { !members.isEmpty && isReachable && !history.claim.isRehearsal }
  var advice: HistoryAdvice { HistoryAdvice(directory: directory, port: state.apiPort) }

  func warn(_ text: (cause: String, remedy: String)) {
    say("warning: {cause}. {remedy}", metadata: ["cause": "\(text.cause)", "remedy": "\(text.remedy)"])
  }
}
