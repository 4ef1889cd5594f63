import Primitives

/// This member's latest knowledge of the leader. The core passes it to its components.
struct Leadership {
  let leader: NodeID?
  let isLeader: Bool
  /// This member leads and has applied an entry of its own term, so its state has everything that was committed.
  let isEstablished: Bool
}
