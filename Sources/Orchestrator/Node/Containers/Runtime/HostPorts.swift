import KubeAPI
import Linux
import Netfilter
import Primitives

/// A port of the node that leads to a pod.
public struct HostPort: Sendable, Hashable {
  public enum Transport: String, Sendable {
    case tcp, udp, sctp
  }
  /// The node address on which the port is open; nil for all IPv4 addresses, `::` for all IPv6 addresses.
  public var address: IPAddress?
  public var port: UInt16
  public var containerPort: UInt16
  public var transport: Transport

  public init(address: IPAddress?, port: UInt16, containerPort: UInt16, transport: Transport) {
    self.address = address
    self.port = port
    self.containerPort = containerPort
    self.transport = transport
  }

  var family: IPFamily { address.map { IPFamily($0) } ?? .v4 }
  /// Nil for all addresses of its family.
  var singleAddress: IPAddress? { address?.number == 0 ? nil : address }

  var json: Value {
    [
      "address": Value(address?.description), "port": Value(port),
      "containerPort": Value(containerPort), "protocol": Value(transport.rawValue),
    ]
  }

  init?(json value: Value) {
    guard let port = value["port"].int.flatMap({ UInt16(exactly: $0) }), port > 0,
      let own = value["containerPort"].int.flatMap({ UInt16(exactly: $0) }), own > 0,
      let transport = value["protocol"].string.flatMap(Transport.init(rawValue:))
    else { return nil }
    self.init(
      address: value["address"].string.flatMap { IPAddress($0) }, port: port, containerPort: own,
      transport: transport)
  }
}

