import ClusterPlan
import HTTP1Client
import KubeAPI
import KubeClient

/// Finds out whether a machine that is to be removed is still in service.
struct MachineActivity {
  /// An agent renews its Lease every 10 s.
  private static let renewalWait: Duration = .seconds(12)

  let name: String
  let node: NodeView?
  let member: MemberList.Member?
  let api: APIClient

  /// A sentence about what the removal would destroy. Nil for a machine that is dead or drained, as is usual.
  func warning() async -> String? {
    guard let node else {
      guard await member?.isRunning() == true else { return nil }
      return "The store member of \(name) is running. Removing it stops that machine."
    }
    guard await !isDrained(node), await answers(node) else { return nil }
    let losses: String = member == nil ? "its Node and its pods" : "its store member, its Node and its pods"
    return "Node \(name) still answers, and has not been drained. Removing it stops it, and deletes \(losses)."
  }

  /// A cordon alone leaves the pods running. A drain leaves only those of DaemonSets, and static pods.
  private func isDrained(_ node: NodeView) async -> Bool {
    guard node.isUnschedulable,
      let pods: Value = try? await api.list(.pods, fieldSelector: FieldSelector.text("spec.nodeName", is: name))
    else { return false }
    return pods["items"].elements.map(PodView.init).allSatisfy { pod in
      pod.isFinished || pod.isBeingDeleted || ["DaemonSet", "Node"].contains(pod.controller?.kind)
    }
  }

  /// A dead machine's Node stays Ready for most of a minute, so the condition alone proves nothing.
  private func answers(_ node: NodeView) async -> Bool {
    if await member?.isRunning() == true { return true }
    guard let host: String = node.address("InternalIP") ?? node.address("ExternalIP"),
      let port: Int = node.object["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int
    else { return node.isReady }
    if await HTTPProbe.isListening(host: host, port: port) { return true }
    guard node.isReady else { return false }
    // A firewall or a NAT may hide the port of a running node.
    return (try? await renewsLease()) ?? true
  }

  private func renewsLease() async throws -> Bool {
    func renewal() async throws -> Value? {
      try await api.find(.leases, namespace: "kube-node-lease", name: name)?["spec"]["renewTime"]
    }
    guard let first: Value = try await renewal() else { return false }
    let deadline: ContinuousClock.Instant = .now + Self.renewalWait
    while .now < deadline {
      try await Task.sleep(for: .milliseconds(500))
      if try await renewal() != first { return true }
    }
    return false
  }
}

extension MemberList.Member {
  func isRunning() async -> Bool {
    guard let peerPort else { return false }
    return await HTTPProbe.isListening(host: host, port: peerPort)
  }
}
