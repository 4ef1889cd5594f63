import MVCC
import Primitives
import Raft

/// Numbers the commands that this member proposes. An entry carries its proposer and first number through the log, so
/// the member finds its clients again when it applies the entry.
struct ProposalSequence {
  private let member: NodeID
  private let first: UInt64
  private var next: UInt64
  /// The time that a leader writes into the batches that it proposes; nil in a cluster without an archive.
  var time: Int64?

  init(member: NodeID, first: UInt64) {
    self.member = member
    (self.first, next) = (first, first)
  }

  /// Whether a number was given out since the member started.
  func hasIssued(_ number: UInt64) -> Bool { number &- first < next &- first }

  /// The header of an entry with `count` commands.
  mutating func header(count: Int) -> CommandBatch.Header {
    defer { next &+= UInt64(count) }
    return CommandBatch.Header(count: UInt32(count), proposer: member, firstSequence: next)
  }

  /// The payload of an entry with one command.
  mutating func payload(_ appendCommand: (inout [UInt8]) -> Void) -> [UInt8] {
    var payload: [UInt8] = []
    header(count: 1).append(to: &payload)
    appendCommand(&payload)
    if let time { CommandBatch.stamp(&payload, at: time) }
    return payload
  }

  /// Proposes a command that no client waits for. If it is lost, a later tick proposes it again.
  ///
  /// - Returns: its entry; nil if Raft refused it.
  @discardableResult
  mutating func propose(to raft: inout RaftCore, _ appendCommand: (inout [UInt8]) -> Void) -> LogIndex? {
    guard case .accepted(let entry, _) = raft.propose([payload(appendCommand)]) else { return nil }
    return entry
  }
}
