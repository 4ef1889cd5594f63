import Primitives

/// Decides about the store members of one machine: which run, how they start, and when their data is deleted.
public struct StorePlan: Sendable {
  /// What a member does if its data directory is empty.
  public enum Origin: Sendable, Equatable {
    /// Founds a store with the machine's other members.
    case found
    /// Joins the members of this `--initial-cluster`.
    case join(String)
    /// Fails. The store lives on other machines too, so a new one would split the cluster.
    case refuse
  }

  public enum Removal: Sendable, Equatable {
    /// Save this state, then delete the member's data. The machine goes on with its other members.
    case retire(MachineState)
    /// Stop the machine, and keep its data until the operator runs `martlet leave`.
    case stopMachine
  }

  /// The name of the first machine's member, whatever that machine is called.
  static let founder: String = "m1"

  private let state: MachineState
  /// The machine's share of the store, even where the state has no entry for it yet.
  private let store: MachineState.Store

  /// - Parameters:
  ///   - state: the machine's.
  ///   - founders: the names of the members with which a first machine begins.
  public init(_ state: MachineState, founders: [String]) {
    self.state = state
    store = state.store ?? MachineState.Store(members: founders)
  }

  /// The names of the members that run here. Other machines reach the first.
  public var members: [String] { state.workerOf == nil ? store.members : [] }

  public var origin: Origin { store.initialCluster.map(Origin.join) ?? (store.peerURL == nil ? .found : .refuse) }

  /// The member update that announces a new peer URL to the other machines; nil if they already know the URL.
  public func announcing(peerURL: String) -> MemberChange? {
    guard let id = store.memberID, let known = store.peerURL, known != peerURL else { return nil }
    return .move(id, peerURL: peerURL)
  }

  /// The state to save after the machine's own member has reported this list.
  public func noting(_ list: MemberList) -> MachineState {
    guard let own = list.own, !own.isOnLoopback else { return state }
    var (state, store) = (state, store)
    (store.memberID, store.peerURL) = (own.id, own.peerURL)
    store.peers = list.others.compactMap(\.clientURL).sorted()
    state.store = store
    return state
  }

  /// Whether the other members, here and on other machines, are a majority of the store.
  public func hasMajority(without failed: Set<String>) -> Bool {
    members.count(where: failed.contains) * 2 < members.count + store.peers.count
  }

  /// What follows when a member has exited with `ExitStatus.removed`.
  public func removal(of member: String) -> Removal {
    guard member != store.members.first || store.members.count > 1 && store.peerURL == nil else { return .stopMachine }
    var (state, store) = (state, store)
    store.members.removeAll { $0 == member }
    state.store = store
    return .retire(state)
  }

  /// A member has its node's name, unless that is the name of the first machine's member. No node's has an underscore.
  static func memberName(ofJoining node: String) -> String { node == founder ? founder + "_2" : node }

  /// The member that `martlet remove` takes out; nil for a machine without one.
  ///
  /// The first machine's member predates its node, so it is found by address. A node of its name may be another machine.
  ///
  /// - Parameters:
  ///   - name: that of a node or a member, or a member's address.
  ///   - addresses: those of the Node; nil if there is none of this name.
  /// - Throws: where the name is this machine's own.
  public func member(
    ofMachine name: String, addresses: [String]?, in list: MemberList
  ) throws(StartFailure) -> MemberList.Member? {
    let named: MemberList.Member? =
      list.members.first { $0.name == Self.memberName(ofJoining: name) && !$0.isOnLoopback }
      ?? list.members.first { $0.name == name && !$0.isOnLoopback && addresses?.contains($0.host) != false }
    guard name != state.firstNode?.name, named == nil || named != list.own else {
      throw StartFailure("\(name) is this machine: run 'martlet leave' here, or this command on another machine")
    }
    let member = named ?? list.members.first { (addresses ?? [name]).contains($0.host) }
    return member == list.own ? nil : member
  }
}
