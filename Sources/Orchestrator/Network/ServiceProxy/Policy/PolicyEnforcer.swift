import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Netfilter
import NodeNetwork
import Primitives
import Synchronization

/// Keeps a node's packet filter in sync with the cluster's network policies.
///
/// ```
/// policies, pods, namespaces ──▶ PolicyPlan ──▶ compare ──▶ PolicyScript: one transaction
/// ```
///
/// Pods and all nodes are watched only while there is a policy. Nothing is written before all caches are filled, so the
/// rules of an earlier proxy hold until then. A policy that can't be enforced is reported in the log and in an event.
public final class PolicyEnforcer: Sendable {
  enum Limits {
    /// The pause after a write, in which changes collect. A starting pod waits for the next one.
    static let collect = Duration.milliseconds(10)
    /// The longest pause between two attempts that the kernel refuses.
    static let retry = Duration.seconds(30)
    /// The interval between checks that the rules are still in the kernel.
    static let check = Duration.seconds(30)
    /// The part of nft's complaint that goes into an event.
    static let eventCharacters = 600
  }

  private let nodeName: String
  private let hasNftables: Bool
  private let client: APIClient
  private let log: Logger
  private let events: EventRecorder
  private let policies: Informer
  /// This node's object alone, for its pod CIDR.
  private let nodes: Informer
  /// Whether an nftables table was deleted since the last check that the rules are still in the kernel.
  private let isInDoubt = Atomic(false)
  /// The policies that have changed since the last compilation.
  private let changedPolicies: Mutex<Set<ObjectKey>> = Mutex([])
  private let signals: AsyncStream<Void>
  private let signal: AsyncStream<Void>.Continuation

