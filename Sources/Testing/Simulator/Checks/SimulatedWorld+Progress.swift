import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage
import Verification

// The first of a run's closing phases. Healing every fault would hide any wait that lasts as long as its fault. So only
// a chosen majority is healed, the other members keep their faults and get more, and the majority must keep serving.

/// The progress that a round of this phase is still waiting for.
struct AwaitedProgress {
  enum Service: CaseIterable { case write, read, keepAlive }

  let start: Instant
  /// The commit index at the start of the round: members and watchers must get this far.
  let commit: LogIndex
  let revision: Revision
  var services: [(member: Int, service: Service)]
  var watchers: Set<Int>
}

extension SimulatedWorld {
  /// Rounds of progress, and the time before each: faults take some seconds to have their effect.
  private static let rounds: (count: Int, pause: Duration) = (2, .seconds(3))

  mutating func serveUnderLastingFaults() throws {
    isHealed = true
    let isStar: Bool = options.endsInLeaderlessStar || random.oneIn(options.memberCount >= 5 ? 2 : 16)
    // A majority can only be chosen once the membership has settled.
    if isStar || report.membershipChanges > 0 || !administrator.isIdle {
      try heal()
      try untilMembershipSettles()
      try waitForAllMembers(toApply: newestCommit)
      // A leader that was slow to apply has only now seen a new member, and will give it a vote.
      try untilMembershipSettles()
    }
    let membership: Membership? = leader.flatMap { members[$0].running?.core.membership }
    let voters: [Int] = present.filter { membership?.isVoter(members[$0].id) ?? true }
    // Raft can elect a hub only if its log is as long as its voters'.
    let ends: [LogIndex] = voters.map { members[$0].running?.core.lastEntry.index ?? .zero }
    let hubs: [Int] = zip(voters, ends).filter { $1 == ends.max() }.map(\.0)
    // A leader that is killed may lose entries that its followers have, so it can't be the hub of a leaderless star.
    let leaderlessHub: Int? = options.endsInLeaderlessStar ? hubs.first { $0 != leader } : nil
    let hub: Int = leaderlessHub ?? hubs[Int(random.below(UInt64(hubs.count)))]
    let all: [Int] = present
    let damaged: [Int] = all.filter { members[$0].isDamaged }
    try begin(
      isStar
        ? LastingFaults(hub: hub, of: voters, &random)
        : LastingFaults(majorityOf: voters, without: damaged, among: all, &random),
      isStar: isStar)
    // A leader that lives on would make the hub's log the longest, and the election would have no tie.
    if leaderlessHub != nil, let leader { kill(leader) }
    for _ in 0..<Self.rounds.count { try awaitProgress() }
    (lasting, awaited) = (nil, nil)
  }

  private mutating func begin(_ drawn: LastingFaults, isStar: Bool) throws {
    var faults: LastingFaults = drawn
    // A star's hub that loses unsynced entries in a crash has a shorter log than its voters, and can't be elected.
    let mayCrash: Bool = faults.majority.count < present.count && !isStar
    let tearsWrites: Bool = mayCrash && options.hasFaults && random.oneIn(4)
    if tearsWrites, random.oneIn(2) { faults.powerOffOthers(among: present) }
    faults.fitSlowDisk(toWindowOf: swarm.bounds.raft)
    faults.cuts += blocked.sorted { $0.key < $1.key }.flatMap(\.value)
      .filter { !drawn.majority.contains($0.from) || !drawn.majority.contains($0.to) }
    trace("these faults stay: \(faults)")
    (lasting, thinLink, blocked) = (faults, faults.thinLink, [nextPartition: faults.cuts])
    nextPartition += 1
    restartMembersWithRottenValues()
    for member in faults.majority { try heal(member) }
    // A member must get ready under these faults too.
    if mayCrash, random.oneIn(4) { kill(faults.majority[0]) }
    if tearsWrites { tearWrites(among: faults.majority) }
  }

  private mutating func awaitProgress() throws {
    guard let lasting else { return }
    let start: Instant = now.advanced(by: Self.rounds.pause)
    while now < start { try advance(under: lasting) }
    awaited = AwaitedProgress(
      start: now, commit: newestCommit, revision: newestKnown,
      services: lasting.majority.flatMap { member in AwaitedProgress.Service.allCases.map { (member, $0) } },
      watchers: Set(watchers.indices))
    isHurried = true
    let deadline: Instant = now.advanced(by: options.settleTime * 2)
    while let missing = missingProgress {
      guard now < deadline else {
        let ends: [UInt64] = lasting.majority.map { members[$0].running?.core.lastEntry.index.rawValue ?? 0 }
        throw Violation("no progress: \(missing), with logs that end at \(ends), \(lasting)", now)
      }
      try advance(under: lasting)
    }
    isHurried = false
  }

  private mutating func advance(under faults: LastingFaults) throws {
    for member in members.indices {
      guard let machine = faults.machines[member] else { continue }
      if machine.isDown || machine.crashOneIn.map({ random.oneIn($0) }) == true {
        crash(member, downFor: 20_000_000...1_000_000_000)
      }
    }
    try advance(until: now.advanced(by: .milliseconds(200)))
  }

  /// The members that clients send requests to. A leader that reaches a majority keeps its term, so the members that it
  /// can't reach serve no clients.
  var serving: [Int] {
    guard let lasting else { return present }
    guard let leader, !lasting.cuts.isEmpty else { return lasting.majority }
    let reached: [Int] = present.filter { !isBlocked($0, leader) && !isBlocked(leader, $0) }
    let serving: [Int] = lasting.majority.filter(reached.contains)
    let isQuorum: Bool =
      members[leader].running?.core.takeMembership().isQuorum(Set(reached.map { members[$0].id })) == true
    return isQuorum && !serving.isEmpty ? serving : lasting.majority
  }

  private var missingProgress: String? {
    guard let awaited else { return nil }
    let serving: [Int] = serving
    if let behind = serving.first(where: { !hasApplied($0, awaited.commit) }) {
      return "\(name(behind)) doesn't catch up"
    }
    if let (member, service) = awaited.services.first(where: { serving.contains($0.member) }) {
      return "\(name(member)) serves no \(service)"
    }
    return awaited.watchers.min().map { "watcher \($0) stays behind" }
  }

  func hasApplied(_ member: Int, _ index: LogIndex) -> Bool {
    guard let status = members[member].running?.status else { return false }
    return status.isReady && !status.hasDoubtfulTail && status.appliedIndex >= index
  }

  /// An operation that a member has yet to serve. Chance alone would take long to try each at each member.
  mutating func drawAwaited(_ client: Int, _ number: UInt64, at member: Int) -> SimulatedClient.Operation? {
    guard let missing = awaited?.services.filter({ $0.member == member }), !missing.isEmpty else { return nil }
    if isShortOfSpace, random.oneIn(2) { return .compact(newestKnown.rawValue) }
    switch missing[Int(random.below(UInt64(missing.count)))].service {
    case .write: return .request(drawPut(client, number))
    case .read: return .request(.range(drawRange()))
    case .keepAlive: return clients[client].lease.map { .renew($0.id) } ?? .grant(LeaseID(Int64(number)), seconds: 7)
    }
  }

  mutating func served(_ service: AwaitedProgress.Service, _ operation: SimulatedClient.Running) {
    guard let start = awaited?.start, operation.start >= start else { return }
    awaited?.services.removeAll { $0 == (operation.member, service) }
  }
}
