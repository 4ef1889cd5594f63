import KubeAPI
import SimulatedMachines

/// Checks the guarantee "A true verdict" for machines, by what each API server answers to `martlet status`.
///
/// 1. A machine that has failed for a minute is named, and the verdict is not healthy.
/// 2. Six minutes after the faults have ended, at the latest, no sound machine is named.
final class VerdictObserver: @unchecked Sendable {
  private enum Limits {
    static let alarm: Duration = .seconds(60)
    static let recovery: Duration = .seconds(360)
    static let look: Duration = .seconds(5)
    /// A fault that lasts for good needn't be asked about at each look.
    static let repetition: Duration = .seconds(30)
    /// An API server that has just started waits for the machines' records.
    static let answer: Duration = .seconds(20)
  }

  private let cluster: Cluster
  private let endOfFaults: Duration
  /// Since when each process has been down, by its name.
  private var outages: [String: (machine: SimulatedMachine, since: Duration)] = [:]
  /// The API servers that have yet to give a clean verdict after the faults.
  private var alarmed: [SimulatedMachine]

  init(_ cluster: Cluster, endOfFaults: Duration) {
    (self.cluster, self.endOfFaults, alarmed) = (cluster, endOfFaults, cluster.controlPlane)
  }

  /// Whether the second rule was seen to hold.
  var hasSeenRecovery: Bool { alarmed.isEmpty }

  func start() {
    look()
    for server in cluster.controlPlane { cluster.startOutside("observer") { [self] _ in try await observe(server) } }
  }

  /// Looks each second, since a fault lasts at least that long and a process may be well between two.
  private func look() {
    for component in cluster.components {
      let name: String = component.process.name
      outages[name] = component.isDown ? outages[name] ?? (component.machine, world.uptime) : nil
    }
    world.after(.seconds(1), look)
  }

  /// The simulated control plane has no store members, whose silence would betray another machine that is off.
  private func failed(since time: Duration, seenFrom server: SimulatedMachine) -> Set<String> {
    Set(
      outages.values.filter { machine, since in
        since <= time && (machine === server || cluster.state.find("Node", named: machine.name) != nil)
      }.map(\.machine.name))
  }

  private func observe(_ server: SimulatedMachine) async throws {
    let subject: AnyObjectView = AnyObjectView(["kind": "Machine", "metadata": ["name": Value(server.name)]])
    var next: Duration = .zero
    while true {
      try await world.sleep(for: Limits.look)
      let asked: Duration = world.uptime
      if cluster.components.contains(where: {
        $0.machine === server && $0.program == .apiserver && $0.process.pausedUntil > endOfFaults + Limits.recovery
      }) {
        alarmed.removeAll { $0 === server }
      }
      let awaitsRecovery: Bool = asked > endOfFaults + Limits.alarm && alarmed.contains { $0 === server }
      guard awaitsRecovery || asked >= next && !failed(since: asked - Limits.alarm, seenFrom: server).isEmpty else {
        continue
      }
      let answer: Value? = await cluster.send("GET", "/ui/data/status", to: server, as: "admin", within: Limits.answer)
      let isLate: Bool = awaitsRecovery && asked > endOfFaults + Limits.recovery
      guard let status = answer else {
        cluster.story.check(!isLate, .verdict, subject, "gives no verdict six minutes after the faults")
        continue
      }
      cluster.story.trace("the verdict of \(server.name): \(status["headlines"])")
      next = asked + Limits.repetition
      let faults: [Value] = status["faults"].elements
      let named: Set<String> = Set(faults.compactMap { $0["machine"].string })
      let unready: [String] = status["nodes"]["items"].elements.filter { $0["states"][0] == "NotReady" }.compactMap {
        $0["name"].string
      }
      // A server whose cache has lagged since before a node came can only say that something is wrong.
      let lacksNodes: Bool = (status["nodes"]["total"].int ?? 0) < cluster.state.all("Node").count
      for machine in failed(since: asked - Limits.alarm, seenFrom: server).sorted() {
        cluster.story.check(
          status["verdict"] != "healthy" && (lacksNodes || named.contains(machine) || unready.contains(machine)),
          .verdict, subject,
          "doesn't name \(machine), which has failed for a minute: \(status["headlines"])")
      }
      guard awaitsRecovery else { continue }
      let wrong: [Value] = faults.filter { fault in
        !outages.values.contains { $0.machine.name == fault["machine"].string }
      }
      if wrong.isEmpty { alarmed.removeAll { $0 === server } }
      cluster.story.check(wrong.isEmpty || !isLate, .verdict, subject, "still says after six minutes: \(wrong)")
    }
  }
}
