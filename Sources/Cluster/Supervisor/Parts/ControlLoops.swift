import Machines
import SnapshotStorage

/// The machine's schedulers and controller managers, and its schedule of snapshots.
final class ControlLoops: Part {
  /// How long the nodes wait for the leaders. A webhook may keep the Leases from being written until its own pod runs.
  private static let headStart: Duration = .seconds(15)

  let shape: ClusterShape
  private let processes: ProcessTable
  private let access: APIAccess
  private var isLeading: Bool = false

  init(shape: ClusterShape, processes: ProcessTable, access: APIAccess) {
    (self.shape, self.processes, self.access) = (shape, processes, access)
  }

  func start() async throws {
    // The API servers are the part before this one.
    processes.isAPIServing = true
    if !shape.sharesStore, shape.options.foreignStore == nil {
      await LeaderLeases.releaseThoseOfTheDead(try access.client())
    }
    for index in shape.apiPorts.indices {
      try processes.launch(shape.numbered("scheduler", index), shape.schedulerArguments(index))
      try processes.launch(shape.numbered("controllers", index), shape.controllerArguments(index))
    }
    guard let flags = shape.options.snapshotFlags else { return BackupStatus.remove(in: shape.directory) }
    try processes.launch(
      "snapshots", ["snapshot", "schedule", "--data-dir=\(shape.directory)", "--endpoints=\(shape.endpoints)"] + flags)
  }

  func waitUntilReady() async throws { try await waitForLeaders(until: .now + Self.headStart) }

  func finishStart() async throws { try await waitForLeaders(until: nil) }

  private func waitForLeaders(until deadline: ContinuousClock.Instant?) async throws {
    // The leaders may run on other machines, whose clocks differ.
    if shape.sharesStore || isLeading { return }
    try await processes.wait("scheduler and controllers", "leading", while: deadline.map { .now < $0 } ?? true) {
      for name in LeaderLeases.names where await !access.isRenewed(name, in: "kube-system") { return false }
      isLeading = true
      return true
    }
  }

  func stop() { processes.stop("controllers", "scheduler", "snapshot") }
}
