import ClusterPlan
import KubeClient
import Machines
import Primitives

/// Keeps a copy of a control-plane machine from starting its store member while the original lives. Two members with one
/// id would give both sides of a partition a majority.
struct MemberIdentity: Part {
  let shape: ClusterShape
  let processes: ProcessTable

  func start() async throws {
    guard let store = shape.state.store, let id = store.memberID, let last = store.peerURL, let url = shape.peerURL,
      !store.peers.isEmpty
    else { return }
    try StoreCredentials(directory: shape.directory).ensure(address: shape.address)
    // A copy may have taken this machine's place while it was off, so the peers are asked at every start.
    let peers: [String] = store.peers + (store.movedPeers ?? [])
    var lists: [MemberList] = await self.lists(at: peers)
    // With `martlet rejoin`, the operator has said that the machines have moved.
    if lists.isEmpty, last != url, store.movedPeers == nil {
      func cause() async -> String? {
        await shape.obstacles()?.contains(shape.advice.serversHaveMoved) == true ? nil : shape.advice.serversHaveMoved
      }
      try await processes.wait("another server's answer", "for the move to \(url)", cause: cause) {
        lists = await self.lists(at: peers)
        return !lists.isEmpty
      }
    }
    let known: [MemberList.Member] =
      lists.flatMap(\.members) + [MemberList.Member(id: id, name: "", peerURL: last, isLearner: false)]
    for other in Set(known.filter { $0.id == id && $0.peerURL != url }.compactMap(\.clientURL))
    where await self.lists(at: [other]).first?.own?.id == id {
      throw CopyMark.set(in: shape.directory, original: Kubeconfig.Server(url: other)?.host ?? other)
    }
    // The cluster knows the member by the address of a copy that is gone, so `StoreMembers` must announce this one.
    guard last == url, let stale = known.first(where: { $0.id == id && $0.peerURL != url && !$0.isOnLoopback }) else {
      return
    }
    try MachineState.update(in: shape.directory) { $0.store?.peerURL = stale.peerURL }
    throw Reconfigured()
  }

  /// The lists of the members that answer.
  private func lists(at urls: [String]) async -> [MemberList] {
    await StoreMembership.lists(at: urls, of: shape.directory).map(\.list)
  }

  func waitUntilReady() async throws {}
  func stop() {}
}
