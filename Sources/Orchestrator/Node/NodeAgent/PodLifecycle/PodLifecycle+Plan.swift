import Containers
import KubeAPI

extension PodLifecycle {
  /// A decision in the making.
  struct Plan {
    let pod: PodManifest
    let sandboxes: [SandboxStatus]
    let now: Timestamp
    let startTime: Timestamp
    /// The one that containers are started in; nil while there is none.
    let sandbox: SandboxStatus?
    /// All attempts by container name, newest first.
    let attempts: [String: [ContainerStatus]]
    /// Containers that are not running and why, for the status.
    var waiting: [String: (reason: String, message: String)] = [:]
    /// The pod will never start another container.
    var isFinal = false
    var hasInitialized = false
    /// A ready container is being replaced, and the next status should show its successor.
    var holdsStatus: Bool = false
    /// How often a rule has restarted all containers.
    var round: Int = 0
    /// The container whose exit began this round; nil once the round has a container.
    var trigger: (container: PodManifest.Container, exit: ContainerStatus.Exit)?
    var decision = Decision()

    init(
      _ pod: PodManifest, _ sandboxes: [SandboxStatus], now: Timestamp, startTime: Timestamp, unrecorded: Set<String>
    ) {
      self.pod = pod
      self.sandboxes = sandboxes
      self.now = now
      self.startTime = startTime
      sandbox = sandboxes.last.flatMap { $0.isReady ? $0 : nil }
      var attempts: [String: [ContainerStatus]] = [:]
      for container in sandboxes.flatMap(\.containers) {
        attempts[container.name, default: []].append(container)
      }
      // What the node has no records of any more, the API still knows: a container that has ended there has ended.
      for container in pod.initContainers + pod.containers + pod.ephemeralContainers
      where attempts[container.name] == nil {
        if let ended = pod.recordedEnd(of: container.name) {
          attempts[container.name] = [ended]
        } else if pod.restartPolicy == .never || container.restartPolicy == .never,
          unrecorded.contains(container.name) || pod.recordedStatus(container.name)["state"].has("running")
        {
          // It has begun, and must not run twice.
          attempts[container.name] = [pod.unknownEnd(of: container, now: now)]
        }
        if let name = pod.recordedStatus(container.name)["containerID"].string?.split(separator: ":").first {
          attempts[container.name]?[0].runtimeName = String(name)
        }
      }
      self.attempts = attempts.mapValues { containers in
        containers.sorted { ($0.attempt, $0.createdAt) > ($1.attempt, $1.createdAt) }
      }
    }

    func latest(_ container: PodManifest.Container) -> ContainerStatus? {
      attempts[container.name]?.first
    }

    func isInCurrentSandbox(_ container: ContainerStatus) -> Bool {
      sandbox?.containers.contains { $0.id == container.id } ?? false
    }

    /// Why a container waits where nothing is wrong. With init containers the whole pod counts as initializing, they
    /// themselves and those that come after them included, until a container has been made.
    var waitingReason: String {
      pod.initContainers.isEmpty ? "ContainerCreating" : "PodInitializing"
    }

    static let deadlineReason = "DeadlineExceeded"
    static let deadlineMessage = "Pod was active on the node longer than the specified deadline"

    static let shutdownMessage: String = "Pod was terminated in response to imminent node shutdown."

    /// Whether the node's shutdown cut the pod's work short. A sidecar's end says nothing about that work.
    var wasInterrupted: Bool {
      !pod.isDeleted
        && (pod.initContainers + pod.containers).contains { !$0.isSidecar && latest($0)?.isInterrupted == true }
    }

    /// Whether the pod has been active for longer than it may.
    var isOverdue: Bool {
      guard let limit = pod.activeDeadlineSeconds else { return false }
      return now.since(startTime) >= .seconds(limit)
    }

    mutating func act(_ action: Action) { decision.actions.append(action) }

    mutating func wake(at time: Timestamp) {
      decision.wakeAt = min(decision.wakeAt ?? time, time)
    }

    mutating func announce(
      _ reason: String, _ message: String, container: String = "", isWarning: Bool = true
    ) {
      decision.announcements.append(
        Announcement(isWarning: isWarning, reason: reason, message: message, container: container))
    }

    var running: [ContainerStatus] {
      sandboxes.flatMap(\.containers).filter {
        if case .running = $0.state { true } else { false }
      }
    }
  }
}
