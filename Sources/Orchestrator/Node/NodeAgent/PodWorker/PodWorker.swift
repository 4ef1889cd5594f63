import ClusterDNS
import CommonKinds
import Containers
import Devices
import HostEnvironment
import Images
import KubeAPI
import KubeClient
import Linux
import Logging
import Primitives
import VolumeMounts

/// Runs one pod: the shell around ``PodLifecycle``.
///
/// One task per pod, which looks, decides, publishes, acts, and waits for the next news: a newer object
/// from the API, an event of the runtime, or the time the decision asked for. Only this loop creates and
/// removes containers, so there are no locks. Whatever may take long runs beside it, as ``Work``.
actor PodWorker {
  struct Environment: Sendable {
    let runtime: any NodeRuntime
    var api: any PodAPI
    let paths: PodPaths
    let addresses: [String]
    /// Ranges of the pods' address families.
    var podCIDRs: [CIDR] = []
    /// Nil unless CNI plug-ins connect the pods.
    var pluginNetwork: PluginNetworkState?
    let nodeName: String
    /// Nil for a node without `csi` and `nfs` volumes.
    var mounts: VolumeManager?
    /// Nil for a node without pod certificates and trust bundles.
    var certificates: PodIdentity.Node?
    var podsService: PodsService?
    /// The node's own name servers.
    let resolver: NodeResolver
    /// Where pods ask for the cluster's names; nil where nobody answers on this node.
    var names: ResolverConfiguration.Cluster?
    /// Whom to ask whether the node takes a pod; nil for a node that takes all.
    var admission: PodAdmission?
    var devices: DeviceManager?
    var kubeletStandIn: KubeletStandIn?
    var reservation: ResourceReservation = ResourceReservation()
    let logger: Logger
    /// Nil where any pod may use any stored image.
    var pullRecords: PullRecords?
    var longestRestartDelay: Duration = .seconds(PodLifecycle.Limits.lastBackOffSeconds)
    var hasSeccompDefault: Bool = false
    var version: @Sendable () -> KubernetesVersion = { .oldest }
    /// Called after a pull has failed for lack of space. The disk may be too empty for the collection to begin.
    var makeRoomForImage: @Sendable () async -> Void = {}
    /// Nil where no pod waits for its network policies.
    var policyGate: PolicyGate?
    /// Nil unless the built-in network connects the pods.
    var sourceGuard: SourceGuard?
  }

  enum Limits {
    /// How long after a failed call to the API or the runtime the next try comes.
    static let retry: Duration = .seconds(1)
    /// How long the loop waits for work before it leaves that to the background.
    static let backgroundWait: Duration = .milliseconds(500)
    /// How often the node's images are searched for one whose pull is in back-off.
    static let imageInterval: Duration = .seconds(10)
    /// How long the API gets to take a status.
    static let publication: Duration = .seconds(10)
    /// The same while the node shuts down: the other machines may be off already.
    static let shutdownPublication: Duration = .seconds(1)
    /// How long after a failed request for a token the next one comes.
    static let tokenRetry: Duration = .seconds(10)
    /// How often is looked at what a pod has written, where there is a limit to it.
    static let storageInterval: Duration = .seconds(10)
    /// How often the claims of `local` directories and raw devices are checked for an expansion.
    static let claimInterval: Duration = .seconds(10)
    /// How often a node that has no room for a resize is asked again.
    static let resizeInterval: Duration = .seconds(10)
  }

  let environment: Environment
  var lifecycle: PodLifecycle
  var pod: PodManifest
  /// The object is gone from the API: nothing is published any more.
  var isGone: Bool
  var hasAnnouncedLimits = false
  /// Whether the node is shutting down, no container runs any more, and the API was given its chance to hear of it.
  private(set) var hasShutDown: Bool = false
  /// The node has said whether it takes the pod.
  private var hasBeenJudged = false
  /// Why the pod has waited for devices; each reason makes one event.
  var deviceWaits: Set<String> = []
  let volumes: PodVolumes
  let preparation: ContainerPreparation
  let handlers: HandlerRunner
  var probes: ProbeRunner?
  /// A cancelled task stays here until it has ended.
  var background: [Work: Task<Void, Never>] = [:]
  /// The work that the loop is waiting for.
  var awaitedWork: Work?
  /// The starts that are under way, by container name.
  var starts: [String: Start] = [:]
  var nextImageLookup: MonotonicTime?
  var nextClaimCheck: MonotonicTime?
  /// What the node was last asked to grant, and when that ended.
  var lastResizeRequest: (asked: PodAllocation, end: MonotonicTime)?
  /// The images of `image` volumes, by volume name: all containers see the same files, even if the tag moves.
  var volumeImages: [String: Image] = [:]
  /// A hook stays here after its end, so that it runs once for a container.
  var preStopHooks: [ContainerID: Task<Void, Never>] = [:]
  var hasRemovedScratchSpace: Bool = false
  /// Decided once, so that a raise of the version evicts no pod.
  let limitsSidecarStorage: Bool
  /// When to look next at what the pod has written.
  var storageCheck: Timestamp?
  /// Set when the content of a volume may have changed.
  var hasStaleVolumes = false
  /// Set when a volume that the pod waits for may have been mounted.
  var hasMountNews: Bool = false
  /// Nil until this agent has seen to the folder.
  var kubeletFolder: KubeletFolderState?
  /// The status that was published last, and what the API made of it.
  var lastPublication: (given: Value, stored: Value)?
  /// The status that was decided last, whether or not the API has it.
  var decidedStatus: Value = .null
  /// Why the API last refused this static pod's mirror. The same refusal is logged once.
  var mirrorRefusal: String?
  /// When the last publication failed; nil if it succeeded.
  var failedPublication: MonotonicTime?
  /// Whether the publication in the background has yet to send its request, since a later status may replace it.
  var isDelayingStatus: Bool = false
  /// Whether the object's status may not be the API's.
  var mustPublish: Bool
  var probeMetrics: ProbeMetrics = ProbeMetrics()
  private let signals: AsyncStream<Void>
  private let signal: AsyncStream<Void>.Continuation

  /// - Parameters:
  ///   - isGone: true for a pod that the API no longer has but that still has something here.
  ///   - mustPublish: true where the object's status doesn't come from the API.
  init(_ object: Value, isGone: Bool = false, mustPublish: Bool = false, environment: Environment) {
    self.mustPublish = mustPublish
    self.environment = environment
    self.isGone = isGone
    limitsSidecarStorage = environment.version().has(.sidecarStorageLimits)
    pod = PodManifest(object)
    lifecycle = PodLifecycle(node: .init(addresses: environment.addresses))
    lifecycle.node.longestRestartDelay = environment.longestRestartDelay
    volumes = PodVolumes(
      paths: environment.paths, api: environment.api, reservation: environment.reservation, mounts: environment.mounts,
      certificates: environment.certificates
    ) { [runtime = environment.runtime] uid, path in
      runtime.pods(uid: uid).last(where: \.isReady).flatMap { runtime.path(path, in: $0.id) }
    }
    preparation = ContainerPreparation(
      paths: environment.paths, api: environment.api, reservation: environment.reservation,
      pathInSandbox: volumes.pathInSandbox, localEntries: volumes.localEntries,
      hasSeccompDefault: environment.hasSeccompDefault)
    handlers = HandlerRunner(runtime: environment.runtime, version: environment.version)
    // Signals say only "look again": one that waits is as good as many.
    (signals, signal) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    signal.yield()
  }

  /// Something may have changed.
  nonisolated func poke() { signal.yield() }

  /// A newer object from the API.
  ///
  /// - Parameter revision: what the API had come to when it told of it; nil where only the object says. Of a store that was
  ///   restored the objects are older than before, and count all the same.
  func update(_ object: Value, at revision: Int64? = nil) {
    // One from before the deletion, which was overtaken on its way here.
    if isGone { return }
    adopt(object, at: revision)
    poke()
  }

  /// Takes over an object from the API, unless a newer one has come before, and sees to what depends on it.
  func adopt(_ object: Value, at revision: Int64? = nil) {
    let told = max(Self.version(object), revision.flatMap { UInt64(exactly: $0) } ?? 0)
    guard told >= Self.version(pod.object) else { return }
    let before = pod.object
    let used = pod.usedVolumes
    pod = PodManifest(object)
    // An ephemeral container may mount a volume that no other does.
    if pod.usedVolumes != used { lifecycle.hasVolumes = false }
    // The downward API shows them, in volumes and in variables.
    let isShown = ["labels", "annotations"].contains { before["metadata"][$0] != object["metadata"][$0] }
    if isShown || PodResize.isResize(object, from: before) {
      hasStaleVolumes = true
      lifecycle.manifestChanged()
    }
  }

  /// The API has lost what was published: publish it again.
  func republish() {
    var object = pod.object
    object["status"] = nil
    pod = PodManifest(object)
    poke()
  }

  /// There is no object any more: end the pod's containers, with their grace period, and forget it.
  func markGone() {
    isGone = true
    var object = pod.object
    object["metadata"].setDefault("deletionTimestamp", to: Value(Timestamp.wallClock()))
    pod = PodManifest(object)
    poke()
  }

  /// Whether the pod is on its way out, and starts nothing more.
  var isLeaving: Bool { pod.isDeleted || lifecycle.eviction != nil || isShuttingDown }

  var isShuttingDown: Bool { lifecycle.shutdownGraceSeconds != nil }

  /// Stops the pod's containers because the node is shutting down.
  func shutDown(graceSeconds: Int64) {
    lifecycle.nodeIsShuttingDown(graceSeconds: graceSeconds)
    // The next request has the shorter timeout.
    background[.publication]?.cancel()
    poke()
  }

  private static func version(_ object: Value) -> UInt64 {
    object["metadata"]["resourceVersion"].string.flatMap { UInt64($0) } ?? 0
  }

  /// Runs until the pod is gone from here and from the API, or the task is cancelled.
  func run() async {
    await findLostRecords()
    await removeSecretsFromDisk()
    await runPod()
    await endBackgroundWork()
    await probes?.stop()
    environment.api.follow([], for: pod) {}
    volumes.identity.stop(pod)
  }

  /// A log file tells that a container was started, also where a damaged record no longer does.
  private func findLostRecords() async {
    guard
      pod.restartPolicy == .never
        || (pod.initContainers + pod.containers).contains(where: { $0.restartPolicy == .never })
    else { return }
    let recorded = Set(environment.runtime.pods(uid: pod.uid).flatMap(\.containers).map(\.name))
    let logged = try? await Disk.onThread { [logs = environment.paths.logs(pod)] in
      Disk.names(in: logs).filter { !Disk.names(in: "\(logs)/\($0)").isEmpty }
    }
    lifecycle.recordsLost(of: Set(logged ?? []).subtracting(recorded))
  }

  private func runPod() async {
    var iterator = signals.makeAsyncIterator()
    // Nil once its start is counted, and for a pod that an earlier agent started.
    var firstSight = environment.runtime.pods(uid: pod.uid).isEmpty ? MonotonicTime.now : nil
    while await iterator.next() != nil, !Task.isCancelled {
      let began = MonotonicTime.now
      defer {
        AgentMetrics.observePodSync(.now - began)
        environment.podsService?.podChanged(pod.uid)
      }
      lifecycle.node.version = environment.version()
      if hasMountNews, background[.volumes] == nil { (hasMountNews, lifecycle.volumeFailure) = (false, nil) }
      var hasActed = await settleAdmission()
      let resizeCheck = hasActed ? await settleResize() : nil
      var wakeAt = hasActed ? nil : Timestamp.wallClock().adding(Limits.retry)
      while hasActed, !Task.isCancelled {
        hasActed = false
        let sandboxes = environment.runtime.pods(uid: pod.uid)
        let isLastDecision = isShuttingDown && !sandboxes.contains(where: \.hasRunningContainers)
        if isLastDecision { await background[.publication]?.value }
        lifecycle.fetching = Set(starts.keys)
        var decision = lifecycle.decide(pod, sandboxes, now: .wallClock())
        cancelWork(except: decision.actions)
        await settleDevices(&decision)
        wakeAt = decision.wakeAt
        if let since = firstSight, decision.status?["phase"] == "Running" {
          AgentMetrics.observePodStart(.now - since)
          firstSight = nil
        }
        for announcement in decision.announcements { announce(announcement) }
        // A start time in the status would tell the next agent that the pod was admitted.
        if isShuttingDown, sandboxes.isEmpty { decision.status = nil }
        if await !report(decision, isLast: isLastDecision) {
          let retry: Timestamp = Timestamp.wallClock().adding(Limits.retry)
          if background[.publication] == nil { wakeAt = min(wakeAt ?? retry, retry) }
          // A status that matters may be lost with what it reports: first tell, then remove.
          if pod.isDeleted { decision.actions.removeAll { $0.isRemoval } }
        }
        hasShutDown = isLastDecision
        await syncProbes()
        for action in decision.actions {
          if action == .deleteObject, isGone || lifecycle.hasDeletedObject { return }
          if action == .removeFiles, await !mayRemoveFiles() { break }
          do {
            guard try await perform(action) else { continue }
            hasActed = true
            if outdatesLaterStarts(action) { break }
          } catch {
            environment.logger.error(
              "pod {namespace}/{pod}: {error}",
              metadata: [
                "msg": "pod action failed", "namespace": "\(pod.namespace)", "pod": "\(pod.name)", "error": "\(error)",
                "action": "\(action)",
              ])
            wakeAt = Timestamp.wallClock().adding(Limits.retry)
            hasActed = false
            break
          }
          if action == .deleteObject { return }
        }
      }
      await releaseMountsIfEnded()
      let folderRetry: Timestamp? = await syncKubeletFolder()
      await removeScratchSpaceIfEnded()
      let checks: [Timestamp?] = [
        await refreshVolumes(), await checkStorage(), await lookForMissingImages(), await checkClaimSizes(),
      ]
      for case let due? in checks + [folderRetry, resizeCheck] {
        wakeAt = min(wakeAt ?? due, due)
      }
      if let wakeAt { wake(at: wakeAt) }
    }
  }

  /// Has the node say, before anything of the pod is made, whether it takes it. What has begun it has taken.
  ///
  /// - Returns: false if that can't be said now, or not be told to the API.
  private func settleAdmission() async -> Bool {
    guard let admission = environment.admission, !hasBeenJudged, !isGone, !pod.isDeleted, !isShuttingDown else {
      return true
    }
    let status = pod.object["status"]
    if status["startTime"].isNull, !["Succeeded", "Failed"].contains(pod.recordedPhase),
      environment.runtime.pods(uid: pod.uid).isEmpty
    {
      do {
        // A critical pod must not preempt others and then fail for lack of devices.
        var rejection: PodAdmission.Rejection? = isCritical ? try await deviceRejection() : nil
        if rejection == nil { rejection = try await admission.rejection(of: pod) }
        if rejection == nil, !isCritical { rejection = try await deviceRejection() }
        if let rejection {
          guard await publish(rejection.status(of: pod, now: .wallClock()), of: pod) else { return false }
          announce(rejection.reason, rejection.message, isWarning: true)
        }
      } catch {
        environment.logger.debug(
          "pod {namespace}/{pod}: not admitted yet: {error}",
          metadata: ["namespace": "\(pod.namespace)", "pod": "\(pod.name)", "error": "\(error)"])
        return false
      }
    }
    hasBeenJudged = true
    return true
  }

  /// Brings volumes up to date that may show something old. Returns when to do so again.
  private func refreshVolumes() async -> Timestamp? {
    if pod.isDeleted || PodView(pod.object).isFinished { volumes.identity.stop(pod) }
    guard lifecycle.hasVolumes, !pod.isDeleted, !isShuttingDown else { return nil }
    if ["Succeeded", "Failed"].contains(pod.recordedPhase) {
      // Nobody reads them any more; the pod may stay for weeks.
      environment.api.follow([], for: pod) {}
      return nil
    }
    guard background[.volumeRefresh] == nil else { return nil }
    if let due = nextRefresh, due.since(.now()) <= .zero { hasStaleVolumes = true }
    if hasStaleVolumes {
      (hasStaleVolumes, nextRefresh) = (false, nil)
      await runInBackground(.volumeRefresh) { worker in
        // A token that could not be had now is asked for again, but not at once.
        worker.nextRefresh = await worker.volumes.refresh(worker.lifecycle.allocated(worker.pod))
          .map { ClockReading.now().adding($0 > .zero ? $0 : Limits.tokenRetry) }
      }
    }
    return nextRefresh.map { Timestamp.wallClock().adding($0.since(.now())) }
  }

  private var nextRefresh: ClockReading?

  /// A refresh replaces a volume's files, so it must not run while they are written or mounted.
  func postponeVolumeRefresh() async {
    guard let task = background[.volumeRefresh] else { return }
    hasStaleVolumes = true
    task.cancel()
    await task.value
  }

  /// Background work may still write files or ask for mounts.
  private func mayRemoveFiles() async -> Bool { background.isEmpty ? await releaseMounts() : false }

  /// The machine has recovered, so the back-offs that its problem has caused end.
  func retryStarts() {
    (lifecycle.volumeFailure, lifecycle.failures) = (nil, [:])
    retrySandbox()
  }

  func volumesChanged() {
    hasStaleVolumes = true
    // The ConfigMap or Secret that the pod waits for may have been created.
    if !lifecycle.hasVolumes { hasMountNews = true }
    poke()
  }

  private var timer: Task<Void, Never>?

  private func wake(at time: Timestamp) {
    timer?.cancel()
    timer = Task { [signal] in
      let delay = time.since(.wallClock())
      if delay > .zero { try? await Task.pause(for: delay) }
      if !Task.isCancelled { signal.yield() }
    }
  }

  // MARK: Telling

  func announce(_ announcement: PodLifecycle.Announcement) {
    // A pod that only the runtime knows has no spec, and may have no name.
    if pod.object.has("spec") { environment.api.announce(announcement, about: pod) }
  }

  func announce(
    _ reason: String, _ message: String, container: String = "", isWarning: Bool = false
  ) {
    announce(
      .init(isWarning: isWarning, reason: reason, message: message, container: container))
  }
}

extension PodLifecycle.Action {
  /// Whether it takes away what a status may still have to tell.
  fileprivate var isRemoval: Bool {
    switch self {
    case .removeSandbox, .removeFiles, .deleteObject: true
    default: false
    }
  }
}
