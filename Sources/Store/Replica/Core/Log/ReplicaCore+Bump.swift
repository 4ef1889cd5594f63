import MVCC
import Primitives
import Raft

// Releases before 0.5 ignore the command `bump`, and would go on with other revisions than their peers. The release of a
// founder that is off is unknown. So the entry goes only to `bumpReaders`, and any other member gets a snapshot instead.

extension ReplicaCore {
  /// The newest entry that this member has applied.
  public var lastApplied: LogIndex { raft.applied }

  /// Asks for a snapshot that includes `index`, and drops the entries through it from memory. Followers then get those
  /// from the disk, where `hasAppliedBump` sees them.
  ///
  /// - Returns: whether both are done. Call it again until they are.
  public mutating func coverWithSnapshot(through index: LogIndex) -> Bool {
    raft.dropTail(through: index)
    guard snapshots.newest.metadata.index < index else { return raft.persistedIndex >= index }
    if !snapshots.isTaking { snapshots.mustReplace = true }
    return false
  }

  /// Whether one of the entries has a bump that this member has applied.
  func hasAppliedBump(among entries: [Entry]) -> Bool { entries.contains { $0.index <= raft.applied && $0.hasBump } }

  /// Whether a message would take a bump to a member that may ignore it. Raft treats such a message as lost.
  @inline(__always) func mustWithhold(_ message: Message) -> Bool {
    guard let bumpReaders, case .append(let append) = message.body else { return false }
    return !bumpReaders.contains(message.to) && append.entries.contains(where: \.hasBump)
  }
}

extension Entry {
  fileprivate var hasBump: Bool {
    guard kind == .normal else { return false }
    return payload.withUnsafeBytes { payload in
      guard var reader = try? CommandBatchReader(payload) else { return false }
      while let command = try? reader.next() {
        if command.kind == .bump { return true }
      }
      return false
    }
  }
}
