import HostEnvironment
import Linux
import Logging
import Netfilter
import Primitives

/// Makes a machine lead connections as a rule set says.
public protocol RuleKeeper: Sendable {
  /// - Parameter old: what was applied last; nil at first and after a failure, when nothing is known.
  /// - Throws: when the machine didn't take the rules; then all of them are applied anew.
  func apply(_ rules: RuleSet, after old: RuleSet?) async throws

  /// Whether what was applied is still there: on a machine others may clear all rules.
  func isIntact(_ rules: RuleSet) async -> Bool

  /// Yields when it is worth asking ``isIntact(_:)``.
  func removals() -> AsyncStream<Void>

  /// Takes away all that was applied.
  func remove() async
}

extension RuleKeeper {
  public func isIntact(_ rules: RuleSet) async -> Bool { true }
  public func removals() -> AsyncStream<Void> { AsyncStream { $0.finish() } }
}

/// Rules that the kernel follows: each change is one nftables transaction.
public struct NftablesRules: RuleKeeper {
  /// When waiting clients are challenged a second time: a packet may be lost, and kernels limit their answers a second.
  private static let secondChallenge: Duration = .seconds(1)

  private let network: NftScript.Network
  private let log: Logger
  private let run: @Sendable (String) async throws -> Void

  /// - Parameter run: hands a program to the kernel, as a whole or not at all.
  public init(
    _ network: NftScript.Network, log: Logger, run: @escaping @Sendable (String) async throws -> Void = NftCommand.run
  ) {
    self.network = network
    self.log = log
    self.run = run
  }

  public func apply(_ rules: RuleSet, after old: RuleSet?) async throws {
    let (written, wanted) = (old.map(families) ?? [], families(rules))
    if old == nil { await LoopbackRouting.turnOffLeftover(of: NftScript.table(.v4), run: run) }
    var script = ""
    for family in wanted {
      if let old, written.contains(family) {
        script += NftScript.change(from: old, to: rules, family)
        continue
      }
      var listing = ""
      if rules.ports.values.contains(where: { $0.affinitySeconds != nil }) {
        listing = (try? await NftCommand.list(table: NftScript.table(family))) ?? ""
      }
      script += NftScript.full(rules, network, family, replacing: listing)
    }
    if !script.isEmpty { try await run(script) }
    if written != wanted, !wanted.contains(.v6) {
      try? await run(NftCommand.removal(of: NftScript.table(.v6)))
      if rules.hasV6 { log.warning("IPv6 Services are not routed on this node: its kernel has no IPv6") }
    }
    // Who served to the end of the flows that it had may be gone now, though no rule named it any more.
    let stale = StaleFlows(from: old, to: rules, machine: Machine.addresses())
    guard !stale.isEmpty else { return }
    do {
      try await Self.clear(stale)
    } catch {
      log.warning("cannot clear stale connections: {error}", metadata: ["error": "\(error)"])
    }
  }

  /// The families that get a table. An IPv4 cluster needs no IPv6 of the kernel.
  private func families(_ rules: RuleSet) -> [IPFamily] {
    network.pods.contains(where: \.isV6) || rules.hasV6 && IPFamily.kernelHasV6 ? [.v4, .v6] : [.v4]
  }

  public func isIntact(_ rules: RuleSet) async -> Bool {
    for family in families(rules) {
      if await NftCommand.isMissing(chain: "\(NftScript.table(family)) services", run: run) { return false }
    }
    return true
  }

  public func removals() -> AsyncStream<Void> { NftMonitor.tableRemovals() }

  public func remove() async { try? await Self.removeAll(run: run) }

  /// Removes the Services' tables alone.
  public static func removeServices() async throws {
    await LoopbackRouting.turnOffLeftover(of: NftScript.table(.v4))
    try await NftCommand.run(NftCommand.removal(of: NftScript.table(.v4)))
    try? await NftCommand.run(NftCommand.removal(of: NftScript.table(.v6)))
  }

  /// Takes away every table that a proxy makes, whichever proxy made it.
  public static func removeAll(run: (String) async throws -> Void = NftCommand.run) async throws {
    // Before its guard goes.
    LoopbackRouting.turnOff(interface: "all")
    func removal(_ family: IPFamily) -> String {
      NftCommand.removal(of: NftScript.table(family)) + NftCommand.removal(of: PolicyScript.table(family))
    }
    try await run(removal(.v4))
    // A kernel may lack these families.
    try? await run(removal(.v6))
    try? await run(NftCommand.removal(of: PolicyScript.bridgeTable))
  }

  /// Without its conntrack entry, a flow's next packet goes to a live endpoint. That endpoint takes a datagram or a
  /// repeated SYN, and resets an established connection.
  private static func clear(_ stale: StaleFlows) async throws {
    let connections = try await Disk.onThread {
      let connections = try ConntrackTable.removeFlows { stale.contains($0) }.filter(\.isConnected)
      try ChallengeSegment.send(to: connections)
      return connections
    }
    if connections.isEmpty { return }
    Task {
      try? await Task.pause(for: secondChallenge)
      try? await Disk.onThread { try ChallengeSegment.send(to: connections) }
    }
  }
}
