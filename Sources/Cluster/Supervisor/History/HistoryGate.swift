import ClusterPlan

/// Keeps a machine from starting anything until it has looked for other histories of its cluster.
struct HistoryGate: Part {
  /// How long a replacement waits for the servers that it has asked to stand down, before it reports that it is ready.
  private static let handover: Duration = .seconds(15)

  let shape: ClusterShape
  let processes: ProcessTable
  let watch: HistoryWatch

  func start() async throws { try await watch.start() }

  func waitUntilReady() async throws {
    guard watch.isCutOff else { return }
    func cause() -> String? { shape.advice.serversAreForeign(watch.record.formerServers) }
    try await processes.wait("a server of this worker", "", cause: cause) { !watch.isCutOff }
  }

  func finishStart() async throws {
    watch.describeMachine()
    try await watch.answerCalls()
    if watch.record.yieldsVirtualIP {
      let end: ContinuousClock.Instant = .now + Self.handover
      try await processes.wait("the replaced cluster", "stood down", while: .now < end && watch.record.splitHeldUntil == nil)
      {
        !watch.record.yieldsVirtualIP
      }
      try watch.check()
    }
    if !watch.record.claim.rivals.isEmpty { shape.warn(shape.advice.split(watch.record.claim)) }
  }

  func stop() { watch.stop() }
}
