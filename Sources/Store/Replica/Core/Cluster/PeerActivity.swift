import Primitives

/// Which members are connected: those that sent a message within an election time-out.
struct PeerActivity {
  private let own: NodeID
  private let timeout: Duration
  /// There are few members, so a scan beats a dictionary.
  private var lastHeard: [(member: NodeID, at: Instant)] = []

  init(own: NodeID, timeout: Duration) {
    self.own = own
    self.timeout = timeout
  }

  mutating func heard(from peer: NodeID, at now: Instant) {
    for position in lastHeard.indices where lastHeard[position].member == peer {
      lastHeard[position].at = now
      return
    }
    lastHeard.append((peer, now))
  }

  mutating func connectionLost(to peer: NodeID) { lastHeard.removeAll { $0.member == peer } }

  /// This member counts as connected.
  func isConnected(_ id: NodeID, at now: Instant) -> Bool {
    id == own || lastHeard.contains { $0.member == id && $0.at.advanced(by: timeout) > now }
  }
}
