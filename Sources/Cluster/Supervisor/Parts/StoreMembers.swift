import ClusterPlan
import Diagnostics
import Foundation
import HTTP1Client
import Linux
import Logging
import Machines
import Primitives

/// The machine's members of the store. `StorePlan` makes the decisions.
final class StoreMembers: Part {
  private let shape: ClusterShape
  private let processes: ProcessTable
  /// Newer than the shape's, as the store's members change.
  private(set) var state: MachineState
  /// The connection to this machine's first member, kept for as long as it answers.
  private var ownMember: StoreMembership?

  private var plan: StorePlan { StorePlan(state, founders: shape.members.map(\.name)) }

  init(shape: ClusterShape, processes: ProcessTable) {
    (self.shape, self.processes, state) = (shape, processes, shape.state)
    processes.onRemoval = { [unowned self] in try retire($0) }
  }

  func start() throws {
    try noteEndpoints()
    if shape.storeURL != nil { try StoreCredentials(directory: shape.directory).ensure(address: shape.address) }
    for member in shape.members { try processes.launch("store-\(member.name)", shape.storeArguments(member)) }
  }

  func waitUntilReady() async throws {
    guard let first = shape.members.first else { return }
    if let url = shape.peerURL, let change = plan.announcing(peerURL: url) {
      let endpoints = (state.store?.peers ?? []) + [first.clientURL]
      let store = try StoreMembership(endpoints: endpoints, directory: shape.directory)
      try await processes.wait("the store's new address", url) { (try? await store.request(change)) != nil }
    }
    for member in shape.members {
      try await processes.wait("store member \(member.name)", member.clientURL) {
        guard plan.members.contains(member.name) else { return true }
        return await HTTPProbe.status(port: member.clientPort, path: "/health") == 200
      }
    }
    guard shape.sharesStore else { return }
    try await processes.wait("store member \(first.name)", "voting") { await noteMembers()?.own?.isLearner == false }
  }

  func stop() { processes.stop("store") }

  /// Saves the other machines' members, to which this one reports a new address.
  @discardableResult
  func noteMembers() async -> MemberList? {
    guard shape.isReachable, let first = shape.members.first, processes["store-\(first.name)"]?.isRunning == true
    else { return nil }
    let membership = ownMember ?? (try? StoreMembership(endpoints: [first.clientURL]))
    ownMember = nil
    guard let list = try? await membership?.list() else { return nil }
    ownMember = membership
    do { try save(plan.noting(list)) } catch {
      say("{error}", metadata: ["msg": "cannot save the store's member list", "error": "\(error)"])
    }
    return list
  }

  /// - Throws: ``MachineRemoved`` for the member that other machines reach.
  private func retire(_ process: ManagedProcess) throws {
    guard let name = shape.members.first(where: { "store-\($0.name)" == process.name })?.name else { return }
    guard case .retire(let next) = plan.removal(of: name) else { throw MachineRemoved() }
    try save(next)
    try? FileManager.default.removeItem(atPath: shape.storeDirectory(name))
    try noteEndpoints()
    say(
      "store member {name} was removed from the store; this machine continues without it",
      metadata: ["name": "\(name)"])
  }

  private func save(_ next: MachineState) throws {
    guard next != state else { return }
    try next.save(directory: shape.directory)
    state = next
  }

  /// Tells `martlet snapshot` and `martlet remove` where the store is.
  private func noteEndpoints() throws {
    let running = shape.members.filter { plan.members.contains($0.name) }
    let endpoints = shape.options.foreignStore ?? running.map(\.clientURL).joined(separator: ",")
    do { try SecretFiles(directory: shape.directory).write(DataDirectory.storeEndpointsFile, endpoints + "\n") } catch {
      throw StartFailure(cause: error)
    }
  }
}

/// The store has removed this machine's member.
struct MachineRemoved: Error {
  static let hint: String = "Run 'martlet leave' before rejoining; volumes are kept"
}
