import ClusterPlan
import ClusterSettings
import Diagnostics
import KubeAPI
import KubeClient
import Linux
import Primitives

/// Takes a machine out of its cluster: this one, or another.
public struct MachineRemoval {
  private let directory: String
  private let state: MachineState

  /// Reads this machine's data directory.
  public init(directory: String) throws {
    self.directory = directory
    // A copy would remove its original's member and Node.
    try CopyMark.check(in: directory)
    state = try MachineState(directory: directory)
  }

  /// Takes a stopped machine out of its cluster without contacting the cluster, and deletes nothing.
  public static func leaveLocally(_ directory: String) throws {
    let (state, files): (MachineState, OwnFiles) = try (
      (try? MachineState(directory: directory)) ?? MachineState(), OwnFiles(in: directory)
    )
    var left: MachineState = state.afterLeaving
    // A copy needs another name than its original.
    if Disk.exists("\(directory)/\(CopyMark.fileName)"), let name = try? NodeName.ofThisMachine() {
      left.firstNode = state.firstNode.map { MachineState.FirstNode(baseName: name, name: name, folder: $0.folder) }
    }
    try files.moveAside(nil, formerState: state)
    try left.save(directory: directory)
    _ = try CopyMark.remove(in: directory)
    say("this machine can join a cluster again; its volumes and images are in \(directory)")
  }

  /// Follows a `LeavePlan`, then deletes the Node. `stop` stops everything that runs on this machine.
  ///
  /// - Parameter handOver: runs once the machine has left, with a client of the other machines' API servers.
  public func leave(stop: () async throws -> Void, handOver: (APIClient) async -> Void) async throws {
    if let name = state.firstNode?.name, hasLeft {
      return say(
        "this machine has already left its cluster. If its Node is still there, \(Self.advice(toRemove: name))")
    }
    let others = ServerFile(directory: directory).servers
    let plan = try LeavePlan(state, knowsOtherAPIServers: !others.isEmpty)
    try await checkIsNoCopy()
    // Read the credentials now, because leaving deletes them along with the keys.
    let own = state.workerOf == nil ? "kubeconfig" : "\(state.firstNode?.folder ?? "")/node.kubeconfig"
    var credentials = try? Kubeconfig(path: "\(directory)/\(own)")
    if !others.isEmpty { credentials?.servers = others }
    try await follow(plan, stop: stop)
    say("this machine has left its cluster; its volumes and images are in \(directory)")
    if state.workerOf == nil { say("this machine has held the cluster's keys. \(Self.rotationAdvice)") }
    if let credentials, let api = try? APIClient(credentials, userAgent: "martlet-leave") { await handOver(api) }
    guard let name = state.firstNode?.name else { return }
    guard let credentials else {
      return say("to delete its Node and revoke its certificate, \(Self.advice(toRemove: name))")
    }
    // The API server lets a node delete its own Node only with this User-Agent.
    let api: APIClient = try APIClient(credentials, userAgent: "martlet-leave")
    let node: Value? = try? await api.get(.nodes, name: name, resourceVersion: "0")
    let addresses: [Value] = node?["status"]["addresses"].elements ?? []
    // A machine that was removed while it was off may have a successor of the same name.
    if let host = addresses.first(where: { $0["type"] == "InternalIP" })?["address"].string, !isOwn(host) {
      return say("node \(name) stays, since it is at \(host), which is not this machine")
    }
    // The credentials are gone from the disk, so repeating the command would not help.
    do { try await deleteNode(name, uid: node.map { NodeView($0).uid }, by: api) } catch let failure as StartFailure {
      say("warning: \(failure); \(Self.advice(toRemove: name))")
    }
  }

  private static let rotationAdvice: String =
    "Copies of them stay valid until you run 'martlet certificate rotate-ca' on a control-plane machine"

  private static func advice(toRemove name: String) -> String {
    "run on a control-plane machine: martlet remove \(name)"
  }

  private var hasLeft: Bool { state == state.afterLeaving && !Disk.exists(directory + "/store") }

  private func isOwn(_ host: String) -> Bool {
    guard let address = IPAddress(host) else { return false }
    return Machine.addresses().contains(address) || address.isLoopback
      || state.subnet.flatMap(CIDR.networks)?.contains { $0.contains(address) } == true
  }

  /// A copy that has never started has no mark yet, and would remove its original's member.
  private func checkIsNoCopy() async throws {
    guard let id = state.store?.memberID, let peerURL = state.store?.peerURL,
      case let member = MemberList.Member(id: id, name: "", peerURL: peerURL, isLearner: false), !isOwn(member.host),
      let url = member.clientURL, await StoreMembership.lists(at: [url], of: directory).first?.list.own?.id == id
    else { return }
    throw CopyMark.set(in: directory, original: member.host)
  }

