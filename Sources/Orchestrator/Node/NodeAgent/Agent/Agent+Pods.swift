import Containers
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// The workers of the node's pods.
extension Agent {
  func podChanged(_ change: Informer.Change) {
    let (ended, wanted): (String?, String?) = Self.workerUIDs(after: change)
    if let ended { markGone(ended) }
    let object = change.object
    // The change may have made room for a deferred resize.
    for waiting in pods.unordered(index: Self.deferred, "") {
      workers.withLock { $0[PodView(waiting).uid] }?.worker.poke()
    }
    if object["metadata"]["annotations"].has(StaticManifest.mirrorAnnotation) { mirrorChanged(change) }
    guard let wanted, let known = ensureWorker(wanted, object, isGone: false) else { return }
    // Asked now: it is the revision of this change, or of the list that it came with.
    let revision = pods.revision
    Task { await known.update(object, at: revision) }
  }

  /// The UID under which a pod of the API runs here; nil for a mirror pod, which must have no containers of its own.
  static func workerUID(of pod: Value) -> String? {
    pod["metadata"]["annotations"].has(StaticManifest.mirrorAnnotation) ? nil : pod["metadata"]["uid"].string
  }

  /// The worker that a change ends, and the one that it starts or updates. An update ends a worker if the pod was
  /// replaced between two lists, or has become a mirror pod, as API servers of earlier releases allow.
  static func workerUIDs(after change: Informer.Change) -> (ended: String?, wanted: String?) {
    let wanted: String? = workerUID(of: change.object)
    switch change {
    case .added: return (nil, wanted)
    case .updated(let old, _): return (workerUID(of: old) == wanted ? nil : workerUID(of: old), wanted)
    case .deleted: return (change.object["metadata"]["uid"].string, nil)
    }
  }

  private func markGone(_ uid: String) {
    if let running = workers.withLock({ $0[uid] }) { Task { await running.worker.markGone() } }
  }

  /// Starts a worker for a pod. Returns the one there was before, if there was one.
  private func ensureWorker(_ uid: String, _ object: Value, isGone: Bool) -> PodWorker? {
    workers.withLock { workers in
      if let running = workers[uid] { return running.worker }
      workers[uid] = startWorker(
        uid, PodWorker(object, isGone: isGone, environment: environment))
      return nil
    }
  }

  private func startWorker(
    _ uid: String, _ worker: PodWorker, ended: @escaping @Sendable () -> Void = {}
  ) -> Running {
    let task = Task { [weak self] in
      await self?.prepare(worker)
      await worker.run()
      self?.workers.withLock { _ = $0.removeValue(forKey: uid) }
      self?.environment.podsService?.podChanged(uid)
      // If it is the agent that ends, a static pod's mirror stays.
      if !Task.isCancelled { ended() }
    }
    return Running(worker: worker, task: task)
  }

  private func prepare(_ worker: PodWorker) async {
    if let left = shutdownTimeLeft { await worker.shutDown(graceSeconds: left.components.seconds) }
    let pod = await worker.pod
    do { try await runtime.closeHostPorts(ofPod: pod.uid, except: HostPort.wanted(pod)) } catch {
      logger.error(
        "pod {namespace}/{pod}: {error}",
        metadata: [
          "msg": "cannot close host ports", "namespace": "\(pod.namespace)", "pod": "\(pod.name)", "error": "\(error)",
        ])
    }
  }

  // MARK: Static pods

