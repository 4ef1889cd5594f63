import Devices
import KubeAPI
import Synchronization

/// Whether the node takes a pod that was bound to it.
///
/// ## The problem
/// Not every pod comes from the scheduler (`spec.nodeName` in a manifest is enough), and the scheduler may know less
/// than the node. Two pods with one host port would take each other's traffic.
///
/// ## The design
/// Before anything of a pod is made its worker asks here, once. The pod is held against the others that the API has
/// for this node and that have begun, or were taken a moment ago, which the API doesn't tell yet. What has ended there
/// doesn't count any more: whoever saw that end first, the scheduler for one, is not contradicted here. A pod that
/// isn't taken has failed for good, for the reasons that Kubernetes gives.
final class PodAdmission: Sendable {
  struct Rejection: Sendable, Equatable {
    var reason: String
    var message: String

    /// The status of a pod that was not taken.
    func status(of pod: PodManifest, now: Timestamp) -> Value {
      var status: Value = [
        "phase": "Failed", "reason": Value(reason), "message": Value("Pod was rejected: \(message)"),
        "startTime": Value(now), "qosClass": pod.qosClass,
      ]
      status["observedGeneration"] = pod.object["metadata"]["generation"]
      return status
    }
  }

  private let sysctls: SysctlAllowlist
  private let node: (@Sendable (_ resourceVersion: String) async throws -> Value)?
  private let pods: @Sendable () -> [Value]
  private let pressure: PressureState?
  /// What pods were promised in this run of the agent, by uid. The API may not tell it yet.
  private let admitted = Mutex<[String: PodAllocation]>([:])

  /// For static pods: they run without an API server, and come before all others.
  init(sysctls: SysctlAllowlist) {
    self.sysctls = sysctls
    node = nil
    pods = { [] }
    pressure = nil
  }

  /// - Parameters:
  ///   - node: gives the node as the API has it, no older than a version.
  ///   - pods: gives the API's pods of this node, from a cache.
  init(
    sysctls: SysctlAllowlist, node: @escaping @Sendable (_ resourceVersion: String) async throws -> Value,
    pods: @escaping @Sendable () -> [Value], pressure: PressureState? = nil
  ) {
    self.pressure = pressure
    self.sysctls = sysctls
    self.node = node
    self.pods = pods
  }

  var isForStaticPods: Bool { node == nil }

  /// Why the node doesn't take the pod; nil if it does.
  ///
  /// - Throws: if the API can't be asked now.
  func rejection(of pod: PodManifest) async throws -> Rejection? {
    if let problem = forbiddenSysctl(of: pod) {
      return Rejection(reason: "SysctlForbidden", message: problem)
    }
    guard let node else { return nil }
    if let rejection = EvictionRanking.rejection(of: PodView(pod.object), under: pressure?.conditions ?? []) {
      return rejection
    }
    // What was true of the node when the pod was bound to it counts, at least.
    let view = NodeView(try await node(pod.object["metadata"]["resourceVersion"].string ?? ""))
    return admitted.withLock { admitted in
      let rejection = Self.rejection(
        of: PodView(pod.object), by: view, beside: others(than: pod.uid, &admitted))
      if rejection == nil { admitted[pod.uid] = PodAllocation(askedBy: pod.object) }
      return rejection
    }
  }

  /// Whether the node has room for what a pod that it has taken newly asks for.
  ///
  /// - Throws: if the API can't be asked now.
  func resize(of pod: PodManifest) async throws -> PodLifecycle.ResizeVerdict {
    guard let node else { return .granted }
    let view = NodeView(try await node(pod.object["metadata"]["resourceVersion"].string ?? ""))
    return admitted.withLock { admitted in
      let asking: PodView = PodView(pod.object)
      let taken: [PodView] = others(than: pod.uid, &admitted)
      var verdict: PodLifecycle.ResizeVerdict = Self.resize(of: asking, on: view, beside: taken)
      if verdict == .granted {
        let promised: PodAllocation = admitted[pod.uid] ?? PodAllocation(reportedBy: pod.object)
        let later: [PodView] = grantingResizes(before: PodView(promised.applied(to: pod.object)), on: view, to: taken)
        verdict = Self.resize(of: asking, on: view, beside: later)
      }
      if verdict == .granted { admitted[pod.uid] = PodAllocation(askedBy: pod.object) }
      return verdict
    }
  }

  /// The other pods as they will be once the deferred resizes that rank before a pod's, and fit, are granted. Each
  /// worker retries on its own timer, so without this the first to ask would get the room.
  ///
  /// - Parameter pod: as if it asked for what it was promised.
  private func grantingResizes(before pod: PodView, on node: NodeView, to taken: [PodView]) -> [PodView] {
    let all: [PodView] = pods().map { PodView($0) }
    let earlier: [PodView] = all.filter {
      Self.deferral(of: $0) != nil && !$0.isBeingDeleted && Self.resizeRank($0) < Self.resizeRank(pod)
    }
    var result: [PodView] = taken
    for rival in earlier.sorted(by: { Self.resizeRank($0) < Self.resizeRank($1) }) {
      guard let index: Int = result.firstIndex(where: { $0.uid == rival.uid }) else { continue }
      var rest: [PodView] = result
      rest[index] = pod
      if Self.resize(of: rival, on: node, beside: rest) == .granted { result[index] = rival }
    }
    return result
  }

