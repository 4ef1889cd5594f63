import Primitives

// Histories
// =========
//
// The problem. Raft keeps one log consistent, and takes whoever has the cluster's id for a part of it. But etcd's ids
// follow from the flags, so a wiped founder, a restore and a copy have them too, each with a log of its own.
//
// The design. A *history* is one unbroken line of committed writes, like a timeline of PostgreSQL. Whatever breaks that
// line begins a new history, which remembers the ones it came from. Members show their histories when they connect, and
// `HistoryGuard` decides what follows.
//
//     founding            a1 ────────────────────────▶
//     --force-new-cluster     └─ b2 ───────▶               ancestors: a1
//     restore                        └─ c3 ──────▶         ancestors: b2
//
// A member that begins a history alone draws its id at once. Founders that start together can't, so they begin without
// one, compare their `FoundingMark`, and let the log decide among their proposals (`ClusterCommand.setHistory`).
//
// A quorum may also redraw the id, when it learns that some of its past is lost: the archive is ahead of it, or a
// salvaged member has voted. Its members stay, so one that was away and still shows a former id is let in.

/// The identity of a cluster's log. See the essay above.
public struct ClusterHistory: Sendable, Equatable {
  /// What began a history.
  public enum Cause: UInt8, Sendable, CaseIterable {
    /// An earlier release began it, or this member has yet to hear it from the others.
    case unknown
    case founding
    case restore
    case forceNewCluster
    case salvage
    /// A lone member's data directory was started while its original ran.
    case copy
  }

  /// The length of each list. Older items are dropped.
  static let longestList: Int = 64

  /// Also the name of the history's folder in archives. Zero until the founders have agreed on it.
  public internal(set) var id: UInt64
  public internal(set) var cause: Cause
  /// The ids that a quorum has replaced, newest first.
  public internal(set) var formerIDs: [UInt64] = []
  /// The histories that this one came from or replaces, nearest first.
  public internal(set) var ancestors: [UInt64]
  /// False for a rehearsal or a test copy, which is meant to run beside its original.
  public internal(set) var replacesAncestors: Bool
  /// The member that began this history alone, from its own log.
  public internal(set) var forkedBy: NodeID?
  /// The other members of that log. The log still names their addresses, which must not be dialled.
  public internal(set) var leftBehind: [NodeID] = []
  /// The histories that would have replaced this one, had it not kept serving or been reinstated.
  public internal(set) var outlived: [UInt64] = []

  public init(_ cause: Cause, id: UInt64 = 0, ancestors: [UInt64] = [], replacesAncestors: Bool = true) {
    (self.cause, self.id, self.replacesAncestors) = (cause, id, replacesAncestors)
    self.ancestors = Self.joined(ancestors.filter { $0 != 0 }, [])
  }

  /// The present id and the former ones.
  var ids: [UInt64] { (id == 0 ? [] : [id]) + formerIDs }

  /// Whether both have an id, and are one history.
  public func isSame(as other: ClusterHistory) -> Bool { ids.contains(other.id) || other.ids.contains(id) }

  public func descends(from other: ClusterHistory) -> Bool { other.ids.contains(where: ancestors.contains) }

  /// Whether this history has gone on in spite of `other`, or of a history that `other` came from.
  public func hasOutlived(_ other: ClusterHistory) -> Bool {
    (other.ids + other.ancestors).contains(where: outlived.contains)
  }

  public mutating func outlive(_ id: UInt64) { if id != 0 { outlived = Self.joined([id], outlived) } }

  /// Takes the id that the log of a member has, once that member has caught up.
  mutating func follow(logged: UInt64) {
    guard logged != 0, !ids.contains(logged), !ancestors.contains(logged) else { return }
    (id, formerIDs) = (logged, Self.joined(ids, []))
  }

