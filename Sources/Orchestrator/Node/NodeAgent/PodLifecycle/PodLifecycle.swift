import Containers
import KubeAPI
import Primitives

/// Decides what a pod needs next.
///
/// ## The problem
/// A pod's fate depends on what it asks for, on what its containers do, on back-offs and grace periods,
/// and on an agent that may be restarted at any moment. Spread over callbacks, these rules can be
/// neither read nor tested.
///
/// ## The design
/// One value per pod, with no I/O and no clock in it. The shell around it (``PodWorker``) does this, for
/// ever: look at the runtime, call ``decide(_:_:now:)``, publish the status it gives, perform the actions
/// in order, tell their failures, look again. A decision is made from three things:
///
/// - the manifest, with the API's deletion mark;
/// - the sandboxes and containers that the runtime has, past attempts included;
/// - a short memory of failures that leave no container behind (an image that can't be had, a volume that
///   can't be filled). Losing it in a restart only means trying at once.
///
/// The restart back-off is *not* in that memory: each container carries the step of the back-off that led
/// to it, so a crash loop stays a crash loop when the agent restarts.
///
/// ## A worked example
/// A container exits with code 1, policy Always. Attempt 0 has step 0, so attempt 1 starts at once, with
/// step 1. It fails too: step 1 means 10 s after its end; until then the status says waiting,
/// CrashLoopBackOff, and the decision asks to be called again at that moment. Attempt 2 has step 2: 20 s,
/// and so on to 5 min. A container that ran for 10 min starts over at step 0.
///
/// ## Slow actions
/// A start, a postStart hook and the volumes may take long, so the shell decides again while they run. Each decision
/// repeats such an action for as long as it is wanted, and the shell cancels one that a decision no longer has.
///
/// ## What is left out
/// When a probe runs is the shell's affair; what its results mean is decided
/// here, with ``ProbeTracker``.
public struct PodLifecycle: Sendable {
  public enum Action: Sendable, Equatable {
    case prepareVolumes
    case createSandbox(attempt: Int)
    /// Get the image, create the container, start it.
    case startContainer(PodManifest.Container, attempt: Int, backOffStep: Int)
    case runPostStart(ContainerID, name: String)
    /// Run its preStop hook now: its turn to stop comes later, within `graceSeconds`.
    case prepareStop(ContainerID, name: String, graceSeconds: Int64)
    /// Run its preStop hook, unless that has been done; ask it to stop, kill it after the grace period; `message`
    /// says why.
    case stopContainer(ContainerID, name: String, graceSeconds: Int64, message: String)
    /// Give a running container what the pod was promised for it.
    case resizeContainer(ContainerID, name: String)
    case removeContainer(ContainerID)
    case stopSandbox(SandboxID)
    case removeSandbox(SandboxID)
    /// Nothing of the pod runs any more: remove its volumes and logs.
    case removeFiles
    /// All is gone: take the object out of the API.
    case deleteObject
  }

  public struct Announcement: Sendable, Equatable {
    public var isWarning: Bool
    public var reason: String
    public var message: String
    /// The container it concerns; empty for the pod.
    public var container: String
    public var annotations: [String: String] = [:]
  }

  public struct Decision: Sendable {
    public var actions: [Action] = []
    /// The whole `status` to publish; nil to leave it as it is.
    public var status: Value?
    public var announcements: [Announcement] = []
    /// When to decide again even if nothing happens.
    public var wakeAt: Timestamp?
  }

  /// What the lifecycle must know of the node.
  public struct Node: Sendable {
    /// The node's addresses, for the pod's `hostIPs`.
    public var addresses: [String]
    /// Where the back-off of a crashing container ends.
    var longestRestartDelay: Duration = .seconds(Limits.lastBackOffSeconds)
    var version: KubernetesVersion = .oldest
    public init(addresses: [String]) { self.addresses = addresses }
  }

