import Primitives

/// Who leads, as this member last concluded. The core passes it to its parts.
struct Leadership {
  let leader: NodeID?
  let isLeader: Bool
  /// This member leads and has applied an entry of its own term, so its state has everything that was committed.
  let isEstablished: Bool
}
