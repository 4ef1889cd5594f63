import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Netfilter
import Primitives

/// Keeps the ``SourceRules`` in the kernel. They outlive the agent.
actor SourceGuard {
  private enum Limits {
    /// The chains of pods that have ended do no harm, so they are removed only after this many new pods.
    static let additions: Int = 64
    /// How often rules that the kernel has refused are tried again.
    static let retry: Duration = .seconds(30)
  }

  private let rules: SourceRules
  private let runtime: any NodeRuntime
  private let logger: Logger
  /// The links that the next write adds.
  private var pending: Set<SourceRules.Link> = []
  /// The links that were last given to the kernel, whether or not it took them.
  private var links: Set<SourceRules.Link> = []
  /// How many links were added since the bridge's table was replaced; nil if that table's content is unknown.
  private var additions: Int?
  /// The program for the IP families' tables as it should be, and as the kernel last took it.
  private var wanted: String
  private var written: String?
  /// The latest failure for each consequence, which is logged once.
  private var failures: [String: String] = [:]
  /// The most recent write. Each write waits for the previous one, and takes all that is pending by then.
  private var last: Task<Void, Never>?

  /// Nil unless the built-in network connects the pods.
  init?(runtime: any NodeRuntime, logger: Logger) {
    guard let network: PodNetwork = runtime.network else { return nil }
    let rules: SourceRules = SourceRules(
      bridge: runtime.settings.bridge, blocks: network.settings.blocks, services: runtime.settings.serviceBlocks)
    wanted = rules.reversePath
    self.rules = rules
    self.runtime = runtime
    self.logger = logger
  }

  /// Removes the tables, whichever agent made them. A kernel may lack a family.
  static func removeTables(bridge: String) async {
    for family in ["ip", "ip6", "bridge"] {
      try? await NftCommand.run(NftCommand.removal(of: "\(family) \(SourceRules.tableName(bridge: bridge))"))
    }
  }

  /// Returns when the sandbox can send only from its own addresses, or the kernel has refused the rules for that.
  func confine(_ sandbox: SandboxStatus) async {
    guard let link: SourceRules.Link = Self.link(of: sandbox), !links.contains(link) else { return }
    pending.insert(link)
    await write()
  }

  /// Runs until the task is cancelled.
  ///
  /// - Parameter nodes: the cluster's nodes. Until they are listed, the previous agent's source for the Ingress stays.
  func run(nodes: Informer) async {
    let (changes, change) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    nodes.addHandler { event in
      if case .updated(let old, let new) = event, CIDR.allAssigned(to: old) == CIDR.allAssigned(to: new),
        NodeView(old).hasEarlierRelease == NodeView(new).hasEarlierRelease
      {
        return
      }
      change.yield()
    }
    await withDiscardingTaskGroup { group in
      group.addTask { for await _ in NftMonitor.tableRemovals() { await self.restoreMissingTables() } }
      group.addTask { repeat { await self.write() } while (try? await Task.tick(every: Limits.retry)) != nil }
      await nodes.waitUntilSynced()
      for await _ in changes where !Task.isCancelled {
        let all: [NodeView] = nodes.unordered().map(NodeView.init)
        wanted = rules.reversePath + rules.ingressSource(among: all)
        await write()
        // A round's cost grows with the cluster, and so does the rate of changes.
        try? await Task.pause(for: .milliseconds(all.count))
      }
    }
    // A write that ended after the node's clean-up would leave its table behind.
    await last?.value
  }

  private static func link(of sandbox: SandboxStatus) -> SourceRules.Link? {
    let addresses: [IPAddress] = sandbox.addresses.compactMap { IPAddress($0) }
    guard sandbox.isReady, !addresses.isEmpty else { return nil }
    return SourceRules.Link(name: PodNetwork.linkName(sandbox.id), addresses: addresses)
  }

  private func restoreMissingTables() async {
    for block in rules.blocks {
      if await NftCommand.isMissing(chain: "\(rules.table(for: block)) prerouting") { written = nil }
    }
    if additions != nil, await NftCommand.isMissing(chain: "\(rules.linkTable) prerouting") { additions = nil }
    await write()
  }

  private func write() async {
    let task: Task<Void, Never> = Task { [last] in
      await last?.value
      await writeLinks()
      guard case let script = wanted, script != written else { return }
      let consequence: String = "the Ingress keeps the node's address, and pods can forge addresses of other machines"
      written = await apply(script, otherwise: consequence) ? script : nil
    }
    last = task
    await task.value
  }

  private func writeLinks() async {
    let new: Set<SourceRules.Link> = exchange(&pending, with: []).subtracting(links)
    let consequence: String = "this node's pods can forge each other's addresses; load the module nf_tables_bridge"
    if let count = additions, count + new.count <= Limits.additions {
      if new.isEmpty { return }
      additions = count + new.count
      if await apply(rules.adding(links: Array(new)), otherwise: consequence) { return links.formUnion(new) }
    }
    let all: Set<SourceRules.Link> = new.union(runtime.pods().compactMap(Self.link))
    additions = await apply(rules.replacing(links: Array(all)), otherwise: consequence) ? 0 : nil
    links = all
  }

  /// Returns whether the kernel took the program. Pods start all the same, or a kernel without these modules would run
  /// none.
  private func apply(_ script: String, otherwise consequence: String) async -> Bool {
    do {
      try await NftCommand.run(script)
      failures[consequence] = nil
      return true
    } catch {
      if failures.updateValue("\(error)", forKey: consequence) == nil {
        logger.warning(
          "cannot write the rules for source addresses, so {consequence}: {error}",
          metadata: ["consequence": "\(consequence)", "error": "\(error)"])
      }
      return false
    }
  }
}