  enum Limits {
    /// A failed container's first wait, in seconds, doubled with each failure.
    static let firstBackOffSeconds: Int64 = 10
    static let lastBackOffSeconds: Int64 = 300
    /// A container that ran this long has recovered.
    static let recoverySeconds: Int64 = 600
    /// How many attempts of a container are kept: the present one and the one before, for its log and
    /// its last state.
    static let keptAttempts = 2
    /// How long a failed pull or start shows as an error before it shows as a back-off, in seconds.
    static let imageErrorSeconds: Int64 = 5
    /// How long the status waits for the successor of a container that the agent has ended.
    static let replacement: Duration = .seconds(2)
    /// What the containers of an evicted pod get to stop, in seconds.
    static let evictionGraceSeconds: Int64 = 1
    /// What a container gets at least to stop, in seconds, however little is left of the grace period.
    static let leastGraceSeconds: Int64 = 2
    /// The termination messages of a pod's containers share this many bytes in equal parts.
    static let terminationMessageBytes: Int = 12 << 10
  }

  /// Something that failed without leaving a container behind, and when to try again.
  struct Failure: Sendable, Equatable {
    var reason: String
    var message: String
    var count: Int
    var failedAt: Timestamp
    var retryAt: Timestamp
    /// The image that is missing: the container's own, or a volume's.
    var image: String?

    /// Whether the next try has to wait. Not where the clock was set back meanwhile: nobody knows how long it has been.
    func isWaiting(at now: Timestamp) -> Bool { failedAt <= now && now < retryAt }
  }

  var node: Node
  /// By container name: no image, or no valid configuration.
  var failures: [String: Failure] = [:]
  var sandboxFailure: Failure?
  var volumeFailure: Failure?
  var hasVolumes = false
  var hasRemovedFiles = false
  var hasDeletedObject = false
  /// By container name: the attempt whose back-off was told.
  var announcedBackOffs: [String: Int] = [:]
  /// When ends were seen that lie in the future by their own time: the clock has been set back since.
  var futureEnds: [ContainerID: Timestamp] = [:]
  private var hasAnnouncedDeadline = false
  /// Nil while the node keeps the pod.
  private(set) var eviction: Eviction?
  /// The most that its containers get to stop because the node is shutting down, in seconds; nil until it is.
  private(set) var shutdownGraceSeconds: Int64?
  /// The names of containers that have left traces of a run on this node, but no record.
  private var unrecorded: Set<String> = []
  /// When the agent first saw the pod, unless the API has it.
  private var startTime: Timestamp?
  var probes = ProbeTracker()
  /// The names of the containers whose image or variables the shell is fetching.
  var fetching: Set<String> = []
  /// The postStart hooks that have ended.
  var postStartResults: [ContainerID: HookResult] = [:]
  /// Containers whose preStop hook runs: they are being stopped, though the runtime doesn't know yet.
  var stopping: Set<ContainerID> = []
  /// Whether the preStop hook of a container that was prepared for its stop has ended.
  var preparations: [ContainerID: Bool] = [:]
  /// When the pod's containers began to be stopped, and how long they were given, in seconds.
  var ending: (since: Timestamp, graceSeconds: Int64)?
  /// By container name: the image at the last decision.
  private var images: [String: String] = [:]
  /// Containers that were ended because the manifest names another image now: they start again whatever the
  /// restart policy.
  var outdated: Set<ContainerID> = []
  /// What the containers were promised; nil until the agent has looked at the pod.
  var allocation: PodAllocation?
  /// Why they weren't promised what the pod asks for now.
  var pendingResize: PendingResize?
  /// Why they couldn't get what they were promised.
  var resizeFailure: Failure?
  /// The pod's generation when the node granted the resize that is under way; nil without one.
  var resizeGeneration: Int64?
  /// Containers that were stopped to start with other resources.
  var resizeRestarts: Set<ContainerID> = []
  /// The round to which the containers belong that the last decision starts.
  private(set) var round: Int = 0
  /// Superseded containers that were sent SIGKILL.
  var killed: Set<ContainerID> = []

