import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// The operator's actions. Each begins with a sound cluster, and leaves in `production` the members that should go on.

extension OperatorDay {
  public enum Action: String, CaseIterable, Sendable {
    case restart
    /// A member moves to another address. Its old machine may start again.
    case readdress
    /// A copy of a member becomes a cluster elsewhere, which runs on.
    case testCopy
    /// One member is forced into a cluster of its own, while the others serve.
    case forceByMistake
    /// One member is forced while the others are off. They come back, and may be reinstated.
    case forceAfterLoss
    /// A majority is restored, and the other members come back.
    case restore
    case restoreOneByMistake
    case wipeOne
    /// A majority is wiped and founded again, and the other members come back.
    case foundAgain
    case salvage
    /// Copies of all members are put back, the newest last.
    case putBack
    /// The first member gets a copy back from when it was alone.
    case putBackLoneCopy
  }

  /// - Returns: false if the cluster isn't in the state for this action.
  func perform(_ action: Action) throws -> Bool {
    production.shuffle(using: &random)
    let (one, others): (SimulatedSite, [SimulatedSite]) = (production[0], Array(production.dropFirst()))
    switch action {
    case .restart: try restart(Array(production.prefix(1 + Int(random.below(UInt64(production.count))))))
    case .readdress: try readdress(one)
    case .testCopy: try startTestCopy(of: one)
    case .forceByMistake: try forceByMistake(one, beside: others)
    case .forceAfterLoss: try force(one, afterLossOf: others)
    case .restore, .foundAgain: try beginAgain(from: action == .restore ? try snapshot(of: one) : nil)
    case .restoreOneByMistake: try restoreByMistake(one, beside: others)
    case .wipeOne: try wipe(one, beside: others)
    case .salvage: return try salvage(one, beside: others)
    case .putBack: try putBack(newest: one, after: others)
    case .putBackLoneCopy: return try putBackLoneCopy()
    }
    return true
  }

  // MARK: Steps

  /// Founds a cluster of one or three. `mend` grows the first, as kubeadm does.
  func found() throws {
    production = Array(sites.prefix(random.oneIn(2) ? 1 : 3))
    try prepare(production, as: production, from: nil)
    try start(production)
    if production.count == 1, var data = production[0].data {
      try write(at: production)
      (data.disk, data.isCopy) = (data.disk.durableImage(), true)
      loneCopy = data
    }
    try mend()
  }

  /// Gives sites the data directories and the flags of a new line's founders.
  private func prepare(_ chosen: [SimulatedSite], as founders: [SimulatedSite], from snapshot: [UInt8]?) throws {
    let members: [ClusterMember] = founders.map(\.founder).sorted { $0.id < $1.id }
    let line: Int = Int(nextNumber())
    for site in chosen {
      site.flags = (members, false)
      let data: SimulatedSite.Data = emptyData(ofFounder: site, line: line)
      site.data = data
      guard let snapshot else { continue }
      try data.disk.perform([.createDirectory(path: "/backup")])
      data.disk.overwrite("/backup/file", with: snapshot)
      try SnapshotRestore.restore(
        "/backup/file", into: Self.directory, identity: data.identity, founders: members, bump: 1_000,
        fileSystem: data.disk, logSettings: Self.logSettings)
    }
  }

  /// As in etcd, the ids follow from the flags.
  private func emptyData(ofFounder site: SimulatedSite, line: Int) -> SimulatedSite.Data {
    let cluster: UInt64 = site.flags.members.reduce(0) { $0 | 1 << $1.id.rawValue }
    return SimulatedSite.Data(
      disk: SimulatedDisk(seed: random.next()), identity: ClusterIdentity(cluster: cluster, member: site.founder.id),
      line: line)
  }

  private func start(_ members: [SimulatedSite]) throws {
    for site in members.shuffled(using: &random) {
      try start(site)
      try passAWhile()
    }
  }

  private func restart(_ members: [SimulatedSite]) throws {
    members.forEach(stop)
    try passAWhile()
    try start(members)
  }

  private func change(_ command: ClusterCommand, at site: SimulatedSite) throws {
    try wait(for: "\(command)") {
      switch try ask(site, { $0.change(command, token: $1, sink: $2) }) {
      case .done?, .failed(.memberExists)?, .failed(.memberNotFound)?: true
      default: false
      }
    }
  }

  /// A site outside the cluster, whose earlier contents are thrown away, with the test cluster that it was in.
  private func spareSite(besides taken: [SimulatedSite] = []) -> SimulatedSite {
    let spare: [SimulatedSite] = sites.filter { site in !(production + taken).contains { $0 === site } }
    let site: SimulatedSite = spare[Int(random.below(UInt64(spare.count)))]
    for other in spare where other.data?.line == site.data?.line { stop(other) }
    return site
  }

