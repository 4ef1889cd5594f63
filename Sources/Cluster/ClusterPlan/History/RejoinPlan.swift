import Primitives

/// Decides what `martlet rejoin` does to a machine.
public enum RejoinPlan: Sendable, Equatable {
  /// The machine is a member of the cluster that is in use.
  case stay
  /// A worker follows this server from now on.
  case follow(ServerAnswer)
  /// A control-plane machine moves its store aside, and joins through this server.
  case join(ServerAnswer)
  /// A control-plane machine keeps its store, and looks for another member on the host of this URL.
  case findPeer(String)

  /// - Parameters:
  ///   - hasLostMember: whether the machine shares a store, and its own member can't start again.
  ///   - given: `--server`.
  ///   - answers: that server's; without the flag, those of all servers that the machine knows of.
  public init(
    _ state: MachineState, _ record: HistoryRecord, hasLostMember: Bool, given: String?, answers: [ServerAnswer],
    advice: HistoryAdvice
  ) throws(StartFailure) {
    let (own, isWorker): (HistoryClaim, Bool) = (record.claim, state.workerOf != nil)
    let needsMember: Bool = hasLostMember && record.replacedBy?.id == nil || state.isJoining == true
    let isMember: Bool = record.replacedBy == nil && record.rejoins == nil && !needsMember
    func isOwn(_ answer: ServerAnswer) -> Bool { answer.claim.map(own.isSame) ?? !own.isRehearsal }
    let successors: [ServerAnswer] = answers.filter {
      $0.isInUse && (own.isRehearsal || $0.claim?.replaces(own) == true && $0.claim.map(own.hasOutlasted) != true)
    }
    let newest: ServerAnswer? =
      successors.max { $0.claim?.since ?? 0 < $1.claim?.since ?? 0 }
      ?? answers.first { needsMember && $0.isInUse && isOwn($0) && $0.machine != state.apiServerURL }
    guard let target = given == nil ? newest : answers.first else {
      if given == nil, isMember, !own.isRehearsal, answers.contains(where: { isOwn($0) && $0.hasQuorum }) {
        self = .stay
        return
      }
      // No API server runs while the members can't find each other.
      guard let given, isMember, state.store?.peers.isEmpty == false, !own.isRehearsal else {
        throw StartFailure(advice.nobodyAnswers(at: given ?? record.replacedBy?.server))
      }
      self = .findPeer(given)
      return
    }
    guard target.claim?.isRehearsal != true || isOwn(target) else {
      throw StartFailure("\(target.url) serves a rehearsal, which takes no machine of the real cluster")
    }
    if isWorker {
      self = .follow(target)
    } else if isOwn(target), !needsMember {
      guard isMember else { throw StartFailure(advice.isReplacedToo(target.url)) }
      self = state.store?.peers.isEmpty == false ? .findPeer(target.machine) : .stay
    } else {
      guard target.hasQuorum else {
        throw StartFailure("the cluster at \(target.url) has no quorum: start its other machines, and try again")
      }
      guard target.claim?.keys ?? own.keys == own.keys else { throw StartFailure(advice.keysDiffer(at: target.url)) }
      self = .join(target)
    }
  }
}
