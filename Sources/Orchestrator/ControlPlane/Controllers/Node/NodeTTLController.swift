import KubeAPI
import KubeClient
import Synchronization

/// Tells nodes for how long they may use a ConfigMap or Secret before they ask for it again: the longer the more nodes
/// there are. The nodes of Martlet watch instead; kubelets read it, and so do people who look for it.
/// Source: the annotation `node.alpha.kubernetes.io/ttl` of Kubernetes' nodes.
struct NodeTTLController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  static let annotation = "node.alpha.kubernetes.io/ttl"

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    let size = ClusterSize()
    reconciler = Reconciler(name: "ttl", queue: queue, workers: 1, log: context.log) { key in
      guard let node = context.informer(.nodes).get(key).map(AnyObjectView.init), !Self.isRight(node, size) else {
        return
      }
      do {
        try await context.client.patch(
          .nodes, name: key.name, .merge,
          ["metadata": ["annotations": [Self.annotation: Value("\(size.timeToLive)")]]])
      } catch let error as StatusError where error.code == 404 {}
    }
    context.informer(.nodes).addHandler { change in
      switch change {
      case .added: size.change(by: 1)
      case .deleted: return size.change(by: -1)
      case .updated: break
      }
      // Others hear of a new time when they next say how they are.
      let node = AnyObjectView(change.object)
      if !Self.isRight(node, size) { queue.add(ObjectKey(node.object)) }
    }
  }

  func run() async { await reconciler.run() }

  private static func isRight(_ node: AnyObjectView, _ size: ClusterSize) -> Bool {
    node.annotations[annotation].string == "\(size.timeToLive)"
  }
}

/// How many nodes there are, and what follows for each.
final class ClusterSize: Sendable {
  /// Neighbours overlap, so that one node that comes and goes doesn't change them all.
  private static let steps: [(nodes: ClosedRange<Int>, seconds: Int)] = [
    (0...100, 0), (90...500, 15), (450...1_000, 30), (900...2_000, 60), (1_800...Int.max, 300),
  ]

  private let state = Mutex((nodes: 0, step: 0))

  func change(by difference: Int) {
    state.withLock { state in
      state.nodes = max(0, state.nodes + difference)
      while state.nodes > Self.steps[state.step].nodes.upperBound { state.step += 1 }
      while state.nodes < Self.steps[state.step].nodes.lowerBound { state.step -= 1 }
    }
  }

  /// In seconds.
  var timeToLive: Int { state.withLock { Self.steps[$0.step].seconds } }
}
