import Dispatch
import Linux
import Logging
import Netfilter

/// Makes a machine lead connections as a rule set says.
public protocol RuleKeeper: Sendable {
  /// - Parameter old: what was applied last; nil at first and after a failure, when nothing is known.
  /// - Throws: when the machine didn't take the rules; then all of them are applied anew.
  func apply(_ rules: RuleSet, after old: RuleSet?) async throws

  /// Whether what was applied is still there: on a machine others may clear all rules.
  func isIntact() async -> Bool

  /// Yields when it is worth asking ``isIntact()``.
  func removals() -> AsyncStream<Void>

  /// Takes away all that was applied.
  func remove() async
}

extension RuleKeeper {
  public func isIntact() async -> Bool { true }
  public func removals() -> AsyncStream<Void> { AsyncStream { $0.finish() } }
}

/// Rules that the kernel follows: each change is one nftables transaction.
public struct NftablesRules: RuleKeeper {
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
    var listing = ""
    if old == nil, rules.ports.values.contains(where: { $0.affinitySeconds != nil }) {
      listing = (try? await NftCommand.list(table: NftScript.table)) ?? ""
    }
    let script =
      old.map { NftScript.change(from: $0, to: rules) } ?? NftScript.full(rules, network, replacing: listing)
    if !script.isEmpty { try await run(script) }
    // Only now is the guard there. Targets on other nodes may be behind any interface.
    if network.servesLoopback, rules.usesLoopback, old?.usesLoopback != true, !LoopbackRouting.set(true) {
      log.warning("node ports may not answer at 127.0.0.1: net.ipv4.conf.all.route_localnet can't be set")
    }
    // Who served to the end of the flows that it had may be gone now, though no rule named it any more.
    let stale = StaleFlows(from: old, to: rules, machine: LocalAddresses.current())
    guard !stale.isEmpty else { return }
    do {
      try await Self.clear(stale)
    } catch {
      log.warning("cannot clear stale UDP conntrack entries: {error}", metadata: ["error": "\(error)"])
    }
  }

  public func isIntact() async -> Bool { await !NftCommand.isMissing(chain: "\(NftScript.table) services", run: run) }

  public func removals() -> AsyncStream<Void> { NftMonitor.tableRemovals() }

  public func remove() async { try? await Self.removeAll(run: run) }

  /// Takes away every table that a proxy makes, whichever proxy made it.
  public static func removeAll(run: (String) async throws -> Void = NftCommand.run) async throws {
    // Before its guard goes.
    LoopbackRouting.set(false)
    try await run(NftCommand.removal(of: NftScript.table) + NftCommand.removal(of: PolicyScript.table))
    // A kernel may lack that family.
    try? await run(NftCommand.removal(of: PolicyScript.bridgeTable))
  }

  /// Reads the kernel's whole table, on a thread that may block.
  private static func clear(_ stale: StaleFlows) async throws {
    try await withCheckedThrowingContinuation {
      (continuation: CheckedContinuation<Void, any Error>) in
      DispatchQueue.global().async {
        continuation.resume(
          with: Result { _ = try ConntrackTable.removeFlows { stale.contains($0) } })
      }
    }
  }
}
