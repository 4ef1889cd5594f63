import ClusterHealth
import ClusterPlan
import Glibc
import HTTP1Client
import HealthEvidence
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Machines
import Primitives
import SnapshotStorage

/// Tries the parts' checks, and sends the machine's ``MachineRecord`` to every API server.
///
/// It runs beside the supervisor's loop and writes no file, so it can still say that the disk or that loop hangs.
actor MachineReporter {
  private enum Limits {
    /// The supervisor's loop comes round every 2 s, but waits for a store without a quorum.
    static let loopSilence: Duration = .seconds(45)
    /// Every second record takes a new connection, since a handshake costs a server several times as much as a record.
    static let connectionLifetime: Duration = .seconds(15)
  }

  /// What the supervisor's loop knows.
  struct Facts: Sendable, Equatable {
    struct Process: Sendable, Equatable {
      let name: String
      let pid: pid_t?
      let history: ProcessHistory
    }

    var processes: [Process]
    var holdsVirtualIP: Bool
    /// The API servers that the machine has ever heard of. One that has just started is in no plan yet.
    var knownServers: [Kubeconfig.Server]
  }

  private let shape: ClusterShape
  private let checks: [MachineCheck]
  private let disk: BlockingWork = BlockingWork()
  private var facts: (latest: Facts, time: Duration)
  private var ledger: CheckLedger = CheckLedger()
  private var plan: MachinePlan?
  private var links: [Kubeconfig.Server: ServerLink] = [:]
  /// The outcome of the last record at each API server of the plan.
  private var deliveries: [Attempt] = []
  /// Why one of the machine's own API servers loses audit events.
  private var auditProblem: String?
  /// The backups' problems of the last two rounds. A backup is overdue for a moment when the clock is set forward.
  private var backupProblems: (former: [MachineRecord.BackupProblem], latest: [MachineRecord.BackupProblem]) = ([], [])
  /// The pause before the next round, and whether there is news that shouldn't wait for one.
  private var pause: Task<Void, any Error>?
  private var hasNews: Bool = false
  private var rounds: Int = 0

  init(shape: ClusterShape, checks: [MachineCheck], facts: Facts) {
    (self.shape, self.checks, self.facts) = (shape, checks, (facts, ManagedProcess.uptime))
  }

  /// To be called each time that the supervisor's loop comes round.
  func note(_ latest: Facts) {
    if latest != facts.latest {
      hasNews = true
      pause?.cancel()
    }
    facts = (latest, ManagedProcess.uptime)
  }

  /// Returns once the API servers have had the checks' first results, or after a timeout.
  func waitForFirstRecords() async {
    let end: ContinuousClock.Instant = .now + MachineCheck.timeout
    while rounds < 2, .now < end, (try? await Task.pause(for: .milliseconds(5))) != nil {}
  }

  /// Runs until the task is cancelled.
  func run() async {
    while !Task.isCancelled {
      let (began, former): (ContinuousClock.Instant, MachinePlan?) = (.now, plan)
      hasNews = false
      await tryChecks()
      if Task.isCancelled { return }
      let isDelivered: Bool = await deliver(record())
      rounds += 1
      // The first record fetches the plan, without which most checks can't run.
      if rounds == 1 { continue }
      let isEager: Bool =
        (ledger.isUnsettled || !backupProblems.latest.isEmpty) && plan != nil || plan != former || !isDelivered
      let (quiet, eager): (Duration, Duration) = MachineRecord.Limits.interval
      if !isEager, !hasNews {
        let sleep: Task<Void, any Error> = Task { try await Task.pause(for: began + quiet - .now) }
        pause = sleep
        _ = await withTaskCancellationHandler {
          await sleep.result
        } onCancel: {
          sleep.cancel()
        }
      }
      if .now < began + eager { try? await Task.pause(for: began + eager - .now) }
    }
  }

  // MARK: Trying

  private func tryChecks() async {
    let rest: MachinePlan? = plan.map { ledger.remainder(of: $0) }
    let running: [Task<[Attempt], Never>] = checks.map { check in Task { await check.run(rest) } }
    var attempts: [Attempt] = [await tryDisk()] + deliveries
    if let auditProblem { attempts.append(Attempt("the API server", problem: "loses audit events: \(auditProblem)")) }
    for task in running { attempts += await task.value }
    let now: Duration = ManagedProcess.uptime
    for process in facts.latest.processes {
      let isStopped: Bool = process.pid.map { ProcessStatus(of: "\($0)")?.state == "T" } ?? false
      attempts.append(
        Attempt(
          "the process \(process.name)",
          problem: isStopped ? "is stopped by a signal" : process.history.problem(at: now)))
    }
    attempts.append(
      Attempt("the supervisor", problem: now - facts.time > Limits.loopSilence ? "hangs, and restarts no process" : nil)
    )
    ledger.take(attempts, at: now)
  }

  private func tryDisk() async -> Attempt {
    let (directory, hasBackups): (String, Bool) = (shape.directory, !shape.isWorker)
    let found: (problem: String?, backups: Value)? = await disk.run(within: MachineCheck.timeout) {
      (
        DiskProbe.problem(writingTo: directory + "/run") ?? DiskProbe.problem(reading: directory + "/run/nodes.json"),
        hasBackups ? BackupStatus.report(of: directory) : Value.null
      )
    }
    guard let found else { return Attempt("the disk of \(directory)", .failed("doesn't answer")) }
    backupProblems = (
      backupProblems.latest,
      Verdict.problems(ofBackups: found.backups).map { .init(headline: $0.headline, cause: $0.cause) }
    )
    return Attempt("the disk of \(directory)", problem: found.problem)
  }

  // MARK: Sending

  private func record() -> MachineRecord {
    var record: MachineRecord = MachineRecord(name: shape.machineName)
    record.nodes = shape.nodes.map(\.name)
    record.processes = facts.latest.processes.map { $0.history.process(named: $0.name) }
    (record.checks, record.closedEndpoints) = (ledger.checks, ledger.closedEndpoints)
    record.backupProblems = backupProblems.former.isEmpty ? [] : backupProblems.latest
    if !shape.isWorker, !shape.history.claim.isRehearsal { record.uploadsBackups = shape.backupBucket != nil }
    (record.virtualIP, record.holdsVirtualIP) = (shape.virtualIP?.description, facts.latest.holdsVirtualIP)
    return record
  }

  /// - Returns: whether a server has answered, and all of the plan.
  private func deliver(_ record: MachineRecord) async -> Bool {
    let own: [String] = shape.isWorker ? [] : (shape.addresses + shape.options.externalAddresses).map(\.description)
    let others: [MachinePlan.Server] = (plan?.servers ?? []).filter {
      !own.contains($0.host) || !shape.apiPorts.contains($0.port)
    }
    var servers: Set<Kubeconfig.Server> = Set(shape.apiPorts.map { Kubeconfig.Server(host: "127.0.0.1", port: $0) })
    servers.formUnion(facts.latest.knownServers + others.map { Kubeconfig.Server(host: $0.host, port: $0.port) })
    if servers.isEmpty, let first = shape.state.workerOf.flatMap({ Kubeconfig.Server(url: $0) }) { servers = [first] }
    func link(to server: Kubeconfig.Server) -> ServerLink {
      links[server] ?? ServerLink(to: server, kubeconfig: shape.ownKubeconfig, lifetime: Limits.connectionLifetime)
    }
    links = Dictionary(uniqueKeysWithValues: servers.map { ($0, link(to: $0)) })
    let body: Value = record.value
    var (problems, plans): ([Kubeconfig.Server: String], [(server: String, plan: MachinePlan)]) = ([:], [])
    for (server, task) in links.mapValues({ link in Task { await link.report(body) } }) {
      let (plan, problem): (MachinePlan?, String?) = await task.value
      problems[server] = problem
      if let plan { plans.append(("\(server)", plan)) }
    }
    // The plan is always that of the same server, so that it rests.
    plan = plans.min { $0.server < $1.server }?.plan ?? plan
    // The machine's own server gets no record from those that can't reach it.
    plan?.unreachedPorts = Set(plans.flatMap(\.plan.unreachedPorts))
    auditProblem = plans.compactMap(\.plan.auditProblem).first
    deliveries = others.map { other in
      let server: Kubeconfig.Server = Kubeconfig.Server(host: other.host, port: other.port)
      return Attempt(
        "the API server \(server)", problem: problems[server], peer: other.machine ?? other.host, port: other.port)
    }
    return problems.count < servers.count && deliveries.allSatisfy { $0.outcome == .passed }
  }
}

extension ClusterShape {
  var machineName: String { NodeName.ofMachine(firstNode: nodes.first?.name, address: "\(address)") }

  /// The machine's own credentials.
  var ownKubeconfig: String { isWorker ? nodes.first.map(kubeconfig(of:)) ?? "" : kubeconfig }
}