  private func follow(_ plan: LeavePlan, stop: () async throws -> Void) async throws {
    var plan = plan
    while true {
      switch plan.step {
      case .listMembers, .change:
        let store = try StoreMembership(endpoints: state.store?.peers ?? [], directory: directory)
        let own: String? = MemberData(machine: directory).storeCluster
        try await store.converge(to: "remove the member", from: directory, isLinearizable: true) {
          plan.advance()
          if own ?? $0.storeCluster != $0.storeCluster { plan.foundReplacement() }
          try plan.received($0)
          return if case .change(let change) = plan.step { change } else { nil }
        }
        continue
      case .stop: try await stop()
      case .deleteData: try OwnFiles(in: directory).forgetCluster()
      case .finish(let state): return try state.save(directory: directory)
      }
      plan.advance()
    }
  }

  /// Removes another machine's store member and Node, and revokes a worker's certificate.
  ///
  /// - Parameter confirm: runs before a machine that is in service is removed, with a sentence about the consequences.
  public func remove(_ name: String, as administrator: Kubeconfig, confirm: ((String) throws -> Void)?) async throws {
    let api: APIClient = try APIClient(administrator, userAgent: RevokedWorkers.userAgent)
    let node: Value? = try await readNode(name, by: api)
    let addresses: [String]? = node?["status"]["addresses"].elements.compactMap { $0["address"].string }
    let store = try StoreMembership(endpoints: DataDirectory.storeEndpoints(directory))
    let member: MemberList.Member? =
      state.storeURL == nil ? nil : try await member(of: name, addresses: addresses, in: store.list(), by: api)
    guard member != nil || node != nil else {
      let absence: String = "the cluster has no machine named \(name)"
      // After `kubectl delete node`, nothing tells a worker's name from a typo.
      guard confirm == nil else {
        throw StartFailure(absence + ". To revoke the certificate of a worker whose Node is gone already, add --yes")
      }
      _ = try? await api.delete(.nodes, name: name, uid: "none")
      let isRevoked: Bool = await Self.isRevoked(name, by: api) == true
      throw StartFailure(absence + (isRevoked ? ". Certificates that were issued to this name are revoked" : ""))
    }
    let activity: MachineActivity = MachineActivity(name: name, node: node.map(NodeView.init), member: member, api: api)
    if let confirm, let warning = await activity.warning() { try confirm(warning) }
    if let id = member?.id {
      try await store.converge(to: "remove the member", from: directory) {
        $0.members.map(\.id).contains(id) ? .remove(id) : nil
      }
      say("removed the store member of \(name)")
    }
    if let node { try await deleteNode(name, uid: NodeView(node).uid, by: api) }
    if member != nil || node.map(NodeView.init)?.labels.has(NodeView.controlPlaneLabel) == true {
      return say("\(name) has held the cluster's keys. \(Self.rotationAdvice)")
    }
    guard await Self.isRevoked(name, by: api) != false else {
      return say(
        "warning: the certificate of \(name) stays valid, because the API server runs an earlier release. Repeat this "
          + "command with --yes after the upgrade")
    }
    say("revoked the certificate of \(name)")
  }

  /// - Returns: nil if the record can't be read.
  private static func isRevoked(_ name: String, by api: APIClient) async -> Bool? {
    do {
      let record: Value? = try await api.find(
        .configMaps, namespace: RevokedWorkers.namespace, name: RevokedWorkers.name)
      return record?["data"].has(name) == true
    } catch { return nil }
  }

  /// - Returns: nil if there is no such Node. A control-plane machine may have none.
  private func readNode(_ name: String, by api: APIClient) async throws -> Value? {
    do {
      return try await api.get(.nodes, name: name)
    } catch let error as StatusError where error.code == 404 {
      return nil
    } catch { throw StartFailure("cannot read node \(name)", cause: error) }
  }

  /// - Parameter addresses: those of the machine's Node; nil if it has none.
  private func member(
    of name: String, addresses: [String]?, in list: MemberList, by api: APIClient
  ) async throws -> MemberList.Member? {
    let found: MemberList.Member? = try StorePlan(state, founders: [])
      .member(ofMachine: name, addresses: addresses, in: list)
    guard let founder = await FounderName.read(by: api) else { return found }
    if founder.node == name { return found ?? list.members.first { $0.id == founder.member && $0 != list.own } }
    // A machine named like the first machine's member may just have been removed, and the command be repeated.
    if let found, found.id == founder.member, found.name == name, addresses == nil, await found.isRunning() {
      throw StartFailure(
        "the cluster has no machine named \(name). The store member \(name) is that of \(founder.node), and is running")
    }
    return found
  }

  /// - Parameter uid: keeps a retry from deleting the Node of a machine that has joined under the same name.
  private func deleteNode(_ name: String, uid: String? = nil, by api: APIClient) async throws {
    // The store may be choosing a new leader.
    let deadline: ContinuousClock.Instant = .now + .seconds(20)
    let attempts: Int = 10
    for attempt in 1...attempts {
      do {
        try await api.delete(.nodes, name: name, uid: uid)
        break
      } catch let error as StatusError where error.isObjectOutdated || error.isWorkerRemoval {
        // An earlier attempt may have deleted the Node, and its answer may have been lost.
        guard attempt == 1 else { break }
        return say("node \(name) had already been deleted")
      } catch {
        guard attempt < attempts, .now < deadline else {
          throw StartFailure("cannot delete node \(name)", cause: error)
        }
        try await Task.sleep(for: .milliseconds(500))
      }
    }
    say("deleted node \(name)")
  }
}
