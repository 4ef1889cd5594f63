import Netfilter
import Primitives

/// What a userspace proxy serves at one place of this machine: one port of one service at one of its addresses.
struct Frontend: Equatable, Sendable {
  /// Where it listens.
  struct Place: Hashable, Comparable, Sendable, CustomStringConvertible {
    var address: String
    var port: Int
    var transport: ServicePort.Transport

    var description: String { "\(ServicePort.Target(address: address, port: port))/\(transport.rawValue.uppercased())" }
    static func < (a: Self, b: Self) -> Bool {
      (a.address, a.port, a.transport.rawValue) < (b.address, b.port, b.transport.rawValue)
    }
  }

  enum Limits {
    /// How many targets are tried for one connection.
    static let attempts = 8
  }

  /// ``ServicePort/name``, for people.
  var name: String
  /// ``ServicePort/id``: its clients stay with their targets at whichever address they ask.
  var service: String
  /// Where connections go; never empty.
  var targets: [ServicePort.Target]
  var affinitySeconds: Int64?
  /// The networks of those who may come; nil where everybody may.
  var clientNetworks: [String]?
  /// ``ServicePort/lost``.
  var lost: Set<ServicePort.Target> = []

  /// All that rules ask for, but SCTP.
  ///
  /// A service port without targets has no place: where nobody listens, the kernel refuses at once.
  static func all(_ rules: RuleSet) -> [Place: Frontend] {
    var frontends: [Place: Frontend] = [:]
    // Should two services claim one place, the same must win each time.
    for (id, port) in rules.ports.sorted(by: { $0.key > $1.key }) where port.transport != .sctp {
      func add(_ address: String, _ number: Int, _ targets: [ServicePort.Target], _ networks: [String]? = nil) {
        if targets.isEmpty { return }
        frontends[Place(address: address, port: number, transport: port.transport)] = Frontend(
          name: port.name, service: id, targets: targets, affinitySeconds: port.affinitySeconds,
          clientNetworks: networks, lost: port.lost)
      }
      for address in port.externalAddresses {
        add(
          address, port.port, port.externalTargets,
          port.guardedAddresses.contains(address) ? port.clientNetworks : nil)
      }
      for address in port.clusterAddresses { add(address, port.port, port.targets) }
      if let number = port.nodePort {
        add(port.family.anyAddress, number, port.externalTargets, port.guardsNodePort ? port.clientNetworks : nil)
      }
    }
    return frontends
  }

  /// Whom to try for a client, in order: the target that it is to stay with, then others at random.
  func candidates(remembered: ServicePort.Target?) -> [ServicePort.Target] {
    var order = targets.shuffled()
    if let remembered, let index = order.firstIndex(of: remembered) { order.swapAt(0, index) }
    return Array(order.prefix(Limits.attempts))
  }

  func admits(_ client: String) -> Bool {
    guard let clientNetworks else { return true }
    guard let client = IPAddress(client) else { return false }
    return clientNetworks.contains { CIDR($0)?.contains(client) == true }
  }
}
