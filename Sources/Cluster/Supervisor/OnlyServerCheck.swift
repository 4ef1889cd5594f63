import ClusterPlan
import HTTP1Client
import KubeClient
import Machines
import Primitives

/// Follows an `OnlyServerPlan`, before the start replaces the address that the machine remembers.
enum OnlyServerCheck {
  /// Usually nobody holds the virtual IP, and each start waits this long. A holder is on the same LAN.
  private static let virtualIPTimeout: Duration = .milliseconds(300)

  /// - Throws: if the machine must not start.
  static func run(_ options: UpOptions, joining request: JoinRequest?) async throws {
    let directory: String = options.directory
    // The copy of a machine with an external store shares that store.
    guard options.foreignStore == nil else { return }
    try CopyMark.check(in: directory)
    let state: MachineState = try MachineState(directory: directory)
    let last: IPAddress? = state.apiServerURL.flatMap { Kubeconfig.Server(url: $0) }.flatMap { IPAddress($0.host) }
    let virtualServer: String? = await heldVirtualServer(of: state)
    let plan: OnlyServerPlan = OnlyServerPlan(
      state, try HistoryPlan(directory: directory).record,
      hasMoved: last.map { !state.isLocalOnly($0) && !MachineNetwork.addresses.contains($0) } ?? false,
      join: request?.token == nil ? nil : request?.server.description, virtualServer: virtualServer)
    guard !plan.servers.isEmpty else { return }
    switch plan.decide(await HistoryProbe(directory: directory, state).ask(plan.servers)) {
    case .start:
      guard let left: String = plan.leftServer else { return }
      // A full disk must not stop the start.
      try? MachineState.update(in: directory) { $0.noteLeaving(left, now: HistoryRecord.now) }
    case .isCopy(let url): throw CopyMark.set(in: directory, original: Kubeconfig.Server(url: url)?.host ?? url)
    case .cannotJoin:
      throw StartFailure(
        "cannot join: \(directory) holds the keys of a cluster's only server, and would run a second cluster. If this "
          + "machine is a copy, \(HistoryAdvice(directory: directory).leaveAndJoin). If it is that server, start it "
          + "without --join")
    }
  }

  /// Nil unless another machine accepts connections at the virtual IP.
  private static func heldVirtualServer(of state: MachineState) async -> String? {
    guard !state.hasPeers, let address: IPAddress = state.network?.virtualIP,
      !MachineNetwork.addresses.contains(address)
    else { return nil }
    let host: String = address.description
    let port: Int = state.apiPort
    // An attempt to connect can't be cancelled, so it runs in a task that nobody waits for.
    let (results, sink) = AsyncStream.makeStream(of: Bool.self)
    Task {
      sink.yield(await HTTPProbe.isListening(host: host, port: port))
      sink.finish()
    }
    let isHeld: Bool? = await within(virtualIPTimeout) { await results.first { _ in true } } ?? nil
    return isHeld == true ? state.virtualServer : nil
  }
}