  private func add(_ site: SimulatedSite, at member: SimulatedSite) throws {
    let new: ClusterMember = ClusterMember(id: NodeID(nextNumber()), name: "", peerURLs: [site.url], clientURLs: [])
    try change(.addMember(new), at: member)
    guard var data = member.data, let members = member.process?.status.members else { return }
    (data.disk, data.identity.member) = (SimulatedDisk(seed: random.next()), new.id)
    (site.data, site.flags) = (data, (members, true))
    try start(site)
    try wait(for: "\(site.url) to vote") {
      site.process?.status.isReady == true && site.process?.status.role != .learner
    }
  }

  /// Follows the advice: removes the members that were given up, and adds empty ones until there are three.
  func mend() throws {
    try write(at: production)
    let kept: [NodeID] = production.compactMap { $0.data?.identity.member }
    for member in production[0].process?.status.members ?? [] where !kept.contains(member.id) {
      try change(.removeMember(member.id), at: production[0])
    }
    for site in givenUp where !production.contains(where: { $0 === site }) { stop(site) }
    while production.count < 3 {
      let site: SimulatedSite = spareSite()
      try add(site, at: production[0])
      production.append(site)
    }
    // Founders agree on their history's id within a few ticks, or a few seconds if one of them is absent.
    try wait(for: "the history's id") { production.allSatisfy { $0.process?.saved.id != 0 } }
    try checkLedger()
  }

  private func snapshot(of site: SimulatedSite) throws -> [UInt8] {
    guard case .exported(let export)? = try ask(site, { $0.exportSnapshot(token: $1, sink: $2) }) else {
      throw Violation("\(site.url) gives no snapshot", now)
    }
    return try (0..<export.pieceCount).flatMap { try export.readPiece($0) }
  }

  private func force(_ site: SimulatedSite) throws {
    stop(site)
    site.data?.line = Int(nextNumber())
    try start(site, isForced: true)
  }

  /// Cuts a site off from all others, one time in two.
  private func maybeCutOff(_ site: SimulatedSite) { site.side = Int(random.below(2)) }

  // MARK: Actions

  private func readdress(_ member: SimulatedSite) throws {
    let site: SimulatedSite = spareSite()
    guard let data = member.data else { return }
    let isForgotten: Bool = random.oneIn(2)
    if isForgotten { stop(member) }
    try change(.updateMember(id: data.identity.member, peerURLs: [site.url]), at: production[1])
    stop(member)
    (site.data, site.flags) = (data, (member.flags.members, true))
    (production[0], givenUp, member.data) = (site, [member], isForgotten ? data : nil)
    member.data?.disk = data.disk.durableImage()
    try start(site)
    try write(at: production)
    try start(member)
    try requireStop(of: [member])
  }

  private func startTestCopy(of member: SimulatedSite) throws {
    let copy: SimulatedSite = spareSite()
    guard var data = member.data else { return }
    data.disk = data.disk.durableImage()
    (copy.data, copy.flags) = (data, member.flags)
    if random.oneIn(3) { production.forEach(stop) }
    maybeCutOff(copy)
    try force(copy)
    var cluster: [SimulatedSite] = [copy]
    if random.oneIn(2) {
      try change(.updateMember(id: data.identity.member, peerURLs: [copy.url]), at: copy)
      copy.side = 0
      cluster.append(spareSite(besides: cluster))
      try add(cluster[1], at: copy)
    }
    copy.side = 0
    try restart(cluster)
    try restart(Array(production.prefix(Int(random.below(4)))))
    try start(production)
  }

  private func forceByMistake(_ member: SimulatedSite, beside others: [SimulatedSite]) throws {
    (production, givenUp) = (others, [member])
    stop(member)
    maybeCutOff(member)
    if random.oneIn(2) { try write(at: others) }
    try force(member)
    try passAWhile()
    member.side = 0
    try write(at: others)
    try pass(.seconds(1))
    try restart(Array(others.prefix(Int(random.below(3)))))
  }

  private func force(_ survivor: SimulatedSite, afterLossOf others: [SimulatedSite]) throws {
    let (known, isReinstated): ([UInt64], Bool) = (ledger, random.oneIn(3))
    (production, givenUp) = ([survivor], others)
    // The operator may forget to stop a member that has no quorum.
    others.dropFirst(Int(random.below(2))).forEach(stop)
    stop(survivor)
    try pass(.seconds(3))
    try force(survivor)
    try write(at: production)
    for _ in 0..<2 {
      try start(others)
      try requireStop(of: others)
    }
    guard isReinstated else { return }
    stop(survivor)
    for site in others { try site.files?.reinstate() }
    (production, givenUp, ledger) = (others, [survivor], known)
    try start(random.oneIn(2) ? others : others + [survivor])
  }

