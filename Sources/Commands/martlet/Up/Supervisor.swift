import Glibc
import KubeClient
import Logging
import NodeAgent

/// The life of `martlet up`: joins if it is asked to, runs the parts, and runs them anew when the machine's address
/// changes.
final class Supervisor {
  private let options: UpOptions
  private let signals: StopSignals
  private let runDirectory: RunDirectory
  /// Whether the first node has a network namespace; decided once.
  private var isIsolated: Bool?

  init(_ options: UpOptions, signals: StopSignals) {
    self.options = options
    self.signals = signals
    runDirectory = RunDirectory(options.directory)
  }

  func run() async throws {
    // A start that fails leaves the pods of an earlier one alone.
    var hasPods = runDirectory.exists
    let teardown = Teardown(directory: options.directory)
    do {
      // The parts of a supervisor that was killed are on their way out.
      RunDirectory.end(runDirectory.processes().filter { !PartName.isLasting($0.name) }, patience: .seconds(2))
      if let request = options.join { try await join(request) }
      while true {
        let cluster = LocalCluster(try await nextShape(), signals: signals)
        let outcome = try await cluster.run()
        hasPods = true
        if outcome == .addressChanged { continue }
        guard outcome == .removed else { break }
        try await teardown.all()
        return say("this machine was removed from the cluster, and has stopped. \(LocalCluster.rejoinHint)")
      }
    } catch is CancellationError {
      say("stopped before it was ready")
    } catch is MachineRemoved {
      try await teardown.all()
      throw StartFailure("this machine was removed from the cluster. \(LocalCluster.rejoinHint)")
    } catch {
      if !hasPods { try? await teardown.all() }
      throw error
    }
    if options.keepsPods, signals.isTermination, !runDirectory.nodes.isEmpty, !MachineShutdown.isUnderway {
      return say(
        "stopped; the pods keep running until 'martlet down --data-dir {data-dir}'",
        metadata: ["data-dir": "\(options.directory)"])
    }
    try await teardown.all()
    say("stopped; the data is in {data-dir}", metadata: ["data-dir": "\(options.directory)"])
  }

  private func join(_ request: JoinRequest) async throws {
    let peer = IPv4Address(request.server.host)
    let join = MachineJoin(
      request: request, options: options,
      address: try options.advertiseAddress.map(Self.checked) ?? MachineNetwork.routedAddress(toward: peer))
    try await signals.cancelling { try await join.run() }
    do { try ServiceSettings.forgetJoinCredentials(of: options.directory) } catch {
      say(
        "cannot remove the join token from {path}: {error}",
        metadata: ["path": "\(ServiceSettings.path)", "error": "\(error)"])
    }
  }

  /// Decides what runs, and remembers what the next start must decide alike.
  private func nextShape() async throws -> ClusterShape {
    var state = try MachineState(directory: options.directory)
    guard state.isJoining != true else {
      throw StartFailure("this machine has not finished joining its cluster: run the join command again")
    }
    if options.nodeCount > 0 {
      // A remembered name may be invalid: an earlier release took any host name.
      let known = state.firstNode.flatMap { NodeName.isValid($0.name) || state.workerOf != nil ? $0.baseName : nil }
      let name = try options.nodeName ?? known ?? NodeName.ofThisMachine()
      state.firstNode = state.firstNode(count: options.nodeCount, baseName: name) {
        access("\(options.directory)/\($0)", F_OK) == 0
      }
    }
    let isIsolated = self.isIsolated ?? decideIsolation()
    self.isIsolated = isIsolated
    let hasJoined = state.workerOf != nil || state.store?.initialCluster != nil
    var bridge: ClusterBridge?
    if options.nodeCount > 0, !hasJoined || isIsolated || options.nodeCount > 1 {
      let name = ClusterShape.bridgeName(directory: options.directory)
      guard let block = ClusterBridge.block(for: name, last: state.subnet.flatMap { IPv4Block($0) }) else {
        throw StartFailure("no network 172.30.N.0/24 is free for the nodes of this cluster")
      }
      bridge = ClusterBridge(name: name, block: block)
      state.subnet = block.description
    }
    let routed = try await findAddress(state, mustHaveOne: state.hasPeers && !isIsolated || state.store?.peerURL != nil)
    // A guess is not remembered: at boot the machine's real address may come later.
    state.address = routed?.description ?? state.address
    var address = routed ?? MachineNetwork.usableAddresses.first ?? .loopback
    // Pods reach the API server by the machine's address.
    if address.isLoopback, let bridge { address = bridge.address }
    let shape = ClusterShape(options, state: state, address: address, bridge: bridge, isIsolated: isIsolated)
    try Preflight.check(shape)
    (state.apiServerURL, state.storeURL) = (shape.apiServerURL, shape.storeURL)
    try state.save(directory: options.directory)
    return ClusterShape(options, state: state, address: address, bridge: bridge, isIsolated: isIsolated)
  }

  /// Two nodes can't share a network namespace: they would have one table of rules, and want the same ports.
  private func decideIsolation() -> Bool {
    guard options.nodeCount > 0, !options.isolatesNetwork else { return true }
    // The holder of a namespace tells that pods run there; after a restart of the machine there is none.
    let former = runDirectory.nodes.first
    let holder = former.map { PartName.of("network", node: $0.name) }
    if former?.slot != nil, runDirectory.processes().contains(where: { $0.name == holder }) { return true }
    let isPortFree = options.overrides("--port", of: "node") || Preflight.isFree(options.nodePort)
    if isPortFree, MachineNetwork.claim(hadIt: former != nil && former?.slot == nil) { return false }
    say(
      "another node uses this machine's network\(isPortFree ? "" : " or port \(options.nodePort)"): this node "
        + "gets a network namespace, which other machines can't reach")
    return true
  }

  /// The address that is given, or the last one while the machine has it, or the one that leads to the other machines.
  ///
  /// - Parameter mustHaveOne: waits for one, which at boot may come late.
  private func findAddress(_ state: MachineState, mustHaveOne: Bool) async throws -> IPv4Address? {
    if let given = options.advertiseAddress { return try Self.checked(given) }
    var hasTold = false
    while true {
      let usable = MachineNetwork.usableAddresses
      let last = usable.first { $0.description == state.address }
      if let address = last ?? MachineNetwork.routedAddress(toward: state.peerAddress) { return address }
      guard mustHaveOne, state.hasPeers || usable.isEmpty else { return nil }
      if !hasTold { say("this machine has no address with a route to the other machines; waiting for one") }
      hasTold = true
      if signals.isRaised { throw CancellationError() }
      try await Task.sleep(for: .milliseconds(200))
    }
  }

  private static func checked(_ address: IPv4Address) throws -> IPv4Address {
    let addresses = MachineNetwork.addresses
    guard address.isLoopback || addresses.contains(address) else {
      throw StartFailure(
        "--advertise-address \(address) is not an address of this machine, which has "
          + addresses.map(\.description).joined(separator: ", "))
    }
    return address
  }
}
