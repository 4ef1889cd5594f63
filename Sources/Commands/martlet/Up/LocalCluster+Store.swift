import APIServer
import Foundation
import Logging
import Replica

/// The machine's members of the store.
///
/// A first machine runs three members on its loopback. The first of them also listens on the machine's address, under
/// TLS. A control-plane machine that joins removes the other two (``StoreMembership``): with them, the first machine
/// would hold a majority, and its loss would stop the cluster.
extension LocalCluster {
  static let rejoinHint = "Run 'martlet leave' before rejoining; volumes are kept"

  func startStore() async throws {
    guard !shape.isWorker else { return }
    try noteEndpoints()
    guard let first = shape.members.first else { return }
    if shape.isReachable { try StoreCredentials(directory: shape.directory).ensure(address: shape.address) }
    for member in shape.members { try launch("store-\(member.name)", shape.storeArguments(member)) }
    if let store = state.store, let id = store.memberID, let url = shape.peerURL, url != store.peerURL,
      shape.sharesStore
    {
      let membership = try StoreMembership(endpoints: store.peers + [first.clientURL], directory: shape.directory)
      try await wait("the store's new address", url) { (try? await membership.move(id, to: url)) != nil }
    }
    for member in shape.members {
      try await wait("store member \(member.name)", member.clientURL) {
        guard processes.contains(where: { $0.name == "store-\(member.name)" }) else { return true }
        return await HTTPProbe.status(port: member.clientPort, path: "/health") == 200
      }
    }
    if shape.sharesStore {
      try await wait("store member \(first.name)", "voting") { await noteMembers()?.own?.isLearner == false }
    }
  }

  /// Remembers the other machines' members, by which this one can tell a new address.
  @discardableResult
  func noteMembers() async -> StoreMembership.Roster? {
    guard shape.isReachable, let first = shape.members.first else { return nil }
    let membership = ownMember ?? (try? StoreMembership(endpoints: [first.clientURL]))
    ownMember = nil
    guard let roster = try? await membership?.roster() else { return nil }
    ownMember = membership
    guard let own = roster.own, !own.isOnLoopback else { return roster }
    var store = state.store ?? MachineState.Store(members: shape.members.map(\.name))
    (store.memberID, store.peerURL) = (own.id, own.peerURL)
    store.peers = roster.members.filter { $0.id != own.id }.compactMap(\.clientURL).sorted()
    do { try save(store) } catch {
      say("{error}", metadata: ["msg": "cannot save the store's member list", "error": "\(error)"])
    }
    return roster
  }

  /// Forgets a member that has ended because the store removed it.
  ///
  /// - Returns: false for any other process.
  /// - Throws: ``MachineRemoved`` if it is the one that other machines reach.
  func retireIfRemoved(_ process: ManagedProcess) throws -> Bool {
    guard process.part == "store", process.logTail(lines: 5).contains(ReplicaFailure.removed.description) else {
      return false
    }
    let name = String(process.name.dropFirst("store-".count))
    var store = state.store ?? MachineState.Store(members: shape.members.map(\.name))
    guard name != store.members.first || !store.members.dropFirst().isEmpty && store.peerURL == nil else {
      throw MachineRemoved()
    }
    store.members.removeAll { $0 == name }
    try save(store)
    processes.removeAll { $0 === process }
    try? FileManager.default.removeItem(atPath: shape.storeDirectory(name))
    try noteEndpoints()
    say(
      "store member {name} was removed from the store; this machine continues without it",
      metadata: ["name": "\(name)"])
    return true
  }

  private func save(_ store: MachineState.Store) throws {
    guard store != state.store else { return }
    var next = state
    next.store = store
    try next.save(directory: shape.directory)
    state = next
  }

  /// Tells `martlet snapshot` and `martlet remove` where the store is.
  private func noteEndpoints() throws {
    let running = shape.members.filter { state.store?.members.contains($0.name) ?? true }
    let endpoints = shape.options.foreignStore ?? running.map(\.clientURL).joined(separator: ",")
    do { try SecretFiles(directory: shape.directory).write(DataDirectory.storeEndpointsFile, endpoints + "\n") } catch {
      throw StartFailure("\(error)")
    }
  }
}

/// The store has removed this machine's member.
struct MachineRemoved: Error {}
