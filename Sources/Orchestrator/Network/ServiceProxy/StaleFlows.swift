import Netfilter
import Primitives

/// Which UDP flows a change of the rules has left behind: those to a service's address that are answered by
/// somebody who doesn't serve it any more.
///
/// Whoever still serves keeps the flows that it has, as TCP's connections go on, though new ones may be led elsewhere. A
/// flow that began when the service had nobody counts as left behind, too: its packets went nowhere, and would go on so.
///
/// A TCP or SCTP connection is stale only if its endpoint is ``ServicePort/lost``: nobody is there to end it.
struct StaleFlows: Sendable {
  private struct Place: Hashable {
    var address: IPAddress
    var port: UInt16
  }

  /// By the place that UDP clients send to: who may answer.
  private var answers: [Place: Set<Place>] = [:]
  /// By protocol and the place that clients connect to: the endpoints that this change gives up.
  private var lost: [ConntrackTable.Transport: [Place: Set<Place>]] = [:]
  /// Who sends to another machine's port may mean something of its own there.
  private let machine: Set<IPAddress>

  var isEmpty: Bool { answers.isEmpty && lost.isEmpty }

  /// - Parameters:
  ///   - old: what was applied last; nil where nobody knows, and flows may be as old as they like.
  ///   - machine: the addresses of this machine.
  init(from old: RuleSet?, to new: RuleSet, machine: some Sequence<IPAddress>) {
    self.machine = Set(machine)
    for id in Set(new.ports.keys).union(old?.ports.keys ?? [:].keys) {
      let (before, after) = (old?.ports[id], new.ports[id])
      if let after, after.transport != .udp, !after.lost.isSubset(of: before?.lost ?? []) {
        let places = after.lost.compactMap { Self.place($0.address, $0.port) }
        for asked in Self.places(of: after) {
          lost[after.transport == .tcp ? .tcp : .sctp, default: [:]][asked, default: []].formUnion(places)
        }
      }
      guard (after ?? before)?.transport == .udp else { continue }
      let serving = after?.serving ?? []
      if old != nil {
        let served = before?.serving ?? []
        // Who only came doesn't concern those that others serve.
        let hasChanged: Bool = served.isEmpty ? !serving.isEmpty : !served.isSubset(of: serving)
        // A client may have sent to an address or a node port before the service had it.
        let hasMoved: Bool =
          before?.clusterAddresses != after?.clusterAddresses || before?.nodePort != after?.nodePort
          || before?.externalAddresses != after?.externalAddresses
        guard hasChanged || hasMoved && !serving.isEmpty else { continue }
      }
      let places = Set(serving.compactMap { Self.place($0.address, $0.port) })
      for port in [before, after].compactMap(\.self) {
        for asked in Self.places(of: port) { answers[asked, default: []].formUnion(places) }
      }
    }
  }

  func contains(_ flow: ConntrackTable.Flow) -> Bool {
    guard let table = flow.transport == .udp ? answers : lost[flow.transport] else { return false }
    var listed = table[Place(address: flow.destination, port: flow.destinationPort)]
    if listed == nil, machine.contains(flow.destination) {
      listed = table[Place(address: IPAddress(0, isV6: flow.destination.isV6), port: flow.destinationPort)]
    }
    guard let isListed = listed?.contains(Place(address: flow.replySource, port: flow.replySourcePort)) else {
      return false
    }
    return flow.transport == .udp ? !isListed : isListed
  }

  /// Where clients reach a port. A node port has its family's unspecified address.
  private static func places(of port: ServicePort) -> [Place] {
    let node = port.nodePort.flatMap { place(port.family.anyAddress, $0) }
    return ((port.clusterAddresses + port.externalAddresses).map { place($0, port.port) } + [node]).compactMap(\.self)
  }

  private static func place(_ address: String, _ port: Int) -> Place? {
    guard let address = IPAddress(address), let port = UInt16(exactly: port) else { return nil }
    return Place(address: address, port: port)
  }
}