  private func beginAgain(from snapshot: [UInt8]?) throws {
    let known: [UInt64] = snapshot == nil ? [] : ledger
    try write(at: production)
    let (founders, old): ([SimulatedSite], [SimulatedSite]) = (
      production, Array(production.prefix(Int(random.below(2))))
    )
    production.forEach(stop)
    (production, givenUp, ledger) = (Array(founders.dropFirst(old.count)), old, known)
    try prepare(production, as: founders, from: snapshot)
    try start(production)
    try write(at: production)
    try wait(for: "the history's id") { production.allSatisfy { $0.process?.saved.id != 0 } }
    try start(old)
    try requireStop(of: old)
  }

  private func restoreByMistake(_ member: SimulatedSite, beside others: [SimulatedSite]) throws {
    let file: [UInt8] = try snapshot(of: member)
    stop(member)
    try prepare([member], as: production, from: file)
    (production, givenUp) = (others, [member])
    try start(member)
    try restart(Array(others.prefix(Int(random.below(3)))))
    if try put(at: member) != nil { throw Violation("\(member.url) acknowledges a write without a quorum", now) }
  }

  /// The member starts empty with its old flags, while its peers can't reach it to refuse that.
  private func wipe(_ member: SimulatedSite, beside others: [SimulatedSite]) throws {
    let former: ClusterIdentity? = member.data?.identity
    (production, givenUp) = (others, [member])
    stop(member)
    // A member that joined asks the cluster first, and is refused.
    guard !member.flags.isJoining else { return }
    (member.data, member.side) = (emptyData(ofFounder: member, line: Int(nextNumber())), 1)
    for _ in 0...random.below(2) { try restart([member]) }
    try write(at: others)
    member.side = 0
    guard member.data?.identity == former else { return }
    try wait(for: "\(member.url) to stop") { member.process == nil }
  }

  private func salvage(_ member: SimulatedSite, beside others: [SimulatedSite]) throws -> Bool {
    stop(member)
    guard let damaged = member.data?.disk.durableImage() else { return false }
    // An early key is the likeliest to lie before the entries that added the peers.
    let key: [UInt8] = Self.bytes(of: ledger[random.oneIn(2) ? 0 : Int(random.below(UInt64(ledger.count)))])
    for path in damaged.paths where path.hasSuffix(".wal") && !path.contains("damaged") {
      if let place = damaged.contents(of: path)?.firstRange(of: key) { damaged.flipBit(path, at: place.lowerBound) }
    }
    let files: DamagedFiles = DamagedFiles(data: Self.directory, log: Self.directory + "/wal", fileSystem: damaged)
    guard let remains = try? files.remains(mayBeCopy: false), remains.verdict == .incomplete else {
      try start(member)
      return false
    }
    member.data?.disk = damaged
    try member.files?.beginSalvage()
    try files.salvage(remains, settings: Self.logSettings)
    damaged.killProcess()
    if random.oneIn(2) {
      others.forEach(stop)
    } else {
      try write(at: others)
    }
    try start(member)
    try passAWhile()
    if others[0].process == nil, try put(at: member) != nil {
      throw Violation("the salvaged \(member.url) acknowledges a write by itself", now)
    }
    try start(others)
    try write(at: others)
    try start(member)
    return true
  }

  private func putBackLoneCopy() throws -> Bool {
    let first: SimulatedSite = sites[0]
    guard let copy = loneCopy.take(), first.data?.line == copy.line, production.contains(where: { $0 === first }) else {
      return false
    }
    stop(first)
    (production, givenUp, first.data) = (production.filter { $0 !== first }, [first], copy)
    try write(at: production)
    try start(first)
    try wait(for: "\(first.url) to stand down") { first.hasStoodDown }
    return true
  }

  private func putBack(newest: SimulatedSite, after others: [SimulatedSite]) throws {
    let (known, images): ([UInt64], [SimulatedDisk?]) = (ledger, others.map { $0.data?.disk.durableImage() })
    // After few elections, the copies' next term is one that the newest member has entries of. Disks that were rolled
    // back pass for the originals, so only a later term can show that member that it is ahead.
    let isRollback: Bool = random.oneIn(2)
    for _ in 0...(isRollback ? 3 : random.below(2)) {
      try restart(production)
      for _ in 0...random.below(8) { try write(at: production) }
    }
    production.forEach(stop)
    for (site, image) in zip(others, images) {
      if let image { site.data?.disk = image }
      site.data?.isCopy = !isRollback
    }
    (ledger, givenUp) = (known, [newest])
    try start(others)
    try write(at: others)
    try start(newest)
    try wait(for: "\(newest.url) to give way") { newest.process == nil }
    try setAside(newest, contradictedBy: others[0])
    try start(newest)
  }
}
