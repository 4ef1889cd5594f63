import HostEnvironment
import KubeAPI
import KubeClient
import Logging

/// Removes pods that nobody else will: those of nodes that are gone, those that were deleted before they had
/// a node or whose node is out of service, and the oldest of very many that have ended.
/// Source: Kubernetes, "Garbage collection of Pods", "Non-graceful node shutdown handling".
struct PodGarbageController: Sendable {
  private let context: ControllerContext

  enum Limits {
    /// How often it looks.
    static let interval = Duration.seconds(20)
    /// Looks at which a node must be missing: one that is only just registering isn't gone.
    static let looksWithoutNode = 3
  }

  init(_ context: ControllerContext) { self.context = context }

  func run() async {
    var missing: [String: Int] = [:]
    while !Task.isCancelled {
      try? await Task.pause(for: Limits.interval)
      if Task.isCancelled { return }
      let known = context.informer(.nodes).unordered().map(NodeView.init)
      let nodes = Set(known.map(\.name))
      let dead = await confirm(known.filter(Self.isOutOfService).map(\.name)) { $0.map(Self.isOutOfService) == true }
      let pods = context.informer(.pods).unordered().map(PodView.init)
      let absent = Set(pods.map(\.nodeName)).subtracting(nodes).subtracting([""])
      missing = missing.filter { absent.contains($0.key) }
      for node in absent { missing[node, default: 0] += 1 }
      let gone = await confirm(missing.filter { $0.value >= Limits.looksWithoutNode }.map(\.key)) { $0 == nil }
      for pod in Self.garbage(pods, lostNodes: gone, deadNodes: dead, keeping: context.monitoring.endedPodLimit) {
        do {
          // A finalizer may keep it: whoever looks at it then should see that it runs nowhere.
          if !pod.isFinished { try await fail(pod, isLost: gone.contains(pod.nodeName)) }
          try await context.client.delete(
            .pods, namespace: pod.namespace, name: pod.name, uid: pod.uid, graceSeconds: 0)
        } catch {
          context.log.debug("a pod couldn't be garbage collected", metadata: ["error": "\(error)"])
        }
      }
    }
  }

  /// The nodes of which the API server says the same as the cache. Their pods are deleted without a word from them.
  private func confirm(_ names: [String], _ holds: (NodeView?) -> Bool) async -> Set<String> {
    var confirmed: Set<String> = []
    for name in names {
      do {
        if holds(try await context.client.find(.nodes, name: name).map(NodeView.init)) { confirmed.insert(name) }
      } catch {
        context.log.debug("cannot read node {node}: {error}", metadata: ["node": "\(name)", "error": "\(error)"])
      }
    }
    return confirmed
  }

  /// Says that a pod has ended, and if its node is gone, that this is why.
  func fail(_ pod: PodView, isLost: Bool) async throws {
    var status: Value = ["phase": "Failed", "observedGeneration": pod.object["metadata"]["generation"]]
    if isLost {
      status["conditions"] = [.disruptionTarget(reason: "DeletionByPodGC", message: "PodGC: node no longer exists")]
      status["conditions"][0]["observedGeneration"] = pod.object["metadata"]["generation"]
    }
    try await context.client.patchStatus(of: pod, status)
  }

  /// Whether a node runs nothing any more, by the word of whoever looks after the machine: so its pods need not be
  /// waited for.
  static func isOutOfService(_ node: NodeView) -> Bool {
    !node.isReady && node.taints.contains { $0["key"] == "node.kubernetes.io/out-of-service" }
  }

  /// The pods to remove.
  ///
  /// - Parameters:
  ///   - lostNodes: those that are no longer known.
  ///   - deadNodes: those that are out of service.
  ///   - keeping: how many ended pods stay; all if it is not positive. Evicted pods go first, as they have no logs.
  static func garbage(
    _ pods: [PodView], lostNodes: Set<String>, deadNodes: Set<String> = [], keeping: Int
  ) -> [PodView] {
    var garbage = pods.filter { pod in
      lostNodes.contains(pod.nodeName)
        || pod.isBeingDeleted && (pod.nodeName.isEmpty || deadNodes.contains(pod.nodeName))
    }
    let ended = pods.filter { $0.isFinished && !lostNodes.contains($0.nodeName) }
    func order(_ pod: PodView) -> (Int, Timestamp, String) {
      let isEvicted: Bool = pod.phase == .failed && pod.object["status"]["reason"] == "Evicted"
      return (isEvicted ? 0 : 1, pod.creationTime ?? .distantPast, pod.name)
    }
    if keeping > 0, ended.count > keeping { garbage += ended.sorted { order($0) < order($1) }.dropLast(keeping) }
    return garbage
  }
}
