import HTTP1Client
import HealthEvidence
import KubeAPI
import NIOCore
import SimulatedMachines

/// What `martlet up` reports of a machine's processes, through the shipped ledger and the shipped API servers.
final class SimulatedSupervisor: @unchecked Sendable {
  private let machine: SimulatedMachine
  private let cluster: Cluster
  /// By the server's name.
  private var tickets: [String: Value] = [:]

  init(machine: SimulatedMachine, cluster: Cluster) { (self.machine, self.cluster) = (machine, cluster) }

  func run() async throws {
    let isNode: Bool = cluster.nodes.contains { $0.machine === machine }
    // `martlet up` sends no record before its API server and its agent have started, so the machine stays silent.
    let awaited: [Component] = cluster.components.filter {
      $0.machine === machine && [Program.apiserver, .kubelet].contains($0.program)
    }
    while awaited.contains(where: \.isDown) { try await world.sleep(for: .seconds(1)) }
    var ledger: CheckLedger = CheckLedger()
    while true {
      let attempts: [Attempt] = cluster.components.filter { $0.machine === machine }.map {
        Attempt("the process \($0.program)", problem: $0.isDown ? "does not run" : nil)
      }
      ledger.take(attempts, at: world.uptime)
      var record: MachineRecord = MachineRecord(name: machine.name)
      (record.nodes, record.checks) = (isNode ? [machine.name] : [], ledger.checks)
      for server in cluster.controlPlane {
        let user: String = isNode ? "system:node:\(machine.name)" : "admin"
        Task { [self, record] in
          let answer: Value? = await RecordTickets.deliver(record.value, ticket: tickets[server.name] ?? .null) {
            await cluster.send("POST", MachineRecord.path, $0, to: server, as: user, within: .seconds(3))
          }
          if let answer { tickets[server.name] = answer["ticket"] }
        }
      }
      try await world.sleep(
        for: ledger.isUnsettled ? MachineRecord.Limits.interval.eager : MachineRecord.Limits.interval.quiet)
    }
  }
}

extension Component {
  /// Whether the process is dead or stopped. One that is merely starved pauses for less than a second.
  var isDown: Bool { !process.isAlive || process.pausedUntil > world.uptime + .seconds(1) }
}

extension Cluster {
  /// Asks one API server, and no other.
  ///
  /// - Returns: nil unless it has answered with success.
  func send(
    _ method: String, _ path: String, _ body: Value = .null, to server: SimulatedMachine, as user: String,
    within timeout: Duration
  ) async -> Value? {
    let transport: SimulatedTransport = SimulatedTransport(.init(host: server.name, port: 6443, tls: nil), on: network)
    defer { transport.cut() }
    let request: OutgoingRequest = OutgoingRequest(
      method: method, target: path, headers: [("Authorization", "Bearer " + user)], body: body.isNull ? [] : body.json)
    guard let response = try? await transport.send(request, headTimeout: TimeAmount(timeout), isRepeatable: true),
      response.status == 200
    else { return nil }
    return try? await Value(json: response.body.collect(limit: 1 << 20))
  }
}
