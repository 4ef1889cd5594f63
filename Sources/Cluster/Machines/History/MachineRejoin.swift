import ClusterPlan
import Diagnostics
import KubeClient
import Primitives

/// Carries out `martlet rejoin` and `martlet reinstate`. Both only change files, which the next start acts on.
public struct MachineRejoin {
  /// How long a rejoin waits for its cluster. A replacement restarts its parts to take the virtual IP, just when the
  /// old machines have stood down and advise to rejoin.
  static let timeout: Duration = .seconds(20)

  private let directory: String

  public init(directory: String) { self.directory = directory }

  /// Asks the servers, and changes nothing.
  public func plan(server given: Kubeconfig.Server?) async throws -> RejoinPlan {
    // A copy would take its original's member and Node.
    try CopyMark.check(in: directory)
    let state: MachineState = try MachineState(directory: directory)
    var record: HistoryRecord = try self.record()
    record.claim.keys = (try? ClusterKeys(dataDirectory: directory))?.digest
    let hasLostMember: Bool = state.store?.peers.isEmpty == false && MemberData(machine: directory).isLost
    var deadline: ContinuousClock.Instant?
    while true {
      let answers: [ServerAnswer] = await ask(given, state, record)
      do {
        return try RejoinPlan(
          state, record, hasLostMember: hasLostMember, given: given?.description, answers: answers,
          advice: HistoryAdvice(directory: directory))
      } catch {
        if answers.contains(where: \.isInUse) { throw error }
        if deadline == nil { say("waiting for a server that has a quorum") }
        deadline = deadline ?? .now + Self.timeout
        if let deadline, .now >= deadline {
          // The original may lack its quorum because of this very rehearsal.
          guard DisplacedStore(machine: directory) != nil else { throw error }
          throw StartFailure(HistoryAdvice(directory: directory).originalNeedsStore)
        }
      }
      try await Task.sleep(for: .seconds(1))
    }
  }

  private func ask(_ given: Kubeconfig.Server?, _ state: MachineState, _ record: HistoryRecord) async -> [ServerAnswer]
  {
    let known: [String] = state.knownServers(in: directory, record) + [state.virtualServer].compactMap(\.self)
    var answers: [ServerAnswer] = await HistoryProbe(directory: directory, state)
      .ask(given.map { [$0.description] } ?? known + [state.apiServerURL].compactMap(\.self))
    // A server of 0.3 makes no claim, but its store shows whether it was restored.
    if let given, answers.first?.claim == nil, !answers.isEmpty, let port = state.storePort,
      let list = try? await StoreMembership(
        endpoints: [Kubeconfig.Server(host: given.host, port: port).description], directory: directory
      ).list()
    {
      var claim: HistoryClaim = HistoryClaim()
      claim.storeCluster = list.storeCluster
      answers[0].claim = claim
    }
    return answers
  }

  /// Whether the plan takes the machine to another history, in which its pods may not exist.
  public func changesHistory(_ plan: RejoinPlan) throws -> Bool {
    switch plan {
    case .join: true
    case .follow(let target): try target.claim?.isSame(as: record().claim) == false
    case .stay, .findPeer: false
    }
  }

  /// Call it while the machine is stopped.
  public func apply(_ plan: RejoinPlan) throws {
    var record: HistoryRecord = try self.record()
    switch plan {
    case .stay: break
    case .follow(let target):
      let file: ServerFile = ServerFile(directory: directory)
      var next: HistoryRecord = HistoryRecord(joining: target.claim)
      next.formerServers.merge((record.formerServers + file.servers.map(\.description)).filter { $0 != target.url })
      try file.replace(by: [target.url])
      try MachineState.update(in: directory) { $0.workerOf = target.url }
      try next.save(directory: directory)
    case .join(let target):
      record.rejoins = target.machine
      try record.save(directory: directory)
    case .findPeer(let url):
      try MachineState.update(in: directory) { state in
        guard let host = Kubeconfig.Server(url: url)?.host else { return }
        // The machines' members need not have the same port.
        let ports: Set<Int> = Set((state.store?.peers ?? []).compactMap { Kubeconfig.Server(url: $0)?.port })
        state.store?.movedPeers = ports.sorted().map { Kubeconfig.Server(host: host, port: $0).description }
        state.store?.peerHints = nil
      }
    }
  }

  /// Undoes a standing down, the mark of a copy, and a rehearsal that has displaced a store.
  ///
  /// - Returns: false if the machine had none of these.
  public func reinstate() throws -> Bool {
    if let displaced = DisplacedStore(machine: directory) {
      try displaced.putBack()
      return true
    }
    let wasCopy: Bool = try CopyMark.remove(in: directory)
    var record: HistoryRecord = try self.record()
    guard record.replacedBy != nil || record.rejoins != nil else { return wasCopy }
    guard try MachineState(directory: directory).isJoining != true else {
      throw StartFailure(
        "this machine has begun to rejoin, and its former store is in \(directory)/\(OwnFiles.asidePrefix)TIME: finish "
          + "with \(HistoryAdvice(directory: directory).command("rejoin"))")
    }
    try MemberData(machine: directory).reinstate(despite: record.replacedBy?.id)
    record.reinstate(now: HistoryRecord.now)
    try record.save(directory: directory)
    return true
  }

  private func record() throws -> HistoryRecord { try HistoryPlan(directory: directory).record }
}

extension HistoryPlan {
  /// The plan of a machine whose parts are stopped.
  public init(directory: String) throws {
    let data: MemberData = MemberData(machine: directory)
    self.init(try HistoryRecord(directory: directory), storeCluster: data.storeCluster, lastWrite: data.lastWrite)
  }
}

extension MachineState {
  /// The client port of the machine's own member.
  var storePort: Int? { storeURL.flatMap { Kubeconfig.Server(url: $0)?.port } }
}
