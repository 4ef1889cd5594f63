import ClusterPlan
import Diagnostics
import Foundation
import HTTP1Client
import KubeClient
import Linux
import Logging
import Machines
import Primitives

/// The machine's members of the store. `StorePlan` makes the decisions.
final class StoreMembers: Part {
  private let shape: ClusterShape
  private let processes: ProcessTable
  /// The current machine state. It follows changes of the store's members, so it may be newer than `shape.state`.
  private(set) var state: MachineState
  /// The connection to this machine's first member, kept for as long as it answers.
  private var ownMember: StoreMembership?
  /// Whether a member had data before this start. A first start needs all members.
  private var hasRunBefore: Bool = false
  /// The members that the start doesn't wait for: they have exited, or are being repaired.
  private var absent: Set<String> = []

  private var plan: StorePlan { StorePlan(state, founders: shape.members.map(\.name)) }

  init(shape: ClusterShape, processes: ProcessTable) {
    (self.shape, self.processes, state) = (shape, processes, shape.state)
    processes.onRemoval = { [unowned self] in try retire($0) }
    processes.remedy = { process in
      // A member that is still joining has no data either.
      guard process.part == "store", shape.state.hasPeers, shape.state.store?.memberID != nil else { return nil }
      return MemberData(machine: shape.directory).isLost ? shape.advice.memberIsLost : nil
    }
    processes.toleratesExit = { [unowned self] process in
      guard process.end?.status != .usage, let name = memberName(of: process) else { return false }
      return goOn(without: name)
    }
  }

  func start() throws {
    hasRunBefore = shape.members.contains { !Disk.names(in: shape.storeDirectory($0.name)).isEmpty }
    try noteEndpoints()
    if shape.storeURL != nil { try StoreCredentials(directory: shape.directory).ensure(address: shape.address) }
    for member in shape.members {
      try processes.launch("store-\(member.name)", shape.storeArguments(member), environment: environment)
    }
  }

  /// A machine may call from another address than its certificate has: it has several, or has just moved. Checking that
  /// would keep nobody out, since the client port gives every certificate from the store's own CA full access. With the
  /// operator's CA, which may sign for applications too, the check stays on.
  private var environment: [String: String] {
    var environment: [String: String] = ClusterShape.storeEnvironment
    if !shape.options.overrides("--peer-trusted-ca-file", of: "store") {
      environment["ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION"] = "true"
    }
    return environment
  }

  func waitUntilReady() async throws {
    guard let first = shape.members.first else { return }
    try await findMovedPeers(askingAt: first)
    if let url = shape.peerURL, let change = plan.announcing(peerURL: url) {
      let peers: [String] = (state.store?.peers ?? []) + (state.store?.movedPeers ?? [])
      try await processes.wait("the store's new address", url) {
        let endpoints = await StoreMembership.lists(at: peers, of: shape.directory).map(\.url) + [first.clientURL]
        let store: StoreMembership? = try? StoreMembership(endpoints: endpoints.shuffled(), directory: shape.directory)
        return (try? await store?.request(change)) != nil
      }
    }
    for member in shape.members {
      func cause() -> String? {
        guard processes["store-\(member.name)"]?.logTail(lines: 20).contains("cluster ID mismatch") == true else {
          // The members look for each other at the ports of their first start.
          return hasRunBefore && !shape.sharesStore ? "--store-ports must be the same as at the first start" : nil
        }
        return "the other members have another store. If the cluster was restored, run "
          + shape.advice.rejoinElsewhere + " with the restored machine's address"
      }
      try await processes.wait(
        "store member \(member.name)", member.clientURL, cause: cause, while: isNeeded(member.name)
      ) {
        if member.name != first.name, shape.sharesStore { await retireIfRemoved(member, askingAt: first) }
        guard plan.members.contains(member.name) else { return true }
        return await HTTPProbe.status(port: member.clientPort, path: "/health", within: StoreMembership.slowCall) == 200
      }
    }
    guard shape.sharesStore else { return }
    try await processes.wait("store member \(first.name)", "voting", while: isNeeded(first.name)) {
      await noteMembers(timeout: StoreMembership.slowCall)?.own?.isLearner == false
    }
    var settled: MachineState = state
    settled.store?.movedPeers = nil
    settled.store?.peerHints = nil
    try save(settled)
    guard absent.contains(first.name) else { return }
    let endpoints: [String] = (state.store?.peers ?? []) + shape.members.map(\.clientURL)
    try await processes.wait("the store's other members", "") {
      let store: StoreMembership? = try? StoreMembership(endpoints: endpoints.shuffled(), directory: shape.directory)
      return (try? await store?.list(isLinearizable: true, timeout: StoreMembership.slowCall)) != nil
    }
  }

