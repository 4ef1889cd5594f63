import ClusterPlan
import Diagnostics
import Foundation
import Glibc
import HostEnvironment
import KubeClient
import Linux
import Logging
import Machines
import PKI
import Primitives

/// The main loop of `martlet up`: joins a cluster if asked to, runs the parts, and restarts them when the machine's
/// address changes.
public final class MachineSupervisor {
  private var options: UpOptions
  /// `--virtual-ip`, as it was given.
  private let virtualIPFlag: String?
  private let signals: StopSignals
  private let runDirectory: RunDirectory
  /// Whether the first node has a network namespace; decided once.
  private var isIsolated: Bool?
  private var hasStarted: Bool = false

  public init(_ options: UpOptions, signals: StopSignals) {
    (self.options, virtualIPFlag) = (options, options.virtualIPSetting)
    self.signals = signals
    runDirectory = RunDirectory(options.directory)
  }

  public func run() async throws {
    // The parts and the shims inherit this OOM score, so the kernel kills pods first, even Guaranteed ones (-997).
    // Setting it needs CAP_SYS_RESOURCE; without that, no pod gets a score below this process's either.
    try? Descriptor(opening: "/proc/self/oom_score_adj", O_WRONLY).writeAll(Array("-999".utf8))
    var plan = SupervisorPlan(keepsPods: options.flags.keepPods && options.nodeCount > 0, hasPods: runDirectory.exists)
    // The parts of a supervisor that was killed are on their way out.
    RunDirectory.end(runDirectory.processes().filter { !PartName.isLasting($0.name) }, patience: .seconds(2))
    var request = options.join
    var isFirstRun: Bool = true
    while true {
      let (cause, failure) = await runParts(joining: request.take())
      // A join command that has found the machine's cluster replaced goes on to join the replacement.
      if cause == .stoodDown, isFirstRun, !hasStarted, options.join?.certificateKey != nil { request = options.join }
      isFirstRun = false
      // The log names the removal too, so a full disk costs only a line of `martlet status`.
      if cause == .removed { try? MachineState.update(in: options.directory) { $0.wasRemoved = true } }
      let action = plan.stopped(cause)
      if action == .startAgain { continue }
      if action == .tearDown {
        do { try await Teardown(directory: options.directory).all() } catch {
          // The failure of the start is the one to report.
          if cause != .failed { throw error }
        }
      }
      if request != nil { continue }
      if let failure { throw failure }
      return report(cause, action)
    }
  }

  private func runParts(joining request: JoinRequest?) async -> (SupervisorPlan.Cause, failure: (any Error)?) {
    do {
      try RotatingKeys.installStaged(in: options.directory)
      try await waitForClock()
      try await rejoinIfAsked(beside: request)
      if let request { try await join(request) }
      try await OnlyServerCheck.run(options, joining: request)
      let cluster: LocalCluster = try await LocalCluster(nextShape(), signals: signals)
      if let cause = try await cluster.run(onReady: { hasStarted = true }) { return (cause, nil) }
    } catch is CancellationError {
      say("stopped before this machine was ready")
    } catch is Reconfigured {
      return (.reconfigured, nil)
    } catch let stoodDown as StoodDown {
      return (.stoodDown, stoodDown.refusal)
    } catch is MachineRemoved {
      return (.removed, StartFailure("this machine was removed from the cluster. \(MachineRemoved.hint)"))
    } catch {
      return (.failed, error)
    }
    return (signals.isTermination && !MachineShutdown.isUnderway ? .terminated : .interrupted, nil)
  }

  private func report(_ cause: SupervisorPlan.Cause, _ action: SupervisorPlan.Action) {
    let values: Logger.Metadata = ["data-dir": "\(options.directory)"]
    if cause == .removed {
      say("this machine was removed from the cluster, and has stopped. \(MachineRemoved.hint)")
    } else if action == .leavePods, runDirectory.exists {
      say("stopped; the pods keep running until 'martlet down --data-dir {data-dir}'", metadata: values)
    } else {
      say("stopped; the data is in {data-dir}", metadata: values)
    }
  }

  /// A machine without a battery boots in the past, where every TLS handshake fails until NTP has set the clock.
  private func waitForClock() async throws {
    guard let start = NodeFiles.text(options.directory + "/pki/ca.crt").flatMap(CertificateText.start), Date() < start
    else { return }
    say(
      "waiting for this machine's clock to be set: it says {now}, but the cluster's CA is valid from {start}",
      metadata: ["now": "\(Date())", "start": "\(start)"])
    try await signals.cancelling { while Date() < start { try await Task.pause(for: .seconds(1)) } }
  }

  private func machineJoin(_ request: JoinRequest) throws -> MachineJoin {
    try options.addresses.forEach(Self.check)
    return MachineJoin(request: request, options: options) { [options] isV6 in
      options.address(isV6: isV6) ?? MachineNetwork.routedAddress(toward: IPAddress(request.server.host), isV6: isV6)
    }
  }

