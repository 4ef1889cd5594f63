import Primitives

/// The steps by which a machine joins the control plane.
///
/// The first machine of a cluster runs three members on its loopback. With them it would hold a majority, and its loss
/// would stop the cluster. So the second machine makes room before it adds itself:
///
/// ```
/// save isJoining ─▶ write keys ─▶ remove m2 ─▶ remove m3 ─▶ move m1 off the loopback ─▶ add a learner ─▶ finish
/// ```
///
/// Either machine may lose power at any step, and any answer may get lost. So each change is derived from a fresh
/// member list, and running the command again completes the join. `isJoining` is saved before the keys: a machine with
/// the cluster's keys and no member must not found a second store. The learner asks for its promotion by itself.
public struct JoinPlan: Sendable {
  public enum Step: Sendable, Equatable {
    case save(MachineState)
    case writeKeys
    /// Pass the list to ``received(_:)``.
    case listMembers
    case change(MemberChange)
    /// The machine has joined as soon as this state is saved.
    case finish(MachineState)
  }

  public private(set) var step: Step
  /// The machine's state after the join. Its store member is filled in once the member has been added.
  private var joined: MachineState
  /// The name of the machine's store member.
  private let name: String
  private let peerURL: String?
  private let host: String
  /// Whether the machine has moved its store aside. A member at its URL is then its own former one, and is removed.
  public var isRejoining: Bool = false

  /// - Parameters:
  ///   - state: the machine's state so far.
  ///   - name: the name of the machine's node.
  ///   - peerURL: the peer URL of the new member; nil if the cluster uses an external store.
  ///   - host: the address of the existing machine through which this one joins.
  public init(_ state: MachineState, name: String, peerURL: String?, host: String) {
    self.name = StorePlan.memberName(ofJoining: name)
    (self.peerURL, self.host) = (peerURL, IPAddress(host)?.urlHost ?? host)
    joined = state
    joined.isJoining = true
    step = .save(joined)
    joined.isJoining = nil
  }

  /// The step's files are on disk, or its change was requested. The next list shows whether the change was made.
  public mutating func advance() {
    switch step {
    case .save: step = .writeKeys
    case .writeKeys: step = peerURL == nil ? .finish(joined) : .listMembers
    case .change: step = .listMembers
    case .listMembers, .finish: break
    }
  }

  /// - Throws: where another member has this machine's name or URL. Trying again doesn't help.
  public mutating func received(_ list: MemberList) throws(StartFailure) {
    guard step == .listMembers, let peerURL else { return }
    if isRejoining, let former = list.others.first(where: { $0.peerURL == peerURL && !$0.name.isEmpty }) {
      step = .change(.remove(former.id))
      return
    }
    // The members on the loopback go before this one comes, so their names are free.
    let staying: [MemberList.Member] = list.members.filter { !$0.isOnLoopback }
    if let taken = staying.first(where: { $0.name == name || $0.peerURL == peerURL && !$0.name.isEmpty }) {
      let conflict: String = taken.peerURL == peerURL ? "address" : "--node-name"
      throw StartFailure(
        "the store has a member \(taken.name) at \(taken.peerURL) already: choose another \(conflict), or, "
          + taken.removalAdvice)
    }
    if let spare = list.others.first(where: \.isOnLoopback) {
      step = .change(.remove(spare.id))
    } else if let own = list.own, own.isOnLoopback, let port = own.peerPort {
      step = .change(.move(own.id, peerURL: "https://\(host):\(port)"))
    } else if let added = list.members.first(where: { $0.peerURL == peerURL }) {
      let list = MemberList(list.members, answeredBy: added.id)
      joined = StorePlan(joined, founders: [name]).noting(list)
      let others = list.others.map { "\($0.name.isEmpty ? "\($0.id)" : $0.name)=\($0.peerURL)" }
      joined.store?.initialCluster = others.joined(separator: ",")
      joined.store?.members = [name]
      step = .finish(joined)
    } else {
      step = .change(.addLearner(peerURL: peerURL))
    }
  }
}
