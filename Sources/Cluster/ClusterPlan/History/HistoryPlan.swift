/// Decides what a control-plane machine does about the other histories of its cluster.
///
/// A restore begins a new history while machines of the old one may still exist. They have the same keys, the same
/// virtual IP and the same workers. So each machine asks the API servers that it knows of for their ``HistoryClaim``,
/// before it starts a part and then regularly, and passes the answers to ``observed(_:peers:now:)``.
///
/// ```
/// this machine            sees                                    and
/// is freshly restored     a history with a quorum                 becomes a rehearsal, unless --replace was given
/// is a rehearsal          anything                                goes on
/// is of an older history  a replacement with --replace            stands down
///                         one that began while it had no quorum   stands down
///                         one that began while it served          goes on for good, and reports the split
/// is of a newer history   an older one with a quorum              leaves it the virtual IP, and reports the split
/// ```
///
/// For example, a, b and c are stopped, and a is restored. While a is off, b and c boot and serve. Once a is back they
/// find that neither of them served at the moment of a's first start, and stand down. Had a partition hidden them from
/// a instead, their periods of service would cover that moment, and only the operator could choose a side.
///
/// Nothing follows from silence: a history that no machine can reach is never noticed.
public struct HistoryPlan: Sendable {
  private enum Limits {
    /// A quorum that is lost for fewer seconds, as in an election, counts as kept.
    static let quorumGap: Int64 = 20
    /// After this many seconds, older rivals that still serve won't stand down: they can't hear this machine.
    static let handover: Int64 = 30
    /// For how many seconds a rival that will never stand down keeps the virtual IP while it is silent, as in a reboot.
    static let splitHold: Int64 = 600
    /// The end of that time is stored no more often than this.
    static let holdStep: Int64 = 60
    static let periods: Int = 8
  }

  public var record: HistoryRecord
  /// Nil until the store has had a quorum in this run.
  private var lastQuorum: Int64?
  private var hasQuorum: Bool = false
  /// Since when rivals that serve could have seen this machine serve.
  private var rivalsSince: Int64?

  /// - Parameters:
  ///   - storeCluster: the cluster ID in the machine's store data; nil if there is none yet.
  ///   - lastWrite: when that data was last written.
  public init(_ record: HistoryRecord, storeCluster: String?, lastWrite: Int64?) {
    self.record = record
    if let storeCluster {
      // The store's files were exchanged by hand or by an earlier release, so the record is about other data.
      if record.claim.storeCluster ?? storeCluster != storeCluster { self.record = HistoryRecord() }
      self.record.claim.storeCluster = storeCluster
    }
    endPeriod(at: lastWrite ?? 0)
  }

  /// Takes the outcome of a linearizable read from the machine's own member.
  public mutating func checked(hasQuorum: Bool, now: Int64) {
    self.hasQuorum = hasQuorum
    guard hasQuorum else {
      if let lastQuorum, now - lastQuorum > Limits.quorumGap { endPeriod(at: lastQuorum) }
      return
    }
    // A restored store serves no client before its API server starts.
    if record.isFresh { return }
    lastQuorum = now
    var periods: [HistoryClaim.Period] = record.claim.served
    if periods.isEmpty || periods.last?.until != nil { periods.append(HistoryClaim.Period(from: now, until: nil)) }
    // The shortest outage is forgotten first: a restore is least likely to fall into it.
    func gap(before index: Int) -> Int64 { periods[index].from - (periods[index - 1].until ?? 0) }
    if periods.count > Limits.periods,
      let index = periods.indices.dropFirst().min(by: { gap(before: $0) < gap(before: $1) })
    {
      let later: HistoryClaim.Period = periods.remove(at: index)
      periods[index - 1].until = later.until
    }
    record.claim.served = periods
  }

  /// Takes note that the machine's parts have stopped.
  public mutating func stopped() { endPeriod(at: lastQuorum ?? 0) }

  private mutating func endPeriod(at time: Int64) {
    guard let last = record.claim.served.last, last.until == nil else { return }
    record.claim.served[record.claim.served.count - 1].until = max(time, last.from)
  }

