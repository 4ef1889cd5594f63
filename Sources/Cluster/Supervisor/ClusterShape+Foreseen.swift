import ClusterPlan
import Machines
import Primitives

extension ClusterShape {
  /// The shape that a start is likely to have. Changes nothing on the machine.
  ///
  /// A machine that has yet to join doesn't know the cluster's ranges and pod network, so nothing is tied to those.
  private static func foreseen(_ options: UpOptions) -> ClusterShape {
    var state: MachineState = (try? MachineState(directory: options.directory)) ?? MachineState()
    let isNew: Bool = state.isNewCluster(directory: options.directory)
    if let join = options.join, !join.isControlPlane, isNew { state.workerOf = "\(join.server)" }
    let plan: RangePlan = options.rangePlan(isWorker: state.workerOf != nil)
    if !isNew {
      state.network = try? plan.resume(state.network ?? .standard)
    } else {
      state.network = options.join == nil ? try? plan.found(families: options.families, among: [], random: 0) : nil
    }
    state.firstNode = state.firstNode(count: options.nodeCount, baseName: options.nodeName ?? "node") { _ in false }
    return ClusterShape(
      options, state: state, history: HistoryRecord(), address: foreseenAddress(options, state), bridge: nil,
      isIsolated: false)
  }

  /// The arguments that a start is likely to give the first process of each part.
  public static func foreseenArguments(_ options: UpOptions) -> [String: [String]] {
    let shape: ClusterShape = foreseen(options)
    let state: MachineState = shape.state
    var lines: [[String]] = shape.members.prefix(1).map(shape.storeArguments)
    if !shape.isWorker {
      lines += [shape.apiServerArguments(0), shape.schedulerArguments(0)]
      lines.append(shape.controllerArguments(0) + (state.network == nil ? ["--allocate-node-cidrs=false"] : []))
    }
    if let node: Node = shape.nodes.first {
      let mode: [String] = state.network.map { ["--pod-network=\($0.agent["pod-network"] ?? "auto")"] } ?? []
      lines += [shape.agentArguments(node) + mode, shape.proxyArguments(node)]
      lines += ["dns", "ingress"].map { shape.handoverArguments($0, node) }
    }
    return Dictionary(uniqueKeysWithValues: lines.map { ($0[0], Array($0.dropFirst())) })
  }

  /// The ports that a start is likely to open in the machine's network, and without which their parts exit.
  public static func foreseenPorts(_ options: UpOptions) -> [NeededPort] {
    let shape: ClusterShape = foreseen(options)
    // A machine that joins runs only one member.
    var lines: [[String]] = shape.members.prefix(options.join == nil ? .max : 1).map(shape.storeArguments)
    lines += shape.apiPorts.indices.map(shape.apiServerArguments)
    if !shape.isWorker { lines += [shape.schedulerArguments(0), shape.controllerArguments(0)] }
    if !options.flags.isolateNetwork { lines += shape.nodes.prefix(1).map(shape.agentArguments) }
    return lines.flatMap { NeededPort.all(in: $0 + (options.extra[$0[0]] ?? [])) }
  }

  private static func foreseenAddress(_ options: UpOptions, _ state: MachineState) -> IPAddress {
    let choice: AddressPlan.Choice =
      options.address(isV6: state.network?.isV6 == true).map(AddressPlan.Choice.use)
      ?? AddressPlan.choose(state, from: MachineNetwork.survey(for: state), isIsolated: options.nodeCount == 0)
    switch choice {
    case .use(let address), .guess(let address):
      if !address.isLoopback || options.nodeCount == 0 { return address }
    case .wait: break
    }
    // The address of the bridge, or one that comes later, is unknown. Any other gives the parts the same flags.
    return (state.network ?? .standard).pods[0][1]
  }
}

extension UpOptions {
  /// For each IP family of a new cluster, whether it is IPv6.
  var families: [Bool] { addresses.isEmpty ? [MachineNetwork.lacksIPv4] : addresses.map(\.isV6) }
}
