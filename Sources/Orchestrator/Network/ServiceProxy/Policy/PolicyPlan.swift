import KubeAPI
import KubeClient
import Primitives

/// Keeps one node's policy rules through changes, and compiles only what a change concerns. Pure.
///
/// A changed policy is compiled alone. If it selects no pod of this node, and selected none before, that is all.
/// A pod of another node is added to, or removed from, the sets that select it. After a change of this node's pods, of a
/// namespace or of a node, the policies of the namespaces that have a pod here are compiled again. No case looks at the
/// cluster's other policies.
struct PolicyPlan {
  /// By namespace and name; no namespace is empty.
  private var policies: [String: [String: Value]] = [:]
  private var compiler: PolicyCompiler = PolicyCompiler(pods: [], namespaces: [], node: "", podCIDR: nil)
  /// The compiled fragments of the policies that select a pod of this node.
  private var fragments: [ObjectKey: PolicyCompiler.Fragment] = [:]
  /// The rules joined from all fragments; nil after a fragment has changed.
  private var joined: PolicyRules?
  /// How often a policy was compiled or its fragment joined with the others.
  private(set) var steps: Int = 0

  var hasPolicies: Bool { !policies.isEmpty }
  var podCIDR: CIDR? { compiler.podCIDR }

  /// - Parameter policy: nil for one that is gone.
  mutating func update(_ key: ObjectKey, to policy: Value?) {
    policies[key.namespace, default: [:]][key.name] = policy
    if policies[key.namespace]?.isEmpty == true { policies[key.namespace] = nil }
    compile(key, policy)
  }

  /// Switches to a compiler with different pods, namespaces or pod CIDR, and recompiles the policies.
  mutating func update(_ compiler: PolicyCompiler) {
    self.compiler = compiler
    (fragments, joined) = ([:], nil)
    for namespace in compiler.ownNamespaces {
      for (name, policy) in policies[namespace] ?? [:] { compile(ObjectKey(namespace: namespace, name: name), policy) }
    }
  }

  /// Applies a change to one pod. `old` is nil for a new pod, and `new` is nil for a deleted one.
  ///
  /// - Returns: false if the plan needs a new compiler instead, before any other use.
  mutating func replace(_ old: PolicyPod?, by new: PolicyPod?) -> Bool {
    for case (let pod?, let isPresent) in [(old, false), (new, true)] {
      if pod.node == compiler.node { return false }
      guard let address = pod.address(compiler.family) else { continue }
      guard compiler.setPeer(pod, at: address, isPresent: isPresent) else { return false }
      for key in Array(fragments.keys) where fragments[key]?.setPeer(pod, at: address, isPresent: isPresent) == true {
        joined = nil
      }
    }
    return true
  }

  mutating func rules() -> PolicyRules {
    if let joined { return joined }
    steps += fragments.count
    let rules = compiler.join(fragments.sorted { $0.key < $1.key }.map(\.value))
    joined = rules
    return rules
  }

  private mutating func compile(_ key: ObjectKey, _ policy: Value?) {
    steps += 1
    let fragment = policy.flatMap { compiler.compile($0) }
    if fragment != fragments[key] { joined = nil }
    fragments[key] = fragment
  }
}
