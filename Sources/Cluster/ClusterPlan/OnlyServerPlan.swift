/// Keeps a copy of a cluster's only server from becoming a second cluster with the same keys.
///
/// Such a copy has no peers to ask. But its files name the original's API server, and so may its join command. The
/// machine's own parts are stopped, so a server that answers there with the same history is another machine. An
/// original that was off when its copy started finds that copy at the virtual IP.
///
/// Without a virtual IP, such a copy can't be told from a server that has really moved, so neither machine is stopped.
/// The machine that has moved keeps asking its former address, and reports a twin there.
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
  /// The URL of the last start, if the cluster's only server has moved from there.
  public private(set) var leftServer: String?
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
    leftServer = hasMoved ? lastServer : nil
    servers.merge([leftServer, join, virtualServer].compactMap(\.self))
    guard let join else { return }
    let isFounder: Bool = state.store?.initialCluster == nil && claim.kind == .original
    let namesOriginal: Bool = join == lastServer || join == state.externalURL
    wantsToJoin = lastServer == nil || hasMoved && (isFounder || namesOriginal)
  }

  public func decide(_ all: [ServerAnswer]) -> Verdict {
    // A server that had just joined when this one stopped is no copy. It has no quorum without this one.
    let answers: [ServerAnswer] = all.filter { $0.url != virtualServer || $0.isInUse }
    if let twin = answers.first(where: { $0.serves(claim) }) {
      // At this machine's own address, the answer may come from an API server that is about to exit.
      return !hasMoved && twin.machine == lastServer ? .cannotJoin : .isCopy(of: twin.machine)
    }
    // The machine stands down for its replacement, and then joins that.
    if lastServer != nil, answers.contains(where: { $0.claim?.replaces(claim) == true }) { return .start }
    return wantsToJoin ? .cannotJoin : .start
  }
}

extension ServerAnswer {
  fileprivate func serves(_ history: HistoryClaim) -> Bool { claim.map(history.isSame) ?? (history.kind == .original) }
}

extension MachineState {
  /// For how many seconds a former address is asked. It may go to another host.
  private static let twinWatch: Int64 = 90 * 86_400
  /// A laptop leaves many addresses.
  private static let mostLeftServers: Int = 4

  public mutating func noteLeaving(_ server: String, now: Int64) {
    let others: [(key: String, value: Int64)] = (leftServers ?? [:]).filter { $0.key != server }
      .sorted { $0.value > $1.value }
    leftServers = Dictionary(uniqueKeysWithValues: others.prefix(Self.mostLeftServers - 1).map { ($0.key, $0.value) })
    leftServers?[server] = now
  }

  /// The former URLs at which this machine's original may return.
  public func possibleTwins(now: Int64) -> [String] {
    (leftServers ?? [:]).filter { $0.key != apiServerURL && now - $0.value < Self.twinWatch }.keys.sorted()
  }

  /// Whether the answer comes from another machine that has this one's history, and no member in this one's store.
  public func isTwin(_ answer: ServerAnswer, of claim: HistoryClaim) -> Bool {
    func host(_ url: String) -> Substring { url[..<(url.lastIndex(of: ":") ?? url.endIndex)] }
    return answer.serves(claim) && answer.machine != apiServerURL
      && !(store?.peers ?? []).contains { host($0) == host(answer.machine) }
  }
}