  /// - Parameter hasNftables: false for a proxy that can't write nftables rules, and can only warn.
  public init(nodeName: String, hasNftables: Bool, client: APIClient, log: Logger) {
    self.nodeName = nodeName
    self.hasNftables = hasNftables
    self.client = client
    self.log = log
    events = EventRecorder(client: client, component: "network-policy-controller", host: nodeName, log: log)
    policies = Informer(.networkPolicies, client: client, log: log)
    nodes = Informer(.nodes, client: client, fieldSelector: FieldSelector.text(name: nodeName), log: log)
    (signals, signal) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  /// Runs until the task is cancelled.
  public func run(removesRulesOnExit: Bool = false) async {
    nodes.addHandler { [signal] change in
      if case .updated(let old, let new) = change, CIDR.allAssigned(to: old) == CIDR.allAssigned(to: new) { return }
      signal.yield()
    }
    await withTaskGroup(of: Void.self) { group in
      group.addTask { [client, log] in
        let without = "this proxy enforces no network policy"
        if await client.waitUntilAllowed(toList: .networkPolicies, without: without, log: log) {
          await self.policies.run()
        }
      }
      group.addTask { await self.nodes.run() }
      group.addTask { await self.keepRules() }
      guard hasNftables else { return }
      group.addTask { while (try? await Task.tick(every: Limits.check)) != nil { self.doubt() } }
      group.addTask { for await _ in NftMonitor.tableRemovals() { self.doubt() } }
    }
    if removesRulesOnExit { await removeRules() }
  }

  /// Removes the rules, whichever proxy wrote them.
  public func removeRules() async {
    if hasNftables { try? await write(DualPolicyRules(), after: nil) }
  }

  private func doubt() {
    isInDoubt.store(true, ordering: .sequentiallyConsistent)
    signal.yield()
  }

  private func keepRules() async {
    await policies.waitUntilSynced()
    await nodes.waitUntilSynced()
    // Add the handler only after the sync: it then gets all objects at once, so the first compilation has every policy.
    policies.addHandler { change in
      self.changedPolicies.withLock { _ = $0.insert(ObjectKey(change.object)) }
      self.signal.yield()
    }
    var plans: [IPFamily: PolicyPlan] = [:]
    var subjects: PolicySubjects?
    var written: DualPolicyRules?
    var backoff = Backoff(first: .milliseconds(100), last: Limits.retry)
    signal.yield()
    for await _ in signals {
      let rules = await compile(&plans, &subjects)
      // If the wait for the caches was cancelled, the rules are incomplete.
      if Task.isCancelled { return }
      if isInDoubt.exchange(false, ordering: .sequentiallyConsistent), let last = written, await !isIntact(last) {
        log.warning("the network policy rules were removed externally; rewriting them")
        written = nil
      }
      if rules == written { continue }
      guard hasNftables else {
        let untold = rules.policies.subtracting(written?.policies ?? [])
        complain(of: untold, "Not enforced on node \(nodeName): that needs a proxy with root and --proxy-mode nftables")
        written = rules
        continue
      }
      do {
        try await write(rules, after: written)
        if written == nil, !rules.isEmpty {
          log.info("{count} network policies isolate pods of this node", metadata: ["count": "\(rules.policies.count)"])
        }
        written = rules
        backoff.reset()
        try? await Task.pause(for: Limits.collect)
      } catch {
        // An incremental update may fail where a full rewrite succeeds, so only a failed full rewrite is reported.
        if written == nil {
          log.error("cannot apply the network policy rules: {error}", metadata: ["error": "\(error)"])
          complain(of: rules.policies, "Not enforced on node \(nodeName), whose kernel refuses the rules: \(error)")
          try? await Task.pause(for: backoff.next())
        }
        written = nil
        signal.yield()
      }
    }
  }

  /// - Parameter subjects: created when the first policy appears, and released when the last one is deleted.
  private func compile(
    _ plans: inout [IPFamily: PolicyPlan], _ subjects: inout PolicySubjects?
  ) async -> DualPolicyRules {
    let changed = changedPolicies.withLock { keys in
      defer { keys = [] }
      return keys
    }
    for key in changed {
      let policy = policies.get(key)
      for family in IPFamily.allCases { plans[family, default: PolicyPlan()].update(key, to: policy) }
    }
    guard plans.values.contains(where: \.hasPolicies) else {
      (plans, subjects) = ([:], nil)
      return DualPolicyRules()
    }
    let current = subjects ?? PolicySubjects(node: nodeName, client: client, log: log) { [signal] in signal.yield() }
    subjects = current
    let node = nodes.list().first ?? .null
    let isCurrent: Bool =
      !current.needsSnapshot && plans.allSatisfy { $0.value.podCIDR == CIDR(podsOf: node, $0.key) }
      && current.takePodChanges().allSatisfy { old, new in
        IPFamily.allCases.allSatisfy { plans[$0]?.replace(old, by: new) == true }
      }
    if !isCurrent {
      let (pods, namespaces, all) = await current.snapshot()
      for family in IPFamily.allCases {
        plans[family]?.update(
          PolicyCompiler(
            pods: pods, namespaces: namespaces, nodes: all, node: nodeName, podCIDR: CIDR(podsOf: node, family),
            family: family))
      }
    }
    return DualPolicyRules(v4: plans[.v4, default: PolicyPlan()].rules(), v6: plans[.v6, default: PolicyPlan()].rules())
  }

  private func isIntact(_ rules: DualPolicyRules) async -> Bool {
    for family in IPFamily.allCases where !rules[family].isEmpty {
      if await NftCommand.isMissing(chain: "\(PolicyScript.table(family)) forward") { return false }
    }
    return true
  }

  private func write(_ rules: DualPolicyRules, after old: DualPolicyRules?) async throws {
    if old == nil, rules.v6.isEmpty { try? await NftCommand.run(NftCommand.removal(of: PolicyScript.table(.v6))) }
    let script = PolicyScript.change(from: old, to: rules)
    if script.isEmpty { return }
    if nodes.list().contains(where: { NameServerLink.address(of: $0) != nil }), !Disk.exists("/proc/sys/net/bridge") {
      complain(
        of: rules.policies.subtracting(old?.policies ?? []),
        "Enforced on node \(nodeName) for routed packets only: its kernel lacks br_netfilter, so pods on a CNI "
          + "plugin's bridge can reach each other despite the policy")
    }
    do {
      try await NftCommand.run(script)
    } catch {
      let lesser = PolicyScript.change(from: old, to: rules, hasBridgeFamily: false)
      if lesser == script { throw error }
      try await NftCommand.run(lesser)
      complain(
        of: rules.policies,
        "Enforced on node \(nodeName) for routed packets only: its kernel lacks nftables' bridge family, so its pods "
          + "can still reach each other by broadcasts and IPv6 link-local addresses")
    }
  }

  /// - Parameter names: policies, as `namespace/name`.
  private func complain(of names: Set<String>, _ message: String) {
    for parts in names.sorted().map({ $0.split(separator: "/").map(String.init) }) where parts.count == 2 {
      guard let policy = policies.get(namespace: parts[0], name: parts[1]) else { continue }
      log.error(
        "network policy {policy}: {details}",
        metadata: ["msg": "cannot enforce a network policy", "policy": "\(ObjectKey(policy))", "details": "\(message)"])
      events.record(policy, .warning, reason: "NotEnforced", message: String(message.prefix(Limits.eventCharacters)))
    }
  }
}