/// Forwards the node's ports to pods, with one small nftables table for each family. Every change rewrites the whole
/// table.
///
/// ```
/// table ip martlet-hostports, ip6 martlet-hostports
///   prerouting, output ──▶ chain ports: two maps from a port (of one address, or of any of the node's)
///                          to a pod's address and port
///   postrouting        ──▶ masquerade a pod that reaches itself, and what comes from the node's loopback
///   loopback…              route connections to 127.0.0.1 (``LoopbackRouting``)
/// ```
///
/// The client's source address is preserved. The bit `0x8000` in the packet's mark signals this to the service proxy of
/// an earlier release.
public actor HostPortTable {
  private static func table(_ family: IPFamily) -> String { "\(family) martlet-hostports" }

  private var pods: [SandboxID: (addresses: [IPAddress], ports: [HostPort])] = [:]
  /// Whether a pod with host ports has had an IPv6 address. Until then the kernel may lack that family.
  private var hasV6: Bool = false
  private let bridge: String
  private let apply: @Sendable (String) async throws -> Void
  /// The most recent write. Each write waits for the previous one, so that writes are applied in order.
  private var last: Task<Void, any Error>?

  package init(
    bridge: String, apply: @escaping @Sendable (String) async throws -> Void = NftCommand.run
  ) {
    self.bridge = bridge
    self.apply = apply
  }

  /// Removes the tables, whichever agent made them.
  public static func removeTables() async throws {
    try await NftCommand.run(NftCommand.removal(of: table(.v4)))
    try? await NftCommand.run(NftCommand.removal(of: table(.v6)))
  }

  /// Rebuilds the tables for the sandboxes of an earlier run.
  func restore(_ known: [(id: SandboxID, addresses: [IPAddress], ports: [HostPort])]) async throws {
    for pod in known where !pod.ports.isEmpty { pods[pod.id] = (pod.addresses, pod.ports) }
    // Releases before 0.5 turned this on.
    LoopbackRouting.turnOff(interface: bridge)
    guard NftCommand.path != nil else { return }
    try await write()
    if !hasV6 { try? await apply(NftCommand.removal(of: Self.table(.v6))) }
  }

  /// Opens the ports of each IP family in which the pod has an address.
  ///
  /// - Throws: ``RuntimeError`` with code `network` if the kernel rejects the rules; the pod's ports are then not
  ///   recorded either.
  func open(_ ports: [HostPort], to addresses: [IPAddress], for id: SandboxID) async throws {
    guard !ports.isEmpty else { return }
    pods[id] = (addresses, ports)
    do { try await write() } catch {
      pods[id] = nil
      throw RuntimeError(.network, "opening the pod's host ports: \(error)").caused(by: error)
    }
    // Remove stale conntrack entries, or a UDP client that keeps sending would still reach the port's previous pod.
    guard ports.contains(where: { $0.transport == .udp }) else { return }
    let node = Set(Machine.addresses())
    _ = try? await Disk.onThread {
      try ConntrackTable.removeFlows { flow in addresses.contains { Self.isStale(flow, ports, $0, node: node) } }
    }
  }

  /// Whether a UDP flow to one of a pod's host ports is answered from an address other than the pod's.
  static func isStale(
    _ flow: ConntrackTable.Flow, _ ports: [HostPort], _ address: IPAddress, node: Set<IPAddress>
  ) -> Bool {
    let asked = flow.destination
    return flow.transport == .udp && asked.isV6 == address.isV6 && flow.replySource != address && node.contains(asked)
      && ports.contains {
        $0.transport == .udp && $0.port == flow.destinationPort && $0.family == IPFamily(asked)
          && ($0.singleAddress ?? asked) == asked
      }
  }

  /// Rewrites the table if another program has flushed the machine's rules.
  public func repair() async {
    for family in IPFamily.allCases where isUsed(family) {
      if await NftCommand.isMissing(chain: "\(Self.table(family)) ports", run: apply) { try? await write() }
    }
  }

  private func isUsed(_ family: IPFamily) -> Bool {
    pods.values.contains { pod in
      pod.addresses.contains { IPFamily($0) == family } && pod.ports.contains { $0.family == family }
    }
  }

  func close(_ id: SandboxID) async {
    guard pods.removeValue(forKey: id) != nil else { return }
    try? await write()
  }

  private func write() async throws {
    hasV6 = hasV6 || isUsed(.v6)
    let (before, apply, bridge) = (last, apply, bridge)
    let families: [IPFamily] = hasV6 ? [.v4, .v6] : [.v4]
    let script = families.map { Self.script(Array(pods.values), bridge: bridge, $0) }.joined()
    let task = Task {
      _ = await before?.result
      try await apply(script)
    }
    last = task
    try await task.value
  }

  /// The whole table as a program; its removal if there is nothing in it.
  static func script(
    _ pods: [(addresses: [IPAddress], ports: [HostPort])], bridge: String, _ ip: IPFamily = .v4
  ) -> String {
    let (table, address) = (table(ip), ip.addressType)
    var lines = ["add table \(table)", "delete table \(table)"]
    var anywhere: [String: String] = [:]
    var addressed: [String: String] = [:]
    var hairpins: Set<String> = []
    for pod in pods {
      guard let own = pod.addresses.first(where: { IPFamily($0) == ip }) else { continue }
      for port in pod.ports where port.family == ip {
        if let address = port.singleAddress {
          let match: String = "\(ip) daddr \(address) meta l4proto \(port.transport.rawValue) th dport \(port.port)"
          addressed[match] = (ip == .v6 ? "[\(own)]" : "\(own)") + ":\(port.containerPort)"
        } else {
          anywhere["\(port.transport.rawValue) . \(port.port)"] = "\(own) . \(port.containerPort)"
        }
        hairpins.insert("\(own) . \(own)")
      }
    }
    guard !hairpins.isEmpty else { return lines.map { $0 + "\n" }.joined() }
    lines.append("add table \(table)")
    func container(_ kind: String, _ name: String, _ type: String, _ elements: [String]) {
      lines.append("add \(kind) \(table) \(name) { type \(type) ; }")
      if !elements.isEmpty {
        lines.append(
          "add element \(table) \(name) { \(elements.sorted().joined(separator: ", ")) }")
      }
    }
    container(
      "map", "anywhere", "inet_proto . inet_service : \(address) . inet_service",
      anywhere.map { "\($0.key) : \($0.value)" })
    container("set", "hairpin", "\(address) . \(address)", Array(hairpins))
    // Older kernels don't take a map for a set.
    container("set", "anywhereKeys", "inet_proto . inet_service", Array(anywhere.keys))
    if ip == .v4 { lines += LoopbackRouting.chains(in: table) }
    let mark = "meta mark set meta mark or 0x8000"
    lines += ["add chain \(table) ports", "add rule \(table) ports fib daddr type != local return"]
    // These are rules, because nft 0.9.8 refuses a map whose keys have more parts than its values.
    lines += addressed.map { "add rule \(table) ports \($0.key) \(mark) dnat to \($0.value)" }.sorted()
    lines += [
      // The machine's resolver listens at 127.0.0.53.
      "add rule \(table) ports \(ip) daddr \(ip == .v6 ? IPFamily.unroutableV6 : "127.0.0.2-127.255.255.255") return",
      "add rule \(table) ports meta l4proto . th dport @anywhereKeys \(mark)",
      "add rule \(table) ports meta l4proto { tcp, udp, sctp } dnat \(ip) addr . port to "
        + "meta l4proto . th dport map @anywhere",
      // Before the service proxy's chains.
      "add chain \(table) prerouting { type nat hook prerouting priority -101 ; }",
      // Host ports must not capture the pods' queries to the name server at the bridge's address.
      "add rule \(table) prerouting iifname \"\(bridge)\" th dport 53 fib daddr . iif type local return",
      "add rule \(table) prerouting jump ports",
      "add chain \(table) output { type nat hook output priority -101 ; }",
      "add chain \(table) postrouting { type nat hook postrouting priority 99 ; }",
      "add rule \(table) postrouting \(ip) saddr . \(ip) daddr @hairpin masquerade",
    ]
    let jump: String = "jump ports"
    let output: [String] = ip == .v4 ? LoopbackRouting.outputRules(around: jump) : [jump]
    lines += output.map { "add rule \(table) output \($0)" }
    if ip == .v4 { lines.append("add rule \(table) postrouting oifname \"\(bridge)\" ip saddr 127.0.0.0/8 masquerade") }
    return lines.map { $0 + "\n" }.joined()
  }
}
