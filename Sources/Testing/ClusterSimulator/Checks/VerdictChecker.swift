import ClusterHealth
import KubeAPI

/// Checks the guarantee "A true verdict" at rest, by what the machines' runtimes run.
struct VerdictChecker {
  let cluster: Cluster

  func check() {
    let state: ClusterState = cluster.state
    let workloads: [AnyObjectView] = ["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job"].flatMap(state.all)
    let troubles: [Trouble] = Trouble.find(
      workloads: workloads.map { Workload($0.object) }, pods: state.pods.map(PodHealth.init), now: .now)
    for workload in workloads where workload.controllerUID == nil && !workload.isBeingDeleted {
      guard let wanted = workload.spec["replicas"].int ?? workload.status["desiredNumberScheduled"].int else {
        continue
      }
      let owners: [AnyObjectView] = [workload] + workloads.filter { $0.controllerUID == workload.uid }
      let pods: [PodView] = state.pods.filter { pod in
        !pod.isFinished && owners.contains { $0.uid == pod.controllerUID }
      }
      let running: [PodView] = pods.filter { pod in
        cluster.nodes.contains { !$0.isLost && $0.runtime.pods(uid: pod.uid).contains(where: \.hasRunningContainers) }
      }
      let isNamed: Bool = troubles.contains { $0.subject.uid == workload.uid }
      cluster.story.check(isNamed || running.count >= wanted, .verdict, workload, "lacks pods, and is called healthy")
      // The verdict remembers repeated crashes.
      let hasCrashed: Bool = pods.contains {
        $0.status["containerStatuses"].elements.contains { $0["restartCount"].int ?? 0 > 1 }
      }
      cluster.story.check(
        !isNamed || hasCrashed || running.count < max(wanted, pods.count), .verdict, workload,
        "runs, and is called troubled")
    }
  }
}
