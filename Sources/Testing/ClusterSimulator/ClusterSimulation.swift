import KubeAPI
import KubeClient
import Primitives
import SimulatedMachines

/// One run of the shipped control plane and kubelets: users and faults for a while, and then time to converge.
///
/// `init` boots the control plane, which is the same for all seeds. `run` can be called once, so a series of seeds forks
/// the process in between. See `Docs/Internals/Testing/ClusterSimulator.md`.
package final class ClusterSimulation {
  package struct Options {
    /// How long users and faults go on.
    package var faultyTime: Duration = .seconds(180)
    /// The number of nodes; if nil, the seed picks two to five.
    package var nodes: Int?
    /// Pods of one more Deployment, which no user changes.
    package var extraPods: Int = 0
    /// Makes users and faults rarer by this factor.
    package var sparseness: Int = 1
    /// Restricts the run to these activities and faults, named as in `kinds`.
    package var only: [String] = []
    package var isTracing: Bool = false

    package init() {}
  }

  package struct Outcome: Codable, Equatable {
    /// The broken promise and its story; nil if all were kept.
    package var failure: String?
    /// A hash of every write and its time.
    package var digest: Int = 0
    package var steps: Int = 0
    package var requests: Int = 0
    package var faults: Int = 0
    package var seconds: Int = 0

    package init(failure: String?) { self.failure = failure }
  }

  enum Limits {
    /// The time allowed to converge after the last fault. A Job's back-off can be ten minutes, and a clock may have
    /// been three minutes ahead.
    static let convergence: Duration = .seconds(900)
    /// How long a cluster must go without writes, other than heartbeats, to count as converged.
    static let quiet: Duration = .seconds(65)
    static let checkInterval: Duration = .seconds(5)
    static let boot: Duration = .seconds(20)
  }

  package static let mostNodes: Int = Cluster.mostNodes
  /// The names of all activities and faults.
  package static let kinds: [String] = User.Activity.allCases.map { "\($0)" } + Faults.Kind.allCases.map { "\($0)" }
  private let cluster: Cluster
  private let startsOldest: Bool
  /// The last write that was not a heartbeat.
  private var lastChange: Write?

  /// - Parameters:
  ///   - directory: for the API servers' keys.
  ///   - startsOldest: whether the cluster is founded at the oldest version. Half of the seeds then raise it.
  package init(directory: String, startsOldest: Bool) throws {
    self.startsOldest = startsOldest
    world.install()
    cluster = try Cluster(directory: directory, emulatedVersion: startsOldest ? .oldest : nil)
    try world.run(for: Limits.boot)
    if startsOldest {
      cluster.endEmulation()
      try world.run(for: Limits.boot)
    }
    cluster.startOutside("user") { client in
      for (type, object) in Manifest.fixtures {
        do {
          try await client.create(type, namespace: type.isNamespaced ? Manifest.namespaces[0] : nil, object)
        } catch let error as StatusError where error.reason == .alreadyExists {}
      }
    }
    try world.run(for: Limits.boot)
  }

  /// The nodes keep their files in the working directory, which must be empty.
  package func run(seed: UInt64, _ options: Options) -> Outcome {
    let start = (time: world.uptime, steps: world.stepCount, requests: cluster.network.requestCount)
    (world.dice, cluster.store.digest) = (RandomSource(seed: seed), Hasher())
    cluster.story.isTracing = options.isTracing
    for _ in 0..<(options.nodes ?? pick(2, 3, 3, 5)) { cluster.addNode() }
    cluster.storage.start()
    let (requests, data) = (RequestChecker(cluster.story), DataChecker(cluster))
    addChecks(requests, data)
    let end: Duration = world.uptime + options.faultyTime
    if startsOldest, oneIn(2) { world.at(end - options.faultyTime / 2, cluster.raiseVersion) }
    startWorkload(until: end, options, requests)
    let observer: VerdictObserver = VerdictObserver(cluster, endOfFaults: end)
    observer.start()
    var outcome = Outcome(failure: nil)
    do {
      repeat {
        try world.run(for: Limits.checkInterval)
        data.checkDirectories()
      } while !world.isStopped && !(observer.hasSeenRecovery && isAtRest(after: end))
      outcome.failure = cluster.story.report
    } catch {
      outcome.failure = "\(error.process) is in a busy loop"
    }
    outcome.digest = cluster.store.digest.finalize()
    (outcome.steps, outcome.requests) = (world.stepCount - start.steps, cluster.network.requestCount - start.requests)
    (outcome.faults, outcome.seconds) = (
      cluster.story.faults.count, Int((world.uptime - start.time).components.seconds)
    )
    return outcome
  }

  private func addChecks(_ requests: RequestChecker, _ data: DataChecker) {
    let (state, story) = (cluster.state, cluster.story)
    let uniqueness = UniquenessChecker(cluster)
    let devices: DeviceChecker = DeviceChecker(cluster: cluster)
    let reasons: ReasonChecker = ReasonChecker(cluster: cluster)
    cluster.observers += [
      DecisionChecker(state: state, story: story).check, OwnerChecker(state: state, story: story).check,
      CountChecker(cluster).check, requests.check, data.check, uniqueness.check(_:), devices.check, reasons.check(_:),
      ZoneChecker(cluster).check, { ServiceRanges.check($0, state, story) },
      { if !$0.isHeartbeat { self.lastChange = $0 } },
    ]
    cluster.observers.append { Migrations.check($0, state, story) }
    cluster.storage.onRelease = data.checkWriters
    cluster.observers.append { TrustObjects.check($0, story) }
    let readiness: ReadinessChecker = ReadinessChecker(cluster: cluster)
    cluster.observers.append(readiness.check(_:))
    for node in cluster.nodes {
      node.runtime.onExit = { readiness.check(exitOf: $1, in: $0, on: node) }
      node.runtime.onStop = { reasons.check(stopOf: $0, on: node, hasFailedProbes: $1) }
      node.runtime.onStart = {
        uniqueness.check(started: $0)
        data.checkWriters()
        devices.checkRunningPods()
        RestartRules.check(started: $0, state, story)
        HarmfulDaemon.harm(node, ifStarted: $0, story)
      }
    }
    for watches in [WatchChecker(.pods, cluster), WatchChecker(Manifest.widgets, cluster)] {
      cluster.observers.append(watches.note)
      cluster.startOutside("watcher") { [cluster] _ in try await watches.watch(cluster) }
      cluster.startOutside("informer") { try await watches.inform($0) }
    }
  }

  private func startWorkload(until end: Duration, _ options: Options, _ requests: RequestChecker) {
    let (faults, state) = (Faults(in: cluster, until: end), cluster.state)
    let sparesControlPlane: Bool = !Faults.Kind.allCases.contains { options.only.contains("\($0)") } && oneIn(3)
    let kinds: [String] = sparesControlPlane ? Faults.nodeKinds.map { "\($0)" } : options.only
    let pause: Duration = .seconds(pick(4, 8, 16)) * options.sparseness
    swarm(of: kinds, otherwise: Faults.Kind.usual, every: pause, until: end, faults.inject)
    if !sparesControlPlane, oneIn(2) {
      let lasting: () -> Void = pick(
        faults.hangOneServer, faults.hangOneServer, faults.starveOneServer, faults.slowDownStore)
      world.at(end - options.faultyTime / 10, lasting)
    }
    if cluster.nodes.count > 1, oneIn(4) {
      world.at(end - options.faultyTime / 3, oneIn(3) ? faults.sickenOneNode : faults.loseOneNode)
    }
    for node in cluster.nodes { node.runtime.endOfFaults = end }
    let interval: Duration = .seconds(pick(2, 4)) * options.sparseness
    swarm(of: options.only, otherwise: User.Activity.usual, every: interval, until: end) {
      [cluster] (activity: User.Activity) in
      cluster.startOutside("user") {
        do { try await User(client: $0, state: state, requests: requests).carryOut(activity) } catch {
          // A manifest that is always refused would leave its checks nothing to do.
          if [400, 401, 415].contains((error as? StatusError)?.code) { throw error }
          cluster.story.trace("a user's \(activity) fails: \(error)")
        }
      }
    }
    cluster.startOutside("user") { [cluster, count = options.extraPods] client in
      while count > 0, state.find("Deployment", Manifest.namespaces[0], named: "extra") == nil {
        let extra: Value = Manifest.workload("extra", ["replicas": Value(count)])
        _ = try? await client.create(.deployments, namespace: Manifest.namespaces[0], extra)
        try await world.sleep(for: .seconds(1))
      }
      while true {
        try await world.sleep(for: max(end - world.uptime, Limits.checkInterval))
        let user = User(client: client, state: state, requests: requests)
        try? await user.finishWork()
        for node in cluster.nodes where node.isLost { try? await user.removeNode(named: node.machine.name) }
      }
    }
  }

  /// Ends the run with a failure once the time to converge is over.
  private func isAtRest(after end: Duration) -> Bool {
    let isQuiet: Bool = world.uptime >= max(end, lastChange?.time ?? end) + Limits.quiet
    let hasTime: Bool = world.uptime < end + Limits.convergence + Limits.quiet
    guard isQuiet || !hasTime else { return false }
    if let (object, text) = DesiredState(cluster: cluster).difference {
      cluster.story.check(hasTime, .convergence, object, text)
      return false
    }
    if let lastChange { cluster.story.check(isQuiet, .convergence, lastChange.object, "is still being written") }
    VerdictChecker(cluster: cluster).check()
    return true
  }
}

extension Write {
  /// A Lease's renewal, or the status that a kubelet repeats every five minutes.
  fileprivate var isHeartbeat: Bool {
    kind == "Lease" || kind == "Node" && program == .kubelet && changedFields.isEmpty
  }
}