  /// Finishes what `martlet rejoin` has prepared, unless a join command does that for a machine that has stood down.
  private func rejoinIfAsked(beside request: JoinRequest?) async throws {
    let record: HistoryRecord = try HistoryPlan(directory: options.directory).record
    guard let server = record.rejoins.flatMap({ Kubeconfig.Server(url: $0) }),
      request?.certificateKey == nil || record.replacedBy == nil, Disk.mayExist(options.directory + "/pki/ca.key")
    else { return }
    let join: MachineJoin = try machineJoin(JoinRequest(server: server, isControlPlane: true))
    try await signals.cancelling { try await join.rejoin() }
  }

  private func join(_ request: JoinRequest) async throws {
    let join: MachineJoin = try machineJoin(request)
    try await signals.cancelling { try await join.run() }
    do { try ServiceSettings.forgetJoinCredentials(of: options.directory) } catch {
      say(
        "cannot remove the join token from {path}: {error}",
        metadata: ["path": "\(ServiceSettings.path)", "error": "\(error)"])
    }
  }

  /// The flag changes the cluster's setting once. Otherwise a restart would bring back an address that was given up.
  private func settleVirtualIPFlag(_ state: inout MachineState) {
    if virtualIPFlag != state.publishedVirtualIP { state.publishedVirtualIP = nil }
    guard let flag = state.publishedVirtualIP else { return }
    options.virtualIPSetting = nil
    guard let setting = state.network?.virtualIPSetting, setting != flag else { return }
    say(
      "warning: another machine has since changed --virtual-ip to {address}; remove the flag here",
      metadata: ["address": "\(setting)"])
  }

  /// Decides what runs, and saves the choices that the next start must repeat.
  private func nextShape() async throws -> ClusterShape {
    var state = try MachineState(directory: options.directory)
    let history: HistoryRecord = try HistoryPlan(directory: options.directory).record
    if let refusal = history.refusal(in: options.directory) { throw StoodDown(refusal: refusal) }
    try SupervisorPlan.checkStart(state)
    try CopyMark.check(in: options.directory)
    state.wasRemoved = false
    if state.workerOf == nil { try LostKeys.check(options, state: state, history: history) }
    let lastVirtualIP: IPAddress? = state.network?.virtualIP
    settleVirtualIPFlag(&state)
    if history.claim.isRehearsal, state.workerOf == nil { options.rehearse() }
    if options.nodeCount > 0 {
      // A remembered name may be invalid: an earlier release took any host name.
      let known = state.firstNode.flatMap { NodeName.isValid($0.name) || state.workerOf != nil ? $0.baseName : nil }
      let name = try options.nodeName ?? known ?? NodeName.ofThisMachine()
      if state.workerOf != nil { try Preflight.check(workerName: name, with: state, in: options.directory) }
      let files: OwnFiles? = try? OwnFiles(in: options.directory)
      state.firstNode = state.firstNode(count: options.nodeCount, baseName: name) { path in
        // The user may have prepared a node's folder, but a `volumes` that predates Martlet is no worker's.
        path.hasPrefix("node") ? Disk.exists("\(options.directory)/\(path)") : files?.has(path) == true
      }
    }
    try options.addresses.forEach(Self.check)
    let bridgeName = ClusterShape.bridgeName(directory: options.directory)
    let used = options.usedNetworks.filter { $0.interface != bridgeName }
    let network = try decideNetwork(state, among: used)
    (state.network, state.restoredNodeRanges) = (network, nil)
    let isIsolated = self.isIsolated ?? decideIsolation()
    self.isIsolated = isIsolated
    let hasJoined = state.workerOf != nil || state.store?.initialCluster != nil
    var bridge: ClusterBridge?
    let holdsExternalAddress = state.workerOf == nil && !options.externalAddresses.isEmpty
    func makeBridge() throws -> ClusterBridge {
      let blocks = try RangePlan.bridge(for: network, last: state.subnet.flatMap(CIDR.networks) ?? [], among: used)
      state.subnet = blocks.flagValue
      return ClusterBridge(name: bridgeName, blocks: blocks)
    }
    // A needless bridge does harm: Calico takes the newest link's address for the node's.
    if options.nodeCount > 0, isIsolated || options.nodeCount > 1 || holdsExternalAddress { bridge = try makeBridge() }
    let lastAddress: String? = state.address
    var address = try await findAddress(&state, isIsolated: isIsolated)
    if state.workerOf != nil || options.foreignStore != nil, lastAddress != nil, lastAddress != state.address {
      state.hasMoved = true
    }
    if state.workerOf == nil, let lastAddress, lastAddress != state.address, !state.hasPeers, !history.isFresh {
      say(
        "this machine's address was {former}; on each worker, run 'martlet rejoin --server {server}'",
        metadata: ["former": "\(lastAddress)", "server": "https://\(address.urlHost):\(options.apiPorts[0])"])
    }
    if history.claim.isRehearsal, state.workerOf == nil,
      history.formerServers.contains("https://\(address.urlHost):\(options.apiPorts[0])"), !address.isLoopback
    {
      options.hideFromOriginal(isV6: network.hasV6)
      address = .loopback
    }
    var second = MachineNetwork.secondAddress(beside: address, state: state, given: options.addresses)
    // Pods reach the API server by the machine's address.
    if address.isLoopback, bridge == nil, options.nodeCount > 0, !hasJoined { bridge = try makeBridge() }
    if address.isLoopback, let bridge {
      (address, second) = (bridge.address, second ?? bridge.blocks.dropFirst().first?[1])
    }
    state.secondAddress = second?.description
    let shape = ClusterShape(
      options, state: state, history: history, address: address, bridge: bridge, isIsolated: isIsolated)
    try Preflight.check(shape)
    if shape.virtualIP != lastVirtualIP { try await VirtualAddress.checkIsUnused(by: shape) }
    (state.apiServerURL, state.storeURL) = (shape.apiServerURL, shape.storeURL)
    state.externalURL = (shape.externalAPIAddress ?? shape.usableVirtualIP).map {
      "https://\($0.urlHost):\(options.apiPorts[0])"
    }
    try state.save(directory: options.directory)
    return ClusterShape(
      options, state: state, history: history, address: address, bridge: bridge, isIsolated: isIsolated)
  }

