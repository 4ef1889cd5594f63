import KubeAPI
import KubeClient

extension ControllerContext {
  /// Queues all objects of a kind when the cluster's version changes, which no event reports. It returns when the task
  /// is cancelled.
  func requeueAfterRaise(_ type: ResourceType, in queue: WorkQueue<ObjectKey>) async {
    // The first round covers a raise between the queue's first passes and this call.
    var known: KubernetesVersion = .oldest
    while true {
      await client.servedVersion.waitForChange(from: known)
      if Task.isCancelled { return }
      known = client.servedVersion.current
      for object in informer(type).list() { queue.add(ObjectKey(object)) }
    }
  }
}
