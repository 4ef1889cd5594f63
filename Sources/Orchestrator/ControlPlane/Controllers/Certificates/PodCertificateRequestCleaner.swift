import KubeAPI
import KubeClient

/// Deletes each PodCertificateRequest at a fixed age, answered or not. A kubelet that still waits then asks again.
struct PodCertificateRequestCleaner: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext, requests: Informer, lifetime: Duration) {
    let queue: WorkQueue<ObjectKey> = WorkQueue()
    requests.addHandler { queue.add(ObjectKey($0.object)) }
    reconciler = Reconciler(name: "podcertificaterequestcleaner", queue: queue, workers: 1, log: context.log) { key in
      guard let request: AnyObjectView = requests.get(key).map(AnyObjectView.init), !request.isBeingDeleted,
        let created: Timestamp = request.object["metadata"]["creationTimestamp"].timestamp
      else { return }
      let left: Duration = lifetime - Timestamp.now.since(created)
      // The wait is capped, because a clock that is wrong now may be corrected.
      if left > .zero { return queue.add(key, after: min(left, lifetime)) }
      try await context.client.delete(.podCertificateRequests, unchanged: request.object)
    }
  }

  func run() async { await reconciler.run() }
}