  public init(node: Node) { self.node = node }

  // MARK: What the actions led to

  /// Where a container's start failed before there was a container.
  public mutating func startFailed(
    _ container: String, reason: String, message: String, now: Timestamp
  ) {
    // Only a registry is to be spared; what the node itself finds out costs nobody anything.
    let previous = reason == Self.pullError ? failures[container] : nil
    failures[container] = Self.failure(after: previous, reason, message, now)
  }

  /// The reason of a failure to get an image.
  static let pullError = "ErrImagePull"

  /// Something about the pod has changed that a container's configuration may depend on: one that couldn't be
  /// made is tried again at once.
  public mutating func manifestChanged() {
    for (name, failure) in failures where failure.reason != Self.pullError {
      failures[name]?.retryAt = failure.failedAt
    }
  }

  /// Another image is another matter: what failed with the one before doesn't delay it.
  private mutating func noticeImages(_ pod: PodManifest) {
    for container in pod.initContainers + pod.containers {
      let before = images.updateValue(container.image, forKey: container.name)
      if let before, before != container.image { failures[container.name] = nil }
    }
  }

  public mutating func started(_ container: String) { failures[container] = nil }

  public mutating func sandboxFailed(_ message: String, now: Timestamp) {
    // At most 16 s: nothing tells when a network plug-in's daemon is back.
    if let count = sandboxFailure?.count { sandboxFailure?.count = min(count, 3) }
    sandboxFailure = Self.failure(
      after: sandboxFailure, "FailedCreatePodSandBox", message, now, firstSeconds: 2)
  }

  public mutating func sandboxCreated() { sandboxFailure = nil }

  public mutating func volumesFailed(_ message: String, now: Timestamp) {
    // The wait stops growing at about two minutes, as a kubelet's does.
    if let count = volumeFailure?.count { volumeFailure?.count = min(count, 7) }
    volumeFailure = Self.failure(
      after: volumeFailure, "FailedMount", message, now, firstSeconds: 1)
  }

  public mutating func volumesPrepared() {
    volumeFailure = nil
    hasVolumes = true
  }

  /// Why and how the node ends a pod. ``evicted(_:reason:graceSeconds:isDisruption:)`` explains the fields.
  struct Eviction {
    let reason: String
    let message: String
    let graceSeconds: Int64
    let isDisruption: Bool

    static let preemption: String = "Preempting"

    /// The message of the condition `DisruptionTarget`.
    var disruption: String {
      reason == Self.preemption ? "Pod was preempted by Kubelet to accommodate a critical pod." : message
    }
  }

  /// The pod has to go, for a reason of the node's.
  ///
  /// - Parameters:
  ///   - graceSeconds: what its containers get to stop; nil for next to nothing.
  ///   - isDisruption: whether the pod gets the condition `DisruptionTarget`. A Job may ignore such failures, so a pod
  ///     that would fail again in the same way must not get it.
  public mutating func evicted(
    _ message: String, reason: String = "Evicted", graceSeconds: Int64? = nil, isDisruption: Bool = true
  ) {
    eviction = Eviction(
      reason: reason, message: message, graceSeconds: graceSeconds ?? Limits.evictionGraceSeconds,
      isDisruption: isDisruption)
  }

  /// The node is shutting down: the containers stop as for a deletion, and none starts. The pod stays, and after the
  /// boot its restart policy decides.
  public mutating func nodeIsShuttingDown(graceSeconds: Int64) {
    shutdownGraceSeconds = min(shutdownGraceSeconds ?? graceSeconds, graceSeconds)
  }

  /// These containers have run here, and their records are lost.
  public mutating func recordsLost(of containers: Set<String>) { unrecorded = containers }

  public mutating func filesRemoved() { hasRemovedFiles = true }
  public mutating func objectDeleted() { hasDeletedObject = true }

