import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Primitives
import Synchronization

/// The cluster's pods, namespaces and nodes, watched for as long as this object lives. Use it from one task only.
final class PolicySubjects {
  private final class Changes: Sendable {
    let keys = Mutex<Set<ObjectKey>>([])
    /// Whether a namespace or a node has changed since the last snapshot, or there was none.
    let isPending: Atomic<Bool> = Atomic(true)
    /// This node's pods that were deleted before they had ended, by their addresses.
    let departed: Mutex<[[IPAddress]: (pod: PolicyPod, time: MonotonicTime)]> = Mutex([:])
  }

  /// A pod that is deleted by force runs on for its grace period, so it stays isolated for at least this long.
  private static let departure: Duration = .seconds(600)

  private let podInformer: Informer
  private let namespaceInformer: Informer
  private let nodeInformer: Informer
  private let changes: Changes
  private let tasks: [Task<Void, Never>]
  /// Nil before the first snapshot.
  private var pods: [ObjectKey: PolicyPod]?

  /// - Parameter changed: called after each change that policies can see.
  init(node: String, client: APIClient, log: Logger, changed: @escaping @Sendable () -> Void) {
    let changes = Changes()
    self.changes = changes
    podInformer = Informer(.pods, client: client, log: log)
    namespaceInformer = Informer(.namespaces, client: client, log: log)
    nodeInformer = Informer(.nodes, client: client, log: log) { node in
      let status: Value = ["addresses": node["status"]["addresses"], "nodeInfo": node["status"]["nodeInfo"]]
      return ["metadata": node["metadata"], "spec": node["spec"], "status": status]
    }
    nodeInformer.addHandler { change in
      if case .updated(let old, let new) = change, PolicyNode(old) == PolicyNode(new) { return }
      changes.isPending.store(true, ordering: .sequentiallyConsistent)
      changed()
    }
    podInformer.addHandler { change in
      if case .updated(let old, let new) = change, PolicyPod(old) == PolicyPod(new) { return }
      if change.isDeletion, var pod = PolicyPod(change.object), pod.node == node, !pod.addresses.isEmpty {
        // As the oldest pod, it yields its address to any other.
        pod.createdAt = ""
        changes.departed.withLock { [pod] in $0[pod.addresses] = (pod, MonotonicTime.now) }
      }
      changes.keys.withLock { _ = $0.insert(ObjectKey(change.object)) }
      changed()
    }
    namespaceInformer.addHandler { change in
      if case .updated(let old, let new) = change, old["metadata"]["labels"] == new["metadata"]["labels"] { return }
      changes.isPending.store(true, ordering: .sequentiallyConsistent)
      changed()
    }
    tasks = [podInformer, namespaceInformer, nodeInformer].map { informer in Task { await informer.run() } }
  }

  deinit { for task in tasks { task.cancel() } }

  /// Whether more has changed than `takePodChanges` returns.
  var needsSnapshot: Bool { changes.isPending.load(ordering: .sequentiallyConsistent) }

  /// The pods that have changed since the last call or snapshot.
  func takePodChanges() -> [(old: PolicyPod?, new: PolicyPod?)] {
    changes.keys.withLock { exchange(&$0, with: []) }.map { key in
      let new: PolicyPod? = podInformer.get(key).flatMap { PolicyPod($0) }
      defer { pods?[key] = new }
      return (pods?[key], new)
    }
  }

  /// Waits until all caches are filled, or the task is cancelled.
  func snapshot() async -> (pods: [PolicyPod], namespaces: [Value], nodes: [PolicyNode]) {
    await podInformer.waitUntilSynced()
    await namespaceInformer.waitUntilSynced()
    await nodeInformer.waitUntilSynced()
    changes.isPending.store(false, ordering: .sequentiallyConsistent)
    if pods == nil {
      pods = [:]
      // An informer is synced before its handlers have heard of every object.
      for pod in podInformer.unordered() { pods?[ObjectKey(pod)] = PolicyPod(pod) }
    }
    _ = takePodChanges()
    let nodes = nodeInformer.unordered().map { PolicyNode($0) }
    let present: [PolicyPod] = pods.map { Array($0.values) } ?? []
    return (present + departedPods(), namespaceInformer.unordered(), nodes)
  }

  private func departedPods() -> [PolicyPod] {
    let now: MonotonicTime = .now
    return changes.departed.withLock { departed in
      departed = departed.filter { now - $0.value.time < Self.departure }
      return departed.values.map { $0.pod }
    }
  }
}
