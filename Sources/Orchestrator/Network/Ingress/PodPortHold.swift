import HTTP1Client
import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// Leaves a port to the `hostNetwork` pod that had it first, so that the pod gets it back after a restart.
///
/// The node's pods are watched only once the controller has found one of its ports taken.
final class PodPortHold: Sendable {
  private enum Limits {
    /// How long the port of a deleted pod stays free for the pod that replaces it.
    static let replacement: Duration = .seconds(4)
    /// How long the API server may delay the opening of a port.
    static let answer: Duration = .seconds(2)
  }

  private let nodeName: String
  private let client: APIClient
  private let pods: Informer
  private let watch: Mutex<Task<Void, Never>?> = Mutex(nil)
  /// By port, when a pod that declared it was last deleted.
  private let deletions: Mutex<[Int: MonotonicTime]> = Mutex([:])

  init(nodeName: String, client: APIClient, log: Logger) {
    self.nodeName = nodeName
    self.client = client
    let selector: String = FieldSelector.text("spec.nodeName", is: nodeName)
    pods = Informer(.pods, client: client, fieldSelector: selector, log: log)
  }

  deinit { watch.withLock { $0?.cancel() } }

  /// The ports that the node's previous controller found taken. After a reboot, the pod may not listen yet.
  func formerlyTakenPorts() async -> Set<Int> {
    let ports: IngressPorts? = await within(Limits.answer) { () async -> IngressPorts in
      guard let node = try? await self.client.get(.nodes, name: self.nodeName) else {
        return IngressPorts(http: 0, https: 0)
      }
      return IngressPorts(node: node)
    }
    guard let ports else { return [] }
    return Set(ports.states.filter { $0.value == .failed }.keys)
  }

  /// The ports that the controller must not open now.
  ///
  /// - Parameter taken: the ports that the controller has found taken.
  func heldPorts(among taken: Set<Int>) async -> Set<Int> {
    if taken.isEmpty { return [] }
    if watch.withLock({ $0 == nil }) { await startWatch() }
    let now: MonotonicTime = .now
    let deleted: [Int: MonotonicTime] = deletions.withLock { $0 }
    let vacated: [Int] = Array(deleted.filter { now - $0.value < Limits.replacement }.keys)
    let declared: [Int] = pods.unordered().map { PodView($0) }.filter { !$0.isFinished }.flatMap(Self.ports)
    return taken.intersection(declared + vacated)
  }

  private func startWatch() async {
    pods.addHandler { [weak self] change in self?.note(change) }
    let informer: Informer = pods
    let task: Task<Void, Never> = Task { await informer.run() }
    watch.withLock { $0 = task }
    _ = await within(Limits.answer) { await informer.waitUntilSynced() }
  }

  private func note(_ change: Informer.Change) {
    let pod: PodView = PodView(change.object)
    guard change.isDeletion || pod.isBeingDeleted else { return }
    for port in Self.ports(of: pod) { deletions.withLock { $0[port] = MonotonicTime.now } }
  }

  private static func ports(of pod: PodView) -> [Int] {
    guard pod.object["spec"]["hostNetwork"] == true else { return [] }
    return pod.hostPorts.filter { $0.protocol == "TCP" }.map { Int($0.port) }
  }
}