  /// A container's preStop hook has begun, and has ended.
  public mutating func stopBegan(_ container: ContainerID) { stopping.insert(container) }
  public mutating func stopEnded(_ container: ContainerID) { stopping.remove(container) }
  /// The same for a container whose turn to stop comes later.
  public mutating func preparationBegan(_ container: ContainerID) { preparations[container] = false }
  public mutating func preparationEnded(_ container: ContainerID) { preparations[container] = true }

  static func failure(
    after previous: Failure?, _ reason: String, _ message: String, _ now: Timestamp,
    firstSeconds: Int64 = Limits.firstBackOffSeconds
  ) -> Failure {
    let count = (previous?.count ?? 0) + 1
    let seconds = backOffSeconds(step: count, first: firstSeconds)
    return Failure(
      reason: reason, message: message, count: count, failedAt: now,
      retryAt: now.adding(.seconds(seconds)))
  }

  /// 0 for step 0, then `first`, doubled at each step up to the limit.
  static func backOffSeconds(
    step: Int, first: Int64 = Limits.firstBackOffSeconds
  ) -> Int64 {
    guard step > 0 else { return 0 }
    return backoffDelay(first: first, doublings: step - 1, last: Limits.lastBackOffSeconds)
  }

  // MARK: Deciding

  /// - Parameters:
  ///   - sandboxes: the pod's, oldest first.
  ///   - now: the wall clock.
  public mutating func decide(
    _ pod: PodManifest, _ sandboxes: [SandboxStatus], now: Timestamp
  ) -> Decision {
    let isFirstDecision: Bool = startTime == nil
    if isFirstDecision { startTime = pod.object["status"]["startTime"].timestamp ?? now }
    noticeImages(pod)
    var sandboxes = sandboxes
    for sandbox in sandboxes.indices {
      for (index, container) in sandboxes[sandbox].containers.enumerated() {
        if stopping.contains(container.id) { sandboxes[sandbox].containers[index].isStopping = true }
        // The runtime may have failed to record an end that the API has, and the API refuses to take an end back.
        if container.state == .created, let ended = pod.recordedEnd(of: container.name), ended.id == container.id {
          sandboxes[sandbox].containers[index].state = ended.state
        }
      }
    }
    var plan = Plan(pod, sandboxes, now: now, startTime: startTime ?? now, unrecorded: unrecorded)
    plan.findRound(ignoring: outdated.union(resizeRestarts))
    round = plan.round
    followPostStartHooks(&plan, isFirstDecision: isFirstDecision)
    followProbes(plan)
    noteAllocation(of: pod, sandboxes)
    followResize(&plan)
    let hasFinished = ["Succeeded", "Failed"].contains(pod.recordedPhase)
    if let limit = shutdownGraceSeconds, !plan.running.isEmpty || !pod.isDeleted {
      plan.isFinal = pod.isDeleted || plan.isOverdue || hasFinished || eviction != nil
      plan.hasInitialized = pod.containers.contains { plan.latest($0) != nil }
      stop(plan.running, grace: min(graceSeconds(of: pod), limit), &plan)
    } else if pod.isDeleted {
      terminate(&plan)
    } else if plan.isOverdue || hasFinished || eviction != nil {
      plan.isFinal = true
      if plan.isOverdue, !hasFinished, !hasAnnouncedDeadline {
        hasAnnouncedDeadline = true
        plan.announce(Plan.deadlineReason, Plan.deadlineMessage, isWarning: false)
      }
      wind(down: &plan)
    } else {
      advance(&plan)
    }
    prune(&plan)
    var decision = plan.decision
    // A pod without sandboxes that is on its way out has told its last status, if it ever came to one.
    let hasEnded = sandboxes.isEmpty && (pod.isDeleted || plan.isFinal) && hasFinished
    if !hasEnded || pod.recordedPhase.isEmpty, !plan.holdsStatus {
      decision.status = status(plan)
    }
    return decision
  }
}
