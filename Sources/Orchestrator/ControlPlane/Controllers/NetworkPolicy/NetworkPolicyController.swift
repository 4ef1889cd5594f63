import KubeAPI
import KubeClient

/// Records warning events on a new or changed network policy for selectors and ports that match nothing. Enforcing the
/// policy is the job of the nodes' proxies.
struct NetworkPolicyController: Sendable {
  /// The delay before a policy is checked, so that pods and namespaces that are applied with it have time to appear.
  private static let grace = Duration.seconds(3)

  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let policies = context.informer(.networkPolicies)
    let (pods, namespaces) = (context.informer(.pods), context.informer(.namespaces))
    reconciler = Reconciler(name: "network-policies", queue: queue, workers: 1, log: context.log) { key in
      guard let policy = policies.get(key) else { return }
      let advice = NetworkPolicyAdvice(policy, namespaces: namespaces.unordered()) {
        pods.unordered(index: ControllerContext.byNamespace, $0)
      }
      for finding in advice.findings {
        context.events.record(policy, .warning, reason: finding.reason, message: finding.message)
      }
    }
    policies.addHandler { change in
      if case .updated(let old, let new) = change, old["spec"] == new["spec"] { return }
      queue.add(ObjectKey(change.object), after: Self.grace)
    }
  }

  func run() async { await reconciler.run() }
}
