import KubeAPI
import SimulatedMachines

/// Checks the guarantee "No stale decision": a leader's write never applies to a state that the leader hasn't seen.
struct DecisionChecker {
  /// After this many transactions of one request the API server stops comparing the Lease.
  private static let fencedTransactions: Int = 3

  let state: ClusterState
  let story: Story

  func check(_ write: Write) {
    guard write.kind != "Lease", let request = write.request,
      write.program == .controllers || write.program == .scheduler
    else { return }
    let object: AnyObjectView = write.object
    let lease: String = write.program == .scheduler ? "kube-scheduler" : "kube-controller-manager"
    let holder: String = state.find("Lease", "kube-system", named: lease)?.spec["holderIdentity"].string ?? ""
    story.check(
      holder.isEmpty || holder == request.client.identity || request.transactionCount > Self.fencedTransactions,
      .noStaleDecision, object, "was written by \(request.client.identity) while \(holder) leads")
    if write.beginsDeletion, request.request.method == "DELETE", write.kind != "IPAddress" {
      let isKnown: Bool = state.history(of: object.uid)[0].time <= request.startTime
      story.check(isKnown, .noStaleDecision, object, "was deleted by a request that is older than the object")
    }
    if write.kind == "Node" {
      let taints: [Value?] = [write.old, write.new].map { node in
        NodeView(node).taints.first { $0["key"].string == Manifest.userTaint }
      }
      story.check(taints[0] == taints[1], .noStaleDecision, object, "has lost a user's taint")
    }
    if write.kind == "Pod", object.condition("DisruptionTarget")?["reason"] == "DeletionByTaintManager",
      AnyObjectView(write.old).condition("DisruptionTarget") == nil,
      !evictsAtOnce(PodView(object.object).nodeName, write)
    {
      story.check(
        world.uptime - request.client.startTime >= Cluster.toleration, .noStaleDecision, object,
        "is evicted by controllers that have run for less than its toleration")
    }
  }

  /// No pod tolerates the user's taint, or the one that an operator sets before deleting the node.
  private func evictsAtOnce(_ node: String, _ write: Write) -> Bool {
    guard let node = state.find("Node", named: node) else { return true }
    return Past(state: state, story: story, write: write).versions(of: node.uid).flatMap { NodeView($0.object).taints }
      .contains {
        $0["effect"] == "NoExecute"
          && [Manifest.userTaint, "node.kubernetes.io/out-of-service"].contains($0["key"].string)
      }
  }
}