  /// Takes the answers of all servers that this machine knows of.
  ///
  /// - Parameter peers: the URLs of those whose machines have a member of this machine's store.
  /// - Returns: the URLs of the servers of other histories, which this machine's parts must not use.
  @discardableResult
  public mutating func observed(_ answers: [ServerAnswer], peers: [String], now: Int64) -> [String] {
    func isOwn(_ answer: ServerAnswer) -> Bool {
      answer.claim.map(record.claim.isSame)
        ?? (peers.contains(answer.url) || !record.isFresh && !record.formerServers.contains(answer.url))
    }
    let (own, others): ([ServerAnswer], [ServerAnswer]) = (answers.filter(isOwn), answers.filter { !isOwn($0) })
    for claim in own.compactMap(\.claim) { learn(from: claim) }
    if record.isFresh {
      if record.claim.kind == .replacement, others.contains(where: \.isInUse) { record.claim.kind = .rehearsal }
      record.claim.since = max(record.claim.since, now)
    }
    if !record.claim.isRehearsal {
      for answer in others { judge(answer, witnesses: own, now: now) }
      // A machine without a quorum that waits to stand down is no side of a split.
      let serves: Bool = hasQuorum || own.contains(where: \.hasQuorum)
      let rivals: [ServerAnswer] = others.filter { $0.isInUse && (serves || !($0.claim.map(mayReplace) ?? false)) }
      noteSplit(with: rivals, own: own, now: now)
    }
    return others.map(\.url)
  }

  private mutating func learn(from claim: HistoryClaim) {
    record.claim.outlasted.merge(claim.outlasted)
    // A machine that has joined a restored cluster under 0.3 has no record of that.
    guard record.claim.kind == .original, claim.kind != .original else { return }
    (record.claim.kind, record.claim.id) = (claim.kind, claim.id)
    (record.claim.ancestors, record.claim.since) = (claim.ancestors, claim.since)
  }

  private func mayReplace(_ other: HistoryClaim) -> Bool {
    other.replaces(record.claim) && !record.claim.hasOutlasted(other)
  }

  private mutating func judge(_ answer: ServerAnswer, witnesses: [ServerAnswer], now: Int64) {
    guard let other = answer.claim, let id = other.id, mayReplace(other) else { return }
    if other.since <= record.reinstated ?? 0 { return record.claim.outlasted.merge([id]) }
    if other.kind != .forced {
      let all: [ServerAnswer] = witnesses + [ServerAnswer(url: "", claim: record.claim, hasQuorum: hasQuorum)]
      let serves: Bool = all.contains(where: \.hasQuorum)
      let began: Int64 = other.since - answer.clockLead
      if serves, all.contains(where: { $0.claim?.wasServing(at: began + $0.clockLead) == true }) {
        return record.claim.outlasted.merge([id])
      }
      // A machine of 0.3 can't say since when it serves, and an election may bring the quorum back.
      if all.contains(where: { $0.claim == nil && $0.hasQuorum }) { return }
      if !serves, let lastQuorum, now - lastQuorum <= Limits.quorumGap { return }
    }
    if other.since >= record.replacedBy?.since ?? 0 {
      record.replacedBy = HistoryRecord.Replacement(id: id, server: answer.machine, since: other.since)
    }
  }

  private mutating func noteSplit(with rivals: [ServerAnswer], own: [ServerAnswer], now: Int64) {
    guard !rivals.isEmpty else {
      let hasComeOver: Bool = own.contains { record.claim.rivals.contains($0.machine) }
      if !hasComeOver, now < record.splitHeldUntil ?? 0 { return }
      (record.claim.rivals, record.claim.isSplit, rivalsSince) = ([], false, nil)
      (record.yieldsVirtualIP, record.splitHeldUntil) = (false, nil)
      return
    }
    let older: [HistoryClaim] = rivals.map { $0.claim ?? HistoryClaim() }.filter(record.claim.replaces)
    (record.claim.rivals, record.yieldsVirtualIP) = (Set(rivals.map(\.machine)).sorted(), !older.isEmpty)
    if hasQuorum { rivalsSince = rivalsSince ?? now }
    let willStandDown: Bool = rivals.allSatisfy {
      $0.claim.map { record.claim.replaces($0) && !$0.hasOutlasted(record.claim) } ?? false
    }
    if !willStandDown || now - (rivalsSince ?? now) >= Limits.handover { record.claim.isSplit = true }
    if older.contains(where: { $0.hasOutlasted(record.claim) }), now + Limits.splitHold > record.splitHeldUntil ?? 0 {
      record.splitHeldUntil = now + Limits.splitHold + Limits.holdStep
    }
  }
}