  private func decideNetwork(_ state: MachineState, among used: [UsedNetwork]) throws -> ClusterNetwork {
    let plan = options.rangePlan(isWorker: state.workerOf != nil)
    let network: ClusterNetwork
    if state.isNewCluster(directory: options.directory) {
      // A cluster without a node adds no routes, so it may use the same ranges as another cluster on the machine.
      let used = options.nodeCount > 0 ? used : options.networks(foreignTo: .standard)
      network = try plan.found(families: options.families, among: used, random: .random(in: 0 ... .max))
    } else {
      var recorded: ClusterNetwork = state.network ?? .standard
      if let ranges = state.restoredNodeRanges {
        recorded = try plan.correcting(recorded, nodeRanges: ranges.commaSeparated.compactMap { CIDR($0) })
      }
      network = try plan.resume(recorded)
      // Only warn: the cluster's applications may matter more than a colliding network that appeared later.
      for collision in plan.collisions(of: network, with: options.networks(foreignTo: network))
      where options.nodeCount > 0 {
        say(
          "warning: {collision}; this machine may not reach those addresses until 'martlet down'",
          metadata: ["collision": "\(collision)"])
      }
      if options.nodeCount > 0, let remedy = options.networks(foreignTo: network).leftoverRemedy(in: network) {
        say(
          "warning: {remedy}",
          metadata: ["msg": "a CNI add-on has left network interfaces behind", "remedy": "\(remedy)"])
      }
    }
    try options.checkAddresses(for: network)
    if network.ranges != ClusterNetwork.standard.ranges {
      say(
        "pods get addresses from {pods}, Services from {services}",
        metadata: ["pods": "\(network.pods.flagValue)", "services": "\(network.services.flagValue)"])
    }
    return network
  }

  /// Two nodes can't share a network namespace: they would have one table of rules, and want the same ports.
  private func decideIsolation() -> Bool {
    guard options.nodeCount > 0, !options.flags.isolateNetwork else { return true }
    // A running holder process means that pods still use its namespace. After a reboot there is no holder.
    let former = runDirectory.nodes.first
    let holder = former.map { PartName.of("network", node: $0.name) }
    if former?.slot != nil, runDirectory.processes().contains(where: { $0.name == holder }) { return true }
    let isPortFree = options.overrides("--port", of: "node") || LoopbackSocket.isFree(options.nodePort)
    if isPortFree, MachineNetwork.claim(hadIt: former != nil && former?.slot == nil) { return false }
    say(
      "another node uses this machine's network\(isPortFree ? "" : " or port \(options.nodePort)"): this node "
        + "gets a network namespace, which other machines can't reach")
    return true
  }

  /// The address that is given, or that `AddressPlan` chooses. At boot it may come late.
  private func findAddress(_ state: inout MachineState, isIsolated: Bool) async throws -> IPAddress {
    let given = options.address(isV6: state.network?.isV6 == true).map(AddressPlan.Choice.use)
    var hasTold = false
    while true {
      switch given ?? AddressPlan.choose(state, from: MachineNetwork.survey(for: state), isIsolated: isIsolated) {
      case .use(let address):
        state.address = address.description
        return address
      case .guess(let address): return address
      case .wait: break
      }
      if !hasTold { say("this machine has no address with a route to the other machines; waiting for one") }
      hasTold = true
      if signals.isRaised { throw CancellationError() }
      try await Task.pause(for: .milliseconds(200))
    }
  }

  private static func check(_ address: IPAddress) throws {
    let addresses = MachineNetwork.addresses
    guard address.isLoopback || addresses.contains(address) else {
      throw StartFailure(
        "--advertise-address \(address) is not an address of this machine, which has "
          + addresses.map(\.description).joined(separator: ", ") + "; for a public NAT address, use --node-external-ip")
    }
  }
}
