import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Netfilter
import NodeNetwork
import Primitives

/// Decides whether a pod may start: one that a network policy selects must wait until the proxy has written its rules.
///
/// The agent watches the policies itself, so a pod that none selects never waits for the proxy.
public actor PolicyGate {
  /// Whether a proxy is expected to write the rules.
  public enum Expectation: Sendable {
    case always, never
    /// The agent was started by hand, so only the proxy's tables show that there is a proxy.
    case ifProxyRuns
  }

  private enum Limits {
    /// How long the API server gets to list a namespace's policies while they aren't watched.
    static let listing: Duration = .seconds(2)
    /// How often a node that may not list policies asks again.
    static let rights: Duration = .seconds(30)
    /// How long after the agent's start a proxy that starts with it gets to write its first table.
    static let proxyStart: Duration = .seconds(10)
  }

  /// What the kernel held at one generation of its rules.
  private struct Listing: Sendable {
    var receipts: [PolicyReceipt] = []
    var hasProxy: Bool = true
  }

  private static let byNamespace: String = "namespace"

  private let expectation: Expectation
  private let client: APIClient
  private let policies: Informer
  private let started: MonotonicTime = .now
  /// Whether the node may not list policies, so that its proxy can't enforce any.
  private var isForbidden: Bool = false
  /// All waiting pods share one listing for each generation.
  private var latest: (generation: UInt32, listing: Task<Listing, Never>)?

  /// Nil if no pod ever waits.
  init?(_ expectation: Expectation, client: APIClient, logger: Logger) {
    if expectation == .never { return nil }
    self.expectation = expectation
    self.client = client
    policies = Informer(.networkPolicies, client: client, log: logger) { policy in
      var policy: Value = policy
      for rules in ["ingress", "egress"] { policy["spec"].remove(rules) }
      return policy
    }
    policies.addIndex(Self.byNamespace) { [AnyObjectView($0).namespace] }
  }

  /// Runs until the task is cancelled.
  func run() async {
    while await !client.isAllowed(toList: .networkPolicies) {
      isForbidden = true
      guard (try? await Task.pause(for: Limits.rights)) != nil else { return }
    }
    isForbidden = false
    await policies.run()
  }

  /// Why a pod can't start yet; nil if it can.
  ///
  /// - Parameter needsAPI: false for a static pod, which must start while no API server answers.
  func obstacle(to pod: AnyObjectView, at addresses: [IPAddress], needsAPI: Bool) async -> String? {
    guard let candidates: [Value] = await policies(in: pod.namespace) else {
      return needsAPI ? "the node can't read the network policies of namespace \(pod.namespace)" : nil
    }
    let wanted: [PolicyReceipt] = Self.receipts(for: pod, at: addresses, under: candidates)
    if wanted.isEmpty { return nil }
    let listing: Listing = await list()
    if wanted.allSatisfy({ receipt in listing.receipts.contains { $0.covers(receipt) } }) { return nil }
    if !listing.hasProxy, .now - started > Limits.proxyStart { return nil }
    return "a network policy selects this pod, and the node's proxy has not written the pod's rules"
  }

  /// The receipts that a pod needs: none unless a policy selects it.
  static func receipts(for pod: AnyObjectView, at addresses: [IPAddress], under policies: [Value]) -> [PolicyReceipt] {
    // The proxy also applies a policy with an invalid selector to all pods.
    let selecting: [Value] = policies.filter { policy in
      let selector: Value = policy["spec"]["podSelector"]
      return selector.isEmpty || (try? LabelSelector(object: selector))?.matches(pod.labels) != false
    }
    let directions: Set<String> = Set(selecting.flatMap { $0["spec"]["policyTypes"].strings }.map { $0.lowercased() })
    if directions.isEmpty { return [] }
    return addresses.map { PolicyReceipt(address: $0, pod: "\(pod.namespace)/\(pod.name)", directions: directions) }
  }

  /// Nil if the policies are unknown.
  private func policies(in namespace: String) async -> [Value]? {
    if isForbidden { return [] }
    // After a restart of the API server, the watch of pods may be back before this one.
    if !policies.isWatching {
      let list: Value? = try? await within(Limits.listing) { [client] in
        try await client.list(.networkPolicies, namespace: namespace)
      }
      if let list { return list["items"].elements }
    }
    return policies.isSynced ? policies.unordered(index: Self.byNamespace, namespace) : nil
  }

  private func list() async -> Listing {
    let generation: UInt32? = NftMonitor.generation
    if let latest, latest.generation == generation { return await latest.listing.value }
    let task: Task<Listing, Never> = Task { [expectation] in
      let listing: Listing? = try? await Disk.onThread {
        Listing(
          receipts: IPFamily.allCases.flatMap { (try? PolicyReceipt.read($0)) ?? [] },
          hasProxy: try expectation == .always || PolicyReceipt.hasProxy())
      }
      return listing ?? Listing(hasProxy: expectation == .always)
    }
    latest = generation.map { ($0, task) }
    return await task.value
  }

  /// Makes the next call list the kernel's rules again, in case the last listing failed.
  func forgetListing() { latest = nil }
}
