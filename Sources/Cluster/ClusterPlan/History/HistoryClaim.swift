/// What a control-plane machine says about the history of its store. Its API server shows this to every client.
///
/// All histories of a cluster have the same keys, so a certificate doesn't tell them apart, and a claim does.
public struct HistoryClaim: Codable, Equatable, Sendable {
  public enum Kind: String, Codable, Sendable {
    /// A history that `martlet snapshot restore` didn't begin, or that a release before 0.4 restored.
    case original
    /// A restore that found no earlier history serving.
    case replacement
    /// A restore with `--replace`, which also stops an earlier history that serves.
    case forced
    case rehearsal
  }

  /// A time in which a machine saw a quorum, in seconds since 1970 by its own clock.
  public struct Period: Codable, Equatable, Sendable {
    public var from: Int64
    /// Nil while it lasts, and after a crash.
    public var until: Int64?

    public init(from: Int64, until: Int64?) { (self.from, self.until) = (from, until) }
  }

  // MARK: The same on all machines of a history

  public var kind: Kind
  /// The id of the store's history. Nil while an original one has none yet.
  public var id: String?
  /// The ids of the histories that the restore knew of.
  public var ancestors: [String] = []
  /// When a restored cluster first started, in seconds since 1970, and later than its ancestors did. 0 for an original.
  public var since: Int64 = 0
  /// The revision at which a restored store began, which a later restore must pass.
  public var revision: Int64?
  /// The store's cluster ID, which every restore draws again. Unlike `id`, it is in the data of 0.3 too.
  public var storeCluster: String?
  /// The ids of the replacements that this history doesn't stand down for.
  public var outlasted: [String] = []

  // MARK: One machine's

  /// Oldest first.
  public var served: [Period] = []
  /// The API servers of other histories that serve beside this one.
  public var rivals: [String] = []
  /// Whether the operator must choose between this history and its rivals. False while they may yet stand down.
  public var isSplit: Bool = false
  /// Where the machine's API server and store member are, for a caller that came by the virtual IP.
  public var server: String?
  public var storePort: Int?
  /// A digest of the cluster's keys. A machine with the same keys can join without a token.
  public var keys: String?

  public init(_ kind: Kind = .original) { self.kind = kind }

  public var isRehearsal: Bool { kind == .rehearsal }

  /// The claim that a machine takes over when it joins the history.
  public var shared: HistoryClaim {
    var claim: HistoryClaim = HistoryClaim(kind)
    claim.outlasted = outlasted
    // An original history may be begun again by the store's own tools, and its workers must go along.
    guard kind != .original else { return claim }
    (claim.id, claim.ancestors, claim.since, claim.storeCluster) = (id, ancestors, since, storeCluster)
    claim.revision = revision
    return claim
  }

  public func isSame(as other: HistoryClaim) -> Bool {
    if let storeCluster, let theirs = other.storeCluster { return storeCluster == theirs }
    return kind == .original ? other.kind == .original : id == other.id
  }

  /// Whether this history takes the other one's place. Of two restores that didn't know each other, the later one does.
  public func replaces(_ other: HistoryClaim) -> Bool {
    guard kind == .replacement || kind == .forced, !other.isRehearsal, !isSame(as: other), !other.descends(from: self)
    else { return false }
    // Restores that start within one second must agree on a winner too, or both would take the virtual IP.
    return descends(from: other) || (since, id ?? "") > (other.since, other.id ?? "")
  }

  func hasOutlasted(_ other: HistoryClaim) -> Bool { other.id.map(outlasted.contains) ?? false }

  private func descends(from other: HistoryClaim) -> Bool { other.id.map(ancestors.contains) ?? false }

  func wasServing(at moment: Int64) -> Bool { served.contains { $0.from <= moment && moment < $0.until ?? .max } }
}

/// The answer of an API server that has shown a certificate of the cluster's CA.
public struct ServerAnswer: Equatable, Sendable {
  public var url: String
  /// Nil from a release before 0.4.
  public var claim: HistoryClaim?
  public var hasQuorum: Bool
  /// By how many seconds the server's clock is ahead of this machine's.
  public var clockLead: Int64

  public init(url: String, claim: HistoryClaim?, hasQuorum: Bool, clockLead: Int64 = 0) {
    (self.url, self.claim, self.hasQuorum, self.clockLead) = (url, claim, hasQuorum, clockLead)
  }

  /// The URL of the machine itself, which may have answered at the virtual IP.
  public var machine: String { claim?.server ?? url }

  /// Whether the server belongs to a cluster that is in use.
  public var isInUse: Bool { hasQuorum && claim?.isRehearsal != true }
}

extension Array where Element == String {
  /// Appends the elements that are new, and keeps the last `most`.
  public mutating func merge(_ others: [String], most: Int = 32) {
    for other in others where !contains(other) { append(other) }
    self = suffix(most)
  }
}
