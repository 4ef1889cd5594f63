import Machines
import SnapshotStorage

/// The machine's schedulers and controller managers, and its schedule of snapshots.
struct ControlLoops: Part {
  let shape: ClusterShape
  let processes: ProcessTable
  let access: APIAccess

  func start() async throws {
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

  func waitUntilReady() async throws {
    // The leaders may run on other machines, whose clocks differ.
    if shape.sharesStore { return }
    try await processes.wait("scheduler and controllers", "leading") {
      for name in LeaderLeases.names where await !access.isRenewed(name, in: "kube-system") { return false }
      return true
    }
  }

  func stop() { processes.stop("controllers", "scheduler", "snapshot") }
}
