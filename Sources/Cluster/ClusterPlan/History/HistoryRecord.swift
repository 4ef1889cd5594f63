/// What a machine remembers about the history that it belongs to: `DATA/.martlet-history`.
///
/// A directory without the file belongs to an original history.
public struct HistoryRecord: Codable, Equatable, Sendable {
  /// The history that has taken the place of this machine's.
  public struct Replacement: Codable, Equatable, Sendable {
    /// Both are nil if only the store's member has met it.
    public var id: String?
    public var server: String?
    public var since: Int64

    public init(id: String? = nil, server: String? = nil, since: Int64 = 0) {
      (self.id, self.server, self.since) = (id, server, since)
    }
  }

  public var claim: HistoryClaim = HistoryClaim()
  /// The API servers of the cluster's other histories, as far as this machine knows them.
  public var formerServers: [String] = []
  /// Set from a restore until the first start has removed what points from the store to the original's machines.
  public var isFresh: Bool = false
  /// Whether the restore found a machine without a node. Any volumes on it were put there for that restore.
  public var wasSpare: Bool = false
  /// Set while the machine stands down.
  public var replacedBy: Replacement?
  /// The machine doesn't stand down for a replacement that began up to this time.
  public var reinstated: Int64?
  /// The API server through which the next start joins the control plane, as `martlet rejoin` has asked.
  public var rejoins: String?
  /// Set while an earlier history serves, which then keeps the virtual IP.
  public var yieldsVirtualIP: Bool = false
  /// Until when the machine counts on its rivals' return after they have fallen silent.
  public var splitHeldUntil: Int64?

  /// The claim is stored on a line of its own, which the API server copies.
  private enum CodingKeys: String, CodingKey {
    case formerServers, isFresh, wasSpare, replacedBy, reinstated, rejoins, yieldsVirtualIP, splitHeldUntil
  }

  public init() {}

  /// The record of a machine that joins the history of `claim`.
  public init(joining claim: HistoryClaim?) { self.claim = claim?.shared ?? HistoryClaim() }

  /// The record of a restored machine.
  ///
  /// - Parameters:
  ///   - wanted: the kind that a flag has asked for; nil for a rehearsal if the original is in use.
  ///   - id: of the new history.
  ///   - known: the claims of the backup and of the data directory.
  ///   - servers: the original's API servers.
  ///   - answers: theirs, and that of the virtual IP.
  public init(
    restoring wanted: HistoryClaim.Kind?, id: String, after known: [HistoryClaim], servers: [String],
    answers: [ServerAnswer]
  ) {
    claim = HistoryClaim(wanted ?? (answers.contains(where: \.isInUse) ? .rehearsal : .replacement))
    let earlier: [HistoryClaim] = (known + answers.compactMap(\.claim)).filter { !$0.isRehearsal }
    claim.ancestors.merge(earlier.flatMap(\.ancestors) + earlier.compactMap(\.id))
    (claim.id, claim.since, isFresh) = (id, (earlier.map(\.since).max() ?? 0) + 1, true)
    // The restore passes this revision, and then records its own.
    claim.revision = earlier.compactMap(\.revision).max()
    formerServers.merge(servers + answers.filter { $0.claim?.isRehearsal == false }.map(\.machine))
  }

  /// The machines that a freshly restored one lets start first, so that two restores never serve at the same time.
  ///
  /// - Parameter calls: for each machine that rings, whether it is still deciding, as this one is. Of two that decide
  ///   and hear each other, the one with the lower URL goes first.
  public func restoresAhead(of own: String, calls: [String: Bool]) -> [String] {
    guard isFresh, !claim.isRehearsal else { return [] }
    return calls.filter { url, isDeciding in !isDeciding || url < own || !formerServers.contains(url) }.keys.sorted()
  }

  /// Whether the machine's nodes get folders of their own, because its volumes and trash may be the original's.
  public var hidesVolumes: Bool { claim.isRehearsal && !wasSpare }

  /// Lets a machine that has stood down start again.
  public mutating func reinstate(now: Int64) {
    (reinstated, replacedBy, rejoins) = (max(now, replacedBy?.since ?? 0), nil, nil)
  }
}
