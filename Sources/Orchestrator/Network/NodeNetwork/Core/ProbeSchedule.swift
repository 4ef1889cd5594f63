import Primitives

/// All paths of a node: which are probed at each tick, and which answers count.
///
/// Up to 100 paths are each visited at every tick. More take turns, so a tick's cost doesn't grow with the cluster; a path
/// that misses an answer is visited at every tick until it is judged.
struct ProbeSchedule {
  enum Limits {
    /// The number of paths that get their turn in one tick. Up to as many suspect paths are visited in addition.
    static let visits: Int = 100
    /// No further path is visited in a tick that has this many probes.
    static let probes: Int = 400
    /// For how many ticks an answer is accepted.
    static let answerTicks: Int = 25
  }

  struct Probe: Sendable {
    /// Random, and known only to the two machines: an answer must repeat it.
    let token: UInt64
    let kind: PathHealth.Probe
    let peer: Peer
  }

  private(set) var paths: [CIDR: PathHealth] = [:]
  private(set) var now: Int = 0
  /// Set when a path's state, transport, MTU or address changes. The caller clears it.
  var hasChanged: Bool = false
  private var turns: [CIDR] = []
  private var nextTurn: Int = 0
  private var lastVisited: [CIDR] = []
  /// The unanswered probes of the last ticks, by token; the newest first.
  private var pending: [[UInt64: Probe]] = []

  var unreachableNodes: Set<String> { Set(paths.values.lazy.filter { $0.state == .down }.map(\.peer.node)) }

  /// - Parameter tunnelled: the pod CIDRs that the kernel routes by VXLAN. A restart must not interrupt them.
  mutating func setPeers(_ peers: [Peer], tunnelled: Set<CIDR>) {
    var next: [CIDR: PathHealth] = [:]
    for peer in peers {
      var path = paths[peer.podCIDR] ?? PathHealth(peer, transport: tunnelled.contains(peer.podCIDR) ? .vxlan : .routes)
      path.update(peer)
      next[peer.podCIDR] = path
    }
    (paths, turns) = (next, next.keys.sorted { $0.address < $1.address })
  }

  /// - Parameter answers: the tokens that have come back since the last tick.
  mutating func tick(answers: [UInt64], random: inout some RandomNumberGenerator) -> [Probe] {
    now += 1
    let now = now
    for token in answers {
      guard let age = pending.firstIndex(where: { $0[token] != nil }),
        let probe = pending[age].removeValue(forKey: token)
      else { continue }
      change(probe.peer.podCIDR) { $0.answered(probe.kind, at: now) }
    }
    var probes: [Probe] = []
    var suspects = lastVisited.filter { paths[$0]?.isSuspect == true }.prefix(Limits.visits)
    var turnsLeft = min(turns.count, Limits.visits)
    var visited: Set<CIDR> = []
    lastVisited = []
    while probes.count < Limits.probes, turnsLeft > 0 {
      if suspects.isEmpty { (nextTurn, turnsLeft) = ((nextTurn + 1) % turns.count, turnsLeft - 1) }
      let podCIDR = suspects.popFirst() ?? turns[nextTurn]
      guard visited.insert(podCIDR).inserted else { continue }
      lastVisited.append(podCIDR)
      change(podCIDR) { path in
        for kind in path.visit(at: now) { probes.append(Probe(token: random.next(), kind: kind, peer: path.peer)) }
      }
    }
    pending = [Dictionary(probes.map { ($0.token, $0) }) { first, _ in first }] + pending.prefix(Limits.answerTicks - 1)
    return probes
  }

  private mutating func change(_ podCIDR: CIDR, _ body: (inout PathHealth) -> Void) {
    guard var path = paths[podCIDR] else { return }
    let before = (path.state, path.transport, path.mtu, path.answersPrivately)
    body(&path)
    paths[podCIDR] = path
    if before != (path.state, path.transport, path.mtu, path.answersPrivately) { hasChanged = true }
  }
}