  /// What looks after the static pods, if there are to be any.
  func makeStaticPods() -> StaticPods? {
    guard let path = settings.manifestPath else { return nil }
    var environment = environment
    environment.api = mirrors
    environment.admission = environment.admission?.forStaticPods()
    let pods = StaticPods(
      path: path, nodeName: settings.nodeName, interval: settings.manifestInterval,
      mirrors: mirrors, logger: logger,
      endOthers: { [weak self] manifest in self?.endOthers(ofNameOf: manifest) ?? false }
    ) { [weak self, environment, mirrors] object, ended in
      var object = object
      let uid = object["metadata"]["uid"].string ?? ""
      if environment.runtime.pods(uid: uid).contains(where: \.isReady) {
        object["status"] = mirrors.lastStatus(of: uid)
      }
      let worker = PodWorker(object, mustPublish: true, environment: environment)
      self?.workers.withLock { workers in
        workers[uid] = self?.startWorker(uid, worker, ended: ended)
      }
      return worker
    }
    staticPods.withLock { $0 = pods }
    return pods
  }

  /// Ends what an earlier agent left of other pods with the name of a static one. How much time they want is written
  /// nowhere any more: they get what pods get.
  ///
  /// - Returns: whether there is any.
  private func endOthers(ofNameOf manifest: StaticManifest) -> Bool {
    let pod = AnyObjectView(manifest.object)
    let others = runtime.pods().filter {
      $0.podName == pod.name && $0.podNamespace == pod.namespace && $0.podUID != pod.uid
    }
    for other in others { end(other.podUID, name: pod.name, namespace: pod.namespace, graceSeconds: 30) }
    return !others.isEmpty
  }

  /// Ends a pod of which only the runtime knows.
  private func end(_ uid: String, name: String, namespace: String, graceSeconds: Int64) {
    let object: Value = [
      "metadata": [
        "name": Value(name), "namespace": Value(namespace), "uid": Value(uid),
        "deletionTimestamp": Value(Timestamp.wallClock()), "deletionGracePeriodSeconds": Value(graceSeconds),
      ]
    ]
    _ = ensureWorker(uid, object, isGone: true)
  }

  private func mirrorChanged(_ change: Informer.Change) {
    let mirror = change.object
    var isDeleted = false
    if case .deleted = change { isDeleted = true }
    let pods = staticPods.withLock { $0 }
    Task { [mirrors, logger, isDeleted] in
      if let pods {
        await pods.mirrorChanged(mirror, isDeleted: isDeleted)
      } else if !isDeleted {
        // What it showed was a static pod of this node, which has none any more.
        do { try await mirrors.remove(mirror) } catch {
          logger.warning(
            "the mirror pod {pod} can't be removed: {error}",
            metadata: ["pod": "\(ObjectKey(mirror))", "error": "\(error)"])
        }
      }
    }
  }

  /// Sandboxes and files of pods that the API doesn't have (any more) on this node.
  func removeStrangers(known: Set<String>) {
    var strangers: [String: (name: String, namespace: String)] = [:]
    for uid in environment.paths.knownUIDs() { strangers[uid] = ("", "") }
    for sandbox in runtime.pods() {
      strangers[sandbox.podUID] = (sandbox.podName, sandbox.podNamespace)
    }
    for (uid, pod) in strangers where !known.contains(uid) {
      logger.info(
        "removing what is left of pod {namespace}/{pod} ({uid})",
        metadata: ["namespace": "\(pod.namespace)", "pod": "\(pod.name)", "uid": "\(uid)"])
      end(uid, name: pod.name, namespace: pod.namespace, graceSeconds: 1)
    }
  }

  func passEvents() async {
    for await event in runtime.events {
      workers.withLock { $0[event.podUID]?.worker }?.poke()
    }
  }

  func stopWorkers() async {
    let running = workers.withLock { Array($0.values) }
    for worker in running {
      worker.task.cancel()
      worker.worker.poke()
    }
    for worker in running { await worker.task.value }
  }

  /// Ends every pod on this node, as ``NodeCleanup`` does.
  func stopPods() async {
    await runtime.stopAllPods(grace: shutdownTimeLeft ?? settings.shutdownGrace)
    do {
      try await NodeCleanup.removeSharedParts(
        directory: settings.directory, runtime.settings, sandboxes: runtime.pods().map(\.id))
    } catch {
      logger.error("{error}", metadata: ["msg": "cannot remove the node's shared state", "error": "\(error)"])
    }
  }
}
