import Primitives

/// The steps by which a machine leaves its cluster.
///
/// Its data is deleted only after a quorum has confirmed that its member is gone. The member is removed while it still
/// runs, because the other one of two members can't decide alone.
public struct LeavePlan: Sendable {
  public enum Step: Sendable, Equatable {
    /// Ask the other machines for a linearizable list, and pass it to ``received(_:)``. A member that lags may never
    /// have heard of this one.
    case listMembers
    case change(MemberChange)
    case stop
    /// Delete the store's data, the keys and the kubeconfigs.
    case deleteData
    /// The machine has left as soon as this state is saved.
    case finish(MachineState)
  }

  public private(set) var step: Step
  private let state: MachineState

  /// - Throws: where the cluster would end with this machine.
  public init(_ state: MachineState, knowsOtherAPIServers: Bool) throws(StartFailure) {
    let sharesExternalStore = state.storeURL == nil && state.store == nil && knowsOtherAPIServers
    guard state.hasPeers || state.isJoining == true || sharesExternalStore else { throw Self.lastMachine }
    self.state = state
    step = state.store?.memberID == nil ? .stop : .listMembers
  }

  /// The step is done, or its change was requested. The next list shows whether the change was made.
  public mutating func advance() {
    switch step {
    case .change: step = .listMembers
    case .stop: step = .deleteData
    case .deleteData: step = .finish(state.afterLeaving)
    case .listMembers, .finish: break
    }
  }

  /// The other machines have a restored store, in which this machine's id may be that of another member.
  public mutating func foundReplacement() { if step == .listMembers { step = .stop } }

  public mutating func received(_ list: MemberList) throws(StartFailure) {
    guard step == .listMembers, let id = state.store?.memberID else { return }
    guard list.members.contains(where: { $0.id != id && !$0.isLearner }) else { throw Self.lastMachine }
    step = list.members.contains { $0.id == id } ? .change(.remove(id)) : .stop
  }

  private static let lastMachine: StartFailure = StartFailure(
    "this is the cluster's only control-plane machine: 'martlet down' stops it, 'martlet down --purge' removes it")
}
