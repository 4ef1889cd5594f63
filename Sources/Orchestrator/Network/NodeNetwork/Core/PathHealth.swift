import Primitives

/// Decides from probes whether one path works, which transport it takes, and how large its packets may be.
///
/// A probe is a ping between two nodes' bridge addresses. It takes the way of the pods' packets, and the other kernel
/// answers it, so neither a busy machine nor a restart of its agent looks like a loss. Silence is counted in probes, not in
/// time, so a stall of this process doesn't either.
///
/// ```
/// tick     1  2  3 … 10   11 … 40 … 50
/// answer   ✓  ✓  –    –    –    ✓    ✓
/// state    up             down       up     after the next loss: 40 ticks instead of 10
/// ```
///
/// A second pair of addresses, the first of each pod CIDR, is always routed directly. A path uses routes while pings between
/// those are answered, and VXLAN otherwise. An answer needs both directions, so both nodes choose alike without a protocol.
struct PathHealth: Sendable {
  enum Limits {
    static let tick: Duration = .milliseconds(200)
    /// Unanswered probes in a row that mean a loss. With 5% loss each way that happens by chance to one probe in 10⁸.
    static let misses: Int = 8
    /// The limit on misses for a path that has never worked. It allows time for the other node to learn of this node,
    /// and for both transports to be tried.
    static let firstMisses: Int = 30
    /// The ticks for which a lost path must answer again, by the number of its recent losses.
    static let holds: [Int] = [0, 10, 40, 150, 300]
    /// Losses are forgotten after five minutes without one.
    static let memoryTicks: Int = 1_500
    /// A path that uses VXLAN probes the direct route again once in this many visits.
    static let directRetry: Int = 25
    /// A kept path probes the other node's own address once in this many visits.
    static let privateRetry: Int = 5
    /// An MTU search begins once in this many visits, and lasts `searchVisits` visits.
    static let searchInterval: Int = 150
    static let searchVisits: Int = 12
    /// MTUs of common links: PPPoE, tunnels, clouds, VPNs.
    static let mtus: [Int] = [
      1_500, 1_492, 1_480, 1_460, 1_450, 1_420, 1_400, 1_380, 1_350, 1_300, 1_280, 1_200, 1_000,
    ]
  }

  enum Probe: Hashable, Sendable {
    /// A ping between the two nodes' bridge addresses, over the current transport.
    case pods
    /// The same, with a packet of this size that may not be fragmented.
    case size(Int)
    case direct
    /// To the node's own address. Its answer only serves the diagnosis.
    case machine
    /// Like `pods`, but through VXLAN to ``Peer/untriedAddress``.
    case privateTunnel
  }

  private(set) var peer: Peer
  private(set) var transport: PathReport.Transport
  private(set) var state: PathReport.State = .unknown
  /// Nil until the path has worked. It keeps its value through a loss, so that a lost machine changes no pod's MTU.
  private(set) var mtu: Int?
  /// The number of consecutive unanswered probes, for each kind of probe.
  private(set) var misses: Int = 0
  /// Whether a `privateTunnel` probe has been answered.
  private(set) var answersPrivately: Bool = false
  private var directMisses: Int = 0
  private var machineMisses: Int = Limits.misses
  private var visits: Int = 0
  private var losses: Int = 0
  private(set) var lostAt: Int = 0
  private var answeringSince: Int?
  /// The number of visits since the last MTU search began, and the largest packet size that got through in that search.
  private var searchAge: Int = 0
  private var largest: Int?

  /// - Parameter transport: what the kernel's route uses now.
  init(_ peer: Peer, transport: PathReport.Transport) {
    (self.peer, self.transport) = (peer, peer.fixedTransport ?? transport)
    if !peer.isProbed { mtu = expectedMTU }
  }

  var expectedMTU: Int { max(peer.linkMTU - peer.overhead(transport), Peer.leastMTU(for: [peer.podCIDR])) }
  var machineAnswers: Bool { machineMisses < Limits.misses }
  /// Whether the pods' traffic may depend on the external address that an earlier release has chosen.
  var needsKeptPath: Bool {
    peer.untriedAddress != nil && !(transport == .routes && (state == .up || peer.fixedTransport == .routes))
  }
  /// Whether the next probe shouldn't wait for its turn.
  var isSuspect: Bool { state != .down && (1...Limits.firstMisses).contains(misses) }

  mutating func update(_ next: Peer) {
    guard next != peer else { return }
    guard next.node == peer.node, next.isProbed else {
      self = PathHealth(next, transport: transport)
      return
    }
    peer = next
    use(next.fixedTransport ?? transport)
  }

  /// Judges the earlier probes, and returns the next ones.
  mutating func visit(at now: Int) -> [Probe] {
    guard peer.isProbed else { return [] }
    if state == .up, misses >= Limits.misses {
      losses = now - lostAt < Limits.memoryTicks ? min(losses + 1, Limits.holds.count - 1) : 1
      (state, lostAt) = (.down, now)
    } else if state == .unknown, misses >= Limits.firstMisses, peer.promisesAnswers {
      (state, lostAt) = (.down, now)
    }
    if misses >= Limits.misses / 2 { (answeringSince, searchAge, largest) = (nil, 0, nil) }
    var probes: [Probe] = [.pods]
    if peer.fixedTransport == nil {
      if transport == .routes, directMisses >= Limits.misses { use(.vxlan) }
      if misses > 0 || transport == .vxlan && visits % Limits.directRetry == 0 {
        probes.append(.direct)
        directMisses += 1
      }
    }
    if misses >= Limits.misses {
      probes.append(.machine)
      machineMisses += 1
    } else {
      machineMisses = Limits.misses
    }
    if needsKeptPath, transport == .vxlan, visits % Limits.privateRetry == 0 { probes.append(.privateTunnel) }
    if answeringSince != nil { probes += searchMTU() }
    misses += 1
    visits += 1
    return probes
  }

  mutating func answered(_ probe: Probe, at now: Int) {
    switch probe {
    case .pods:
      (misses, directMisses, mtu) = (0, 0, min(mtu ?? .max, expectedMTU))
      let since = answeringSince ?? now
      answeringSince = since
      if now - since >= Limits.holds[losses] { state = .up }
    case .size(let bytes):
      largest = min(max(largest ?? 0, bytes), expectedMTU)
      if largest == expectedMTU { mtu = largest }
    case .direct:
      directMisses = 0
      if transport == .vxlan, peer.fixedTransport == nil { use(.routes) }
    case .machine: machineMisses = 0
    case .privateTunnel: answersPrivately = true
    }
  }

  private mutating func use(_ next: PathReport.Transport) { (transport, searchAge, largest) = (next, 0, nil) }

  /// Probes with the expected MTU first, and soon adds all smaller common MTUs. Switches drop oversized frames without
  /// an ICMP error.
  private mutating func searchMTU() -> [Probe] {
    defer { searchAge = (searchAge + 1) % Limits.searchInterval }
    if searchAge == 0 { largest = nil }
    if searchAge == Limits.searchVisits { mtu = largest ?? mtu }
    guard searchAge < Limits.searchVisits else { return [] }
    let smaller = searchAge < 2 ? [] : Limits.mtus.map { $0 - peer.overhead(transport) }.filter { $0 < expectedMTU }
    return ([expectedMTU] + smaller).filter { $0 > largest ?? 0 }.map(Probe.size)
  }
}