  /// Since when a pod's resize has waited for room; nil if it doesn't.
  private static func deferral(of pod: PodView) -> Timestamp? {
    guard let pending: Value = pod.condition("PodResizePending"), pending["reason"] == "Deferred" else { return nil }
    return pending["lastTransitionTime"].timestamp
  }

  /// The lowest comes first: higher priority, then Guaranteed pods, then the longest wait. Source: KEP-1287.
  private static func resizeRank(_ pod: PodView) -> (Int64, Int, Int64, String) {
    (-pod.priority, pod.qosClass == .guaranteed ? 0 : 1, deferral(of: pod)?.secondsSinceEpoch ?? Int64.max, pod.key)
  }

  /// The other pods that the node has taken, as if they asked for what they were promised.
  private func others(than uid: String, _ admitted: inout [String: PodAllocation]) -> [PodView] {
    let known = pods().map { PodView($0) }
    let uids = Set(known.map(\.uid))
    admitted = admitted.filter { uids.contains($0.key) }
    var others: [PodView] = []
    for other in known where other.uid != uid && !other.isFinished {
      let promised = admitted[other.uid]
      if promised == nil, other.object["status"]["startTime"].isNull { continue }
      others.append(PodView((promised ?? PodAllocation(reportedBy: other.object)).applied(to: other.object)))
    }
    return others
  }

  /// What is wrong with the kernel parameters that the pod wants; nil if nothing is.
  func forbiddenSysctl(of pod: PodManifest) -> String? {
    sysctls.objection(to: pod.object["spec"]).map { "forbidden sysctl: \($0)" }
  }

  // MARK: Rules

  /// Source: Kubernetes, the kubelet's general predicates; the first objection counts.
  static func rejection(
    of pod: PodView, by node: NodeView, beside others: [PodView]
  ) -> Rejection? {
    func failed(_ predicate: String, _ why: String) -> Rejection {
      Rejection(reason: predicate, message: "Predicate \(predicate) failed: \(why)")
    }
    if let system = pod.object["spec"]["os"]["name"].string, system != "linux" {
      return Rejection(
        reason: "PodOSNotSupported", message: "Failed to admit pod as the OS field doesn't match node OS")
    }
    if let shortage = shortage(for: pod, on: node, beside: others) { return shortage }
    if !NodeSelector.allows(node, spec: pod.object["spec"]) {
      return failed("NodeAffinity", "node(s) didn't match Pod's node affinity/selector")
    }
    let ports = pod.hostPorts
    if others.contains(where: { PodView.isConflict(between: ports, and: $0.hostPorts) }) {
      return failed("NodePorts", "node(s) didn't have free ports for the requested pod ports")
    }
    if node.taints.contains(where: { $0["effect"] == "NoExecute" && !pod.tolerates($0) }) {
      return failed("TaintToleration", "node(s) had taints that the pod didn't tolerate")
    }
    return nil
  }

  /// Source: Kubernetes, "Resize CPU and Memory Resources assigned to Containers", "Pod resize status".
  static func resize(
    of pod: PodView, on node: NodeView, beside others: [PodView]
  ) -> PodLifecycle.ResizeVerdict {
    let (requests, allocatable) = (pod.requests, node.allocatable)
    for name in ["memory", "cpu"] {
      guard let capacity = allocatable.find(name), requests[name] > capacity else { continue }
      let (requested, most) =
        name == "cpu"
        ? (requests[name].milliValue, capacity.milliValue) : (requests[name].value, capacity.value)
      return .infeasible(
        "Node didn't have enough capacity: \(name), requested: \(requested), capacity: \(most)")
    }
    if let shortage = shortage(for: pod, on: node, beside: others) { return .deferred(shortage.message) }
    return .granted
  }

  /// Resources that the node doesn't list are counted elsewhere, if at all.
  private static func shortage(
    for pod: PodView, on node: NodeView, beside others: [PodView]
  ) -> Rejection? {
    func lack(_ name: String, _ requested: Int64, _ used: Int64, _ capacity: Int64) -> Rejection {
      Rejection(
        reason: "OutOf\(name)",
        message: "Node didn't have enough resource: \(name), requested: \(requested), used: \(used), "
          + "capacity: \(capacity)")
    }
    let allocatable = node.allocatable
    if let most = allocatable.find("pods")?.value, Int64(others.count) >= most {
      return lack("pods", 1, Int64(others.count), most)
    }
    var used = ResourceAmounts()
    for other in others { used.add(other.requests) }
    for (name, amount) in pod.requests.amounts where !amount.isZero && !pod.getsByClaim(name) {
      let listed = allocatable.find(name) ?? (name.hasPrefix("hugepages-") ? .zero : nil)
      guard let capacity = listed, used[name] + amount > capacity else { continue }
      return name == "cpu"
        ? lack(name, amount.milliValue, used[name].milliValue, capacity.milliValue)
        : lack(name, amount.value, used[name].value, capacity.value)
    }
    return nil
  }
}
