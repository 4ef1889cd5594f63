import ClusterPlan

/// Keeps a machine from starting anything until it has looked for other histories of its cluster.
struct HistoryGate: Part {
  let shape: ClusterShape
  let processes: ProcessTable
  let watch: HistoryWatch

  func start() async throws { try await watch.start(isStopping: processes.isStopping) }

  func waitUntilReady() async throws {
    guard watch.isCutOff else { return }
    func cause() -> String? { shape.advice.serversAreForeign(watch.record.formerServers) }
    try await processes.wait("a server of this worker", "", cause: cause) { !watch.isCutOff }
  }

  func finishStart() async throws {
    watch.describeMachine()
    try await watch.answerCalls()
    // The wait is short: rivals that don't stand down make a split.
    if !watch.record.claim.rivals.isEmpty {
      try await processes.wait("the replaced cluster", "stood down", while: !watch.record.claim.isSplit) {
        watch.record.claim.rivals.isEmpty
      }
      try watch.check()
    }
    if watch.record.claim.isSplit { shape.warn(shape.advice.split(watch.record.claim)) }
  }

  func stop() { watch.stop() }
}
