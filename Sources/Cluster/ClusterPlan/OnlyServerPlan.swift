/// Keeps a copy of a cluster's only server from becoming a second cluster with the same keys.
///
/// Such a copy has no peers to ask. But its files name the original's API server, and so may its join command. The
/// machine's own parts are stopped, so a server that answers there with the same history is another machine. An
/// original that was off when its copy started finds that copy at the virtual IP.
public struct OnlyServerPlan: Sendable {
  public enum Verdict: Sendable, Equatable {
    case start
    /// The original answers at this URL.
    case isCopy(of: String)
    /// The machine would ignore its join command, and serve a cluster of its own.
    case cannotJoin
  }

  /// The API servers to ask. Empty for a usual start.
  public private(set) var servers: [String] = []
  private let claim: HistoryClaim
  private let lastServer: String?
  private let hasMoved: Bool
  /// The virtual IP's API server, unless the join command names it.
  private let virtualServer: String?
  /// Whether the join command can't be a leftover from the time when the machine joined or founded its cluster.
  private var wantsToJoin: Bool = false

  /// - Parameters:
  ///   - hasMoved: whether the machine lacks the address of its last start.
  ///   - join: the server of a join command that has a token.
  ///   - virtualServer: the API server at the virtual IP, if another machine holds that address.
  public init(_ state: MachineState, _ record: HistoryRecord, hasMoved: Bool, join: String?, virtualServer: String?) {
    self.virtualServer = virtualServer == join ? nil : virtualServer
    claim = record.claim
    lastServer = state.apiServerURL
    self.hasMoved = hasMoved
    // `HistoryPlan` decides about a restore's first start, a rehearsal, and a machine that has stood down.
    guard !state.hasPeers, !record.isFresh, !claim.isRehearsal, record.replacedBy == nil, record.rejoins == nil
    else { return }
    servers.merge([hasMoved ? lastServer : nil, join, virtualServer].compactMap(\.self))
    guard let join else { return }
    let isFounder: Bool = state.store?.initialCluster == nil && claim.kind == .original
    let namesOriginal: Bool = join == lastServer || join == state.externalURL
    wantsToJoin = lastServer == nil || hasMoved && (isFounder || namesOriginal)
  }

  public func decide(_ all: [ServerAnswer]) -> Verdict {
    // A server that had just joined when this one stopped is no copy. It has no quorum without this one.
    let answers: [ServerAnswer] = all.filter { $0.url != virtualServer || $0.isInUse }
    if let twin = answers.first(where: { $0.claim.map(claim.isSame) ?? (claim.kind == .original) }) {
      // At this machine's own address, the answer may come from an API server that is about to exit.
      return !hasMoved && twin.machine == lastServer ? .cannotJoin : .isCopy(of: twin.machine)
    }
    // The machine stands down for its replacement, and then joins that.
    if lastServer != nil, answers.contains(where: { $0.claim?.replaces(claim) == true }) { return .start }
    return wantsToJoin ? .cannotJoin : .start
  }
}