  /// Learns which member answers at the address that `martlet rejoin` was given. The member list can't change without a
  /// quorum, so the store is started again with that address as a hint.
  private func findMovedPeers(askingAt first: ClusterShape.Member) async throws {
    guard let urls = state.store?.movedPeers, state.store?.peerHints == nil else { return }
    var hints: [String] = []
    func cause() -> String? { "run 'martlet rejoin --server \(shape.apiServerURL ?? "")' on that machine too" }
    try await processes.wait("the member at its new address", urls.flagValue, cause: cause) {
      hints = await StoreMembership.lists(at: urls, of: shape.directory).compactMap { url, list in
        guard let id = list.own?.id, id != state.store?.memberID, let server = Kubeconfig.Server(url: url) else {
          return nil
        }
        return "\(String(id, radix: 16))=\(Kubeconfig.Server(host: server.host, port: server.port + 1))"
      }
      // Another member may have found this one meanwhile.
      if !hints.isEmpty { return true }
      return await HTTPProbe.status(port: first.clientPort, path: "/health") == 200
    }
    guard !hints.isEmpty else { return }
    var next: MachineState = state
    next.store?.peerHints = hints
    try save(next)
    throw Reconfigured()
  }

  /// A member that was stopped just as a join removed it never hears of that.
  private func retireIfRemoved(_ member: ClusterShape.Member, askingAt first: ClusterShape.Member) async {
    guard
      let list = try? await StoreMembership(endpoints: [first.clientURL], directory: shape.directory).list(
        isLinearizable: true),
      !list.members.contains(where: { $0.name == member.name || $0.peerURL == member.peerURL })
    else { return }
    try? processes.stopAndRetire("store-\(member.name)")
  }

  private func isNeeded(_ member: String) -> Bool {
    !absent.contains(member) && !(Disk.exists(shape.storeDirectory(member) + "/repairing") && goOn(without: member))
  }

  /// Counts a member as absent, if the store can serve without it.
  private func goOn(without member: String) -> Bool {
    guard hasRunBefore, plan.hasMajority(without: absent.union([member])) else { return false }
    if absent.insert(member).inserted {
      say(
        "warning: store member {name} is not serving; starting with the other members", metadata: ["name": "\(member)"])
    }
    return true
  }

  private func memberName(of process: ManagedProcess) -> String? {
    shape.members.first { "store-\($0.name)" == process.name }?.name
  }

  func stop() { processes.stop("store") }

  /// Saves the other machines' members, to which this one reports a new address.
  @discardableResult
  func noteMembers(timeout: Duration? = nil) async -> MemberList? {
    guard shape.isReachable, let first = shape.members.first, processes["store-\(first.name)"]?.isRunning == true
    else { return nil }
    let membership = ownMember ?? (try? StoreMembership(endpoints: [first.clientURL], directory: shape.directory))
    ownMember = nil
    guard let list = try? await membership?.list(timeout: timeout) else { return nil }
    ownMember = membership
    do { try save(plan.noting(list)) } catch {
      say("{error}", metadata: ["msg": "cannot save the store's member list", "error": "\(error)"])
    }
    return list
  }

  /// - Throws: ``MachineRemoved`` for the member that other machines reach.
  private func retire(_ process: ManagedProcess) throws {
    guard let name = memberName(of: process) else { return }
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
    try MachineState.update(in: shape.directory) { $0.store = next.store }
    state = next
  }

  /// Writes the store's endpoints to a file for `martlet snapshot` and `martlet remove`.
  private func noteEndpoints() throws {
    let running = shape.members.filter { plan.members.contains($0.name) }
    let endpoints = shape.options.foreignStore ?? running.map(\.clientURL).joined(separator: ",")
    do { try SecretFiles(directory: shape.directory).write(DataDirectory.storeEndpointsFile, endpoints + "\n") } catch {
      throw StartFailure(cause: error)
    }
  }
}
