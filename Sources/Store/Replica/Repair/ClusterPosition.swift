import MVCC
import Persistence
import Primitives

// A member that has lost its files
// ================================
//
// The problem. A damaged log may have held a vote, or an entry that a majority counted on. A member that came back
// empty could vote twice in a term, or elect a leader that lacks a committed entry.
//
// The design. While the damaged member stays down, it asks a peer to commit a *barrier*: an entry that changes nothing. The
// peer answers with its position behind that entry. A majority has then stored the barrier without the damaged member, so:
//
// - a sound majority exists, and the damaged files may be put aside;
// - whatever was committed with the member's help lies before the barrier;
// - a candidate that has one of its forgotten votes lacks the barrier, and can't win a later term with it: every quorum has a
//   member of that majority.
//
// The member starts empty, under its own id and in the peer's term, as if it had voted in it. So it follows no deposed
// leader. Until its log reaches the peer's position it doesn't campaign, and votes only for a candidate whose log does
// (`RaftCore+LostEntries`). All entries up to there are committed, so its acknowledgements decide nothing until it has
// them all. To the leader it is a follower that lost entries, which every release sends again.
//
// What is left out: fetching only the damaged entries, which would save a cluster whose members are all damaged in
// different places (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", 2018).

/// A member's view of its cluster: how far the log is committed, and who takes part.
public struct ClusterPosition: Sendable, Equatable {
  /// The files in a data directory that store a `ClusterPosition`.
  public enum File: String, Sendable {
    /// The last known members. A repair asks them for a barrier.
    case members
    /// The position after the barrier, while a repair is under way. The index is zero for a new member, which has no
    /// lost entries to recover.
    case repairing
  }

  /// The path on the peer port that accepts barrier requests.
  public static let barrierPath: String = "/martlet/barrier"

  private static let layout: ChecksummedRecord = ChecksummedRecord(magic: "MPOS", version: 1)
  /// Room for far more members than a cluster has.
  private static let largestFile: Int = 1 << 20

  public var identity: ClusterIdentity
  public let index: LogIndex
  public let term: Term
  public let members: [ClusterMember]

  public init(_ identity: ClusterIdentity, _ status: ReplicaStatus) {
    (self.identity, index, term, members) = (identity, status.appliedIndex, status.term, status.members)
  }

  /// A command that changes nothing, needs no user, and passes every alarm.
  public static func barrier(token: UInt64, sink: any ReplySink) -> ProposalBatch {
    var commands: [UInt8] = []
    CommandBatch.appendLeaseCheckpoint([], to: &commands)
    return ProposalBatch(commands: commands, tokens: [token], sink: sink)
  }

  public func encoded() -> [UInt8] {
    Self.layout.encode { bytes in
      for number in [identity.cluster, identity.member.rawValue, index.rawValue, term.rawValue] {
        bytes.append(littleEndian: number)
      }
      bytes += ClusterRoster(members: members).encode()
    }
  }

  /// Nil for bytes that are damaged, or of another format.
  public init?(decoding bytes: [UInt8]) {
    guard let position = Self.layout.decode(bytes, { try Self(from: &$0) }) else { return nil }
    self = position
  }

  private init(from reader: inout ByteReader) throws {
    identity = ClusterIdentity(cluster: try reader.read(), member: NodeID(try reader.read()))
    index = LogIndex(try reader.read())
    term = Term(try reader.read())
    members = try ClusterRoster(decoding: try reader.readBytes(reader.remaining)).members
  }

  /// Nil if there is no such file. Blocks, as do `write` and `remove`.
  public static func read(_ file: File, in directory: String, on fileSystem: any FileSystem) throws(PersistenceError)
    -> ClusterPosition?
  {
    let path: String = "\(directory)/\(file.rawValue)"
    guard try fileSystem.size(path) != nil else { return nil }
    guard let position = ClusterPosition(decoding: try fileSystem.read(path, at: 0, count: largestFile)) else {
      throw PersistenceError(.corrupt, "the file is damaged", path: path)
    }
    return position
  }

  func write(_ file: File, in directory: String, on fileSystem: any FileSystem) throws(PersistenceError) {
    try fileSystem.replace(file.rawValue, in: directory, with: encoded())
  }

  static func remove(_ file: File, in directory: String, on fileSystem: any FileSystem) throws(PersistenceError) {
    try fileSystem.perform([.remove(path: "\(directory)/\(file.rawValue)"), .syncDirectory(path: directory)])
  }
}
