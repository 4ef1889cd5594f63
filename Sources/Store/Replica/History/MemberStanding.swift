import Primitives

/// What two members show each other when they connect, before either reads a message of the other.
public struct MemberStanding: Sendable, Equatable {
  public var identity: ClusterIdentity
  public var history: ClusterHistory
  /// The term of the member's leader; nil if it knows none.
  public var servingTerm: Term?
  /// The term of the last entry in the member's log.
  public var lastTerm: Term = .zero
  /// Whether the member has met a successor of its history, and has yet to decide whether to stand down.
  public var isUndecided: Bool = false
  /// Whether the member's log says that the other member has run before.
  public var knowsPeerStarted: Bool = false
  /// A random number that tells two processes with one member id apart.
  public var process: UInt64 = 0
  /// The peer URL that the member's log has for the other member; empty unless that log is current.
  public var peerURL: String = ""
  /// The peer URL that the member's log has for the member itself.
  public var ownURL: String = ""

  /// A longer URL is not shown.
  private static let longestURL: Int = 1_024

  public init(_ identity: ClusterIdentity, history: ClusterHistory) {
    (self.identity, self.history) = (identity, history)
  }

  public func encoded() -> [UInt8] {
    var bytes: [UInt8] = []
    for number in [identity.cluster, identity.member.rawValue, servingTerm?.rawValue ?? 0, lastTerm.rawValue] {
      bytes.append(littleEndian: number)
    }
    bytes.append((isUndecided ? 1 : 0) | (knowsPeerStarted ? 2 : 0))
    history.encode(into: &bytes)
    bytes.append(littleEndian: process)
    for url in [peerURL, ownURL] { bytes.append(string: url.utf8.count <= Self.longestURL ? url : "") }
    return bytes
  }

  /// Ignores further bytes, which a later release may add.
  public init(decoding bytes: UnsafeRawBufferPointer) throws(ByteReaderError) {
    var reader: ByteReader = ByteReader(bytes)
    identity = ClusterIdentity(cluster: try reader.read(), member: NodeID(try reader.read()))
    let term: UInt64 = try reader.read()
    servingTerm = term == 0 ? nil : Term(term)
    lastTerm = Term(try reader.read())
    let flags: UInt8 = try reader.read()
    (isUndecided, knowsPeerStarted) = (flags & 1 != 0, flags & 2 != 0)
    history = try ClusterHistory(from: &reader)
    process = try reader.read()
    peerURL = try reader.readString()
    ownURL = try reader.readString()
  }

  /// Whether the two members may be of one history. A member without an id fits every history that it could have begun
  /// or joined.
  public func sharesHistory(with other: MemberStanding) -> Bool {
    guard identity.cluster == other.identity.cluster, !excludes(other), !other.excludes(self) else { return false }
    if history.id != 0, other.history.id != 0 { return history.isSame(as: other.history) }
    if history.descends(from: other.history) || other.history.descends(from: history) { return false }
    if let parent = history.ancestors.first, other.history.ancestors.first ?? parent != parent { return false }
    return history.cause == other.history.cause || history.cause == .unknown || other.history.cause == .unknown
  }

  /// Whether `other` belongs to the log that this history was forked from. That log may have no id to show.
  private func excludes(_ other: MemberStanding) -> Bool {
    history.leftBehind.contains(other.identity.member)
      || other.history.id == 0 && history.forkedBy == other.identity.member
  }

  /// Whether two members of different histories may come from one cluster. A restore can change the cluster's id, and
  /// knows no parent if etcd or an earlier release took the snapshot, so a member that was just restored suspects
  /// everybody.
  func isRelated(to other: MemberStanding) -> Bool {
    identity.cluster == other.identity.cluster || history.descends(from: other.history)
      || other.history.descends(from: history) || history.cause == .restore && history.id == 0
  }

  /// Whether this member's history has taken the place of that of `other`.
  ///
  /// - Parameter hasTakenAddress: whether this member runs where a peer of `other` has run before.
  func replaces(_ other: MemberStanding, hasTakenAddress: Bool) -> Bool {
    // Restored founders have no id until a quorum of them has met.
    guard history.id != 0, history.replacesAncestors else { return false }
    if history.descends(from: other.history) { return true }
    // A snapshot names at most the history that it was taken of, which may be an earlier or a later one than that of
    // `other`.
    if hasTakenAddress, servingTerm != nil, history.cause != .founding, history.cause != .unknown,
      !other.history.descends(from: history)
    {
      return true
    }
    // Where either id is unknown, the member's id must do. A restore uses members' ids again, but has no entries yet.
    return (other.history.id == 0 || history.ancestors.isEmpty)
      && (other.history.cause != .restore || other.lastTerm > Term(1))
      && identity.cluster == other.identity.cluster && history.leftBehind.contains(other.identity.member)
  }

  /// Whether this member has entries of a later term than the one in which `other` has a leader.
  func isAhead(of other: MemberStanding) -> Bool { other.servingTerm.map { lastTerm > $0 } ?? false }
}
