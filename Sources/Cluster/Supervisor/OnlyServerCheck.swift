import ClusterPlan
import KubeClient
import Machines
import Primitives

/// Follows an `OnlyServerPlan`, before the start replaces the address that the machine remembers.
enum OnlyServerCheck {
  /// - Throws: if the machine must not start.
  static func run(_ options: UpOptions, joining request: JoinRequest?) async throws {
    let directory: String = options.directory
    // The copy of a machine with an external store shares that store.
    guard options.foreignStore == nil else { return }
    try CopyMark.check(in: directory)
    let state: MachineState = try MachineState(directory: directory)
    let last: IPAddress? = state.apiServerURL.flatMap { Kubeconfig.Server(url: $0) }.flatMap { IPAddress($0.host) }
    let plan: OnlyServerPlan = OnlyServerPlan(
      state, try HistoryPlan(directory: directory).record,
      hasMoved: last.map { !state.isLocalOnly($0) && !MachineNetwork.addresses.contains($0) } ?? false,
      join: request?.token == nil ? nil : request?.server.description)
    guard !plan.servers.isEmpty else { return }
    switch plan.decide(await HistoryProbe(directory: directory, state).ask(plan.servers)) {
    case .start: return
    case .isCopy(let url): throw CopyMark.set(in: directory, original: Kubeconfig.Server(url: url)?.host ?? url)
    case .cannotJoin:
      throw StartFailure(
        "cannot join: \(directory) holds the keys of a cluster's only server, and would run a second cluster. If this "
          + "machine is a copy, \(HistoryAdvice(directory: directory).leaveAndJoin). If it is that server, start it "
          + "without --join")
    }
  }
}