  /// Adds what another member of this history knows about it.
  mutating func merge(_ other: ClusterHistory) {
    if id == 0 || other.formerIDs.contains(id) { id = other.id }
    if cause == .unknown { (cause, replacesAncestors) = (other.cause, other.replacesAncestors) }
    forkedBy = forkedBy ?? other.forkedBy
    formerIDs = Self.joined(formerIDs, other.formerIDs)
    ancestors = Self.joined(ancestors, other.ancestors)
    leftBehind = Self.joined(leftBehind, other.leftBehind)
    outlived = Self.joined(outlived, other.outlived)
  }

  /// The history that `member` begins when it goes on without `others`.
  func forked(_ cause: Cause, id: UInt64, by member: NodeID, leaving others: [NodeID], replacesAncestors: Bool)
    -> ClusterHistory
  {
    // The successor of a rehearsal replaces only the rehearsal.
    var fork: ClusterHistory = ClusterHistory(
      cause, id: id, ancestors: ids + (self.replacesAncestors ? ancestors : []), replacesAncestors: replacesAncestors)
    (fork.forkedBy, fork.leftBehind) = (member, Self.joined(others, leftBehind))
    return fork
  }

  /// This history, as that of a restore from a snapshot of `parent`.
  func descending(from parent: UInt64) -> ClusterHistory {
    ClusterHistory(cause, id: id, ancestors: [parent] + ancestors, replacesAncestors: replacesAncestors)
  }

  private static func joined<Item: Equatable>(_ first: [Item], _ second: [Item]) -> [Item] {
    var items: [Item] = []
    for item in first + second where items.count < longestList && !items.contains(item) { items.append(item) }
    return items
  }
}

extension ClusterHistory: CustomStringConvertible {
  /// A phrase for operators, such as "history 00000000000000b2 (begun by a restore, from 00000000000000a1)".
  public var description: String {
    let origin: String? =
      switch cause {
      case .unknown: nil
      case .founding: "begun by a founding"
      case .restore: "begun by a restore"
      case .forceNewCluster: "begun by --force-new-cluster"
      case .salvage: "begun by a salvage"
      case .copy: "begun by a copy"
      }
    let details: [String] = [origin, ancestors.first.map { "from \($0.historyText)" }].compactMap(\.self)
    return (id == 0 ? "a history without an id yet" : "history \(id.historyText)")
      + (details.isEmpty ? "" : " (\(details.joined(separator: ", ")))")
  }
}

extension UInt64 {
  /// A history's id in sixteen hexadecimal digits.
  public var historyText: String {
    let digits: String = String(self, radix: 16)
    return String(repeating: "0", count: 16 - digits.count) + digits
  }
}

extension ClusterHistory {
  func encode(into bytes: inout [UInt8]) {
    bytes.append(littleEndian: id)
    bytes += [cause.rawValue, replacesAncestors ? 1 : 0]
    bytes.append(littleEndian: forkedBy?.rawValue ?? 0)
    for list in [formerIDs, ancestors, leftBehind.map(\.rawValue), outlived] {
      bytes.append(UInt8(list.count))
      for item in list { bytes.append(littleEndian: item) }
    }
  }

  init(from reader: inout ByteReader) throws(ByteReaderError) {
    func list() throws(ByteReaderError) -> [UInt64] {
      let count: Int = Int(try reader.read(UInt8.self))
      guard count <= Self.longestList else { throw ByteReaderError(.outOfRange, offset: reader.offset) }
      var items: [UInt64] = []
      for _ in 0..<count { items.append(try reader.read()) }
      return items
    }
    id = try reader.read()
    // A later release may know more causes.
    cause = Cause(rawValue: try reader.read()) ?? .unknown
    replacesAncestors = try reader.read(UInt8.self) != 0
    let member: UInt64 = try reader.read()
    forkedBy = member == 0 ? nil : NodeID(member)
    formerIDs = try list()
    ancestors = try list()
    leftBehind = try list().map { NodeID($0) }
    outlived = try list()
  }
}
