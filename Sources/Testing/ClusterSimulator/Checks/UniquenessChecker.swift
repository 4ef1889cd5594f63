import Containers
import KubeAPI

/// Checks that there is at most one running pod per name, one Job per scheduled time of a CronJob, and one holder per
/// address or port.
final class UniquenessChecker {
  private let cluster: Cluster
  /// The CronJob's UID and the Job's name, which has the time.
  private var scheduled: Set<[String]> = []

  init(_ cluster: Cluster) { self.cluster = cluster }

  func check(started pod: SandboxStatus) {
    guard let object = cluster.state.history(of: pod.podUID).last?.object else { return }
    let count: Int = cluster.nodes.flatMap(\.runtime.runningPods)
      .count { $0.podName == pod.podName && $0.podNamespace == pod.podNamespace }
    cluster.story.check(count == 1, .atMostOne, object, "runs \(count) times")
  }

  func check(_ write: Write) {
    let object: AnyObjectView = write.object
    if write.isCreation, write.kind != "IPAddress" {
      cluster.story.check(
        cluster.state.history(of: object.uid).count == 1, .oneEffect, object, "is back with its old UID")
    }
    if write.kind == "Job", write.isCreation, !write.isLate, let cron = object.controllerUID {
      let isFirst: Bool = scheduled.insert([cron, object.name]).inserted
      cluster.story.check(isFirst, .atMostOne, object, "was created twice")
    }
    guard write.kind == "Service" || write.kind == "Node", write.old["spec"] != write.new["spec"] else { return }
    let held: [String] = cluster.state.all(write.kind).flatMap { holder in
      holder.spec["clusterIPs"].strings + holder.spec["podCIDRs"].strings
        + holder.spec["ports"].elements.compactMap { $0["nodePort"].int.map(String.init) }
    }
    cluster.story.check(
      Set(held).count == held.count, .atMostOne, object, "shares an address or port: \(held.sorted())")
  }
}
