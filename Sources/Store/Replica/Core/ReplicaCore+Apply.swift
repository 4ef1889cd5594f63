import MVCC
import Primitives
import Raft

// From committed entries to results and events.

extension ReplicaCore {
  mutating func apply(_ entry: Entry) {
    proposals.willApply(term: entry.term)
    switch entry.kind {
    case .membership:
      // Raft acts on it when it is appended.
      if let command = ClusterCommand.carried(by: entry) { applyChange(command) }
    case .normal:
      if entry.payload.first == ClusterCommand.marker {
        if let command = ClusterCommand.carried(by: entry) {
          if cluster.isChangeOfRelease(command) { lastUpgrade = entry.index }
          applyChange(command)
          announcer.applied(command, term: entry.term)
          stopIfLevelIsUnknown()
        }
      } else if !entry.payload.isEmpty {
        let clients: PendingProposals.Entry? = takeClients(of: entry)
        conclude(
          store.apply(entry.payload, at: entry.index, term: entry.term, wantsResults: clients != nil), for: clients)
      }
    }
    didApply(entry)
  }

  @inline(__always)
  mutating func didApply(_ entry: Entry) {
    checkApplied(entry)
    hasApplied = true
    raft.applied(through: entry.index)
    noteState(at: entry.index)
    changes.applied(entry.index, term: entry.term, into: &effects)
    if role == .leader, !leadsWithAppliedTerm, entry.term == raft.term {
      leadsWithAppliedTerm = true
      // A change that it proposed in an earlier term has been applied by now, or is lost.
      lastChange = .zero
      lessor.promote(view: store.publish(), now: now)
    }
  }

  /// This member's clients that wait for an entry. They no longer time out.
  @inline(__always)
  mutating func takeClients(of entry: Entry) -> PendingProposals.Entry? {
    guard let header = CommandBatch.header(of: entry.payload), header.proposer == identity.member else { return nil }
    if repair.isInDoubt, sequence.hasIssued(header.firstSequence) {
      raft.barrierCommitted(at: entry.index, term: entry.term)
    }
    return proposals.take(header.firstSequence)
  }

  /// Acts on what an entry's commands did.
  @inline(__always)
  mutating func conclude(_ applied: AppliedEntry, for waiting: PendingProposals.Entry?) {
    if let waiting { answer(waiting, with: applied.results) }
    for effect in applied.leaseEffects { lessor.applied(effect, now: now, counters: &counters) }
    // A move has begun or ended.
    if leadsWithAppliedTerm, lessor.waitsForMove != store.isMoving { lessor.promote(view: store.publish(), now: now) }
    if !applied.authEffects.isEmpty { effects.auth += applied.authEffects }
    if !applied.events.isEmpty { watches.applied(applied.events) }
  }

  private mutating func answer(_ waiting: PendingProposals.Entry, with results: [CommandResult]) {
    invariant(results.count == waiting.count, "an entry gave fewer results than it has commands")
    counters.proposalsApplied += UInt64(waiting.count)
    shedding.answered(bytes: waiting.bytes, commands: waiting.count)
    let term = raft.term
    var position = 0
    for batch in waiting.batches {
      let delivery = effects.deliveryPosition(of: batch.sink, expecting: batch.tokens.count)
      for token in batch.tokens {
        effects.deliveries[delivery].replies.append(
          Reply(token: token, outcome: .applied(results[position], term: term)))
        position += 1
      }
    }
  }
}
