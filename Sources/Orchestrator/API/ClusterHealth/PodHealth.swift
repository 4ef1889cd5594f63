import KubeAPI

/// What the verdict needs of a pod. It holds no `Value`, so that a census can keep one for each of 150,000 pods.
public struct PodHealth: Sendable {
  /// `states.js` derives the same states for the pods that the page reads itself.
  public enum State: Int, CaseIterable, Sendable {
    case running, waiting, failing, finished
  }

  /// How long a pod may be not ready, or overdue to stop, before it counts as failing.
  public static let grace: Duration = .seconds(120)
  /// Why containers wait on an ordinary start.
  static let startReasons: Set<String> = ["", "ContainerCreating", "PodInitializing"]

  public let subject: Subject
  let controllerUID: String?
  let isFinished: Bool
  let isUnschedulable: Bool
  private let reported: State
  /// When a waiting pod begins to count as failing; nil if it may wait for ever.
  private let deadline: Timestamp?

  public init(_ pod: PodView) {
    subject = Subject(pod, apiVersion: "v1", kind: "Pod")
    (controllerUID, isFinished) = (pod.controllerUID, pod.isFinished)
    isUnschedulable = pod.condition("PodScheduled")?["reason"] == "Unschedulable"
    let isStuck: Bool =
      isUnschedulable
      || pod.statuses.contains { container in
        let state: Value = container["state"]
        return !Self.startReasons.contains(state["waiting"]["reason"].string ?? "")
          || (state["terminated"]["exitCode"].integer ?? 0) != 0
      }
    if pod.isFinished {
      reported = pod.phase == .succeeded ? .finished : .failing
    } else if pod.isBeingDeleted {
      reported = .waiting
    } else {
      reported = isStuck ? .failing : pod.isReady ? .running : .waiting
    }
    deadline = reported == .waiting ? Self.waitingSince(pod)?.adding(Self.grace) : nil
  }

  public func state(at now: Timestamp) -> State { deadline.map { $0 < now } == true ? .failing : reported }

  private static func waitingSince(_ pod: PodView) -> Timestamp? {
    if pod.isBeingDeleted { return pod.deletionTime }
    // A gated pod waits on purpose, and a pod with a completed container never becomes ready again.
    let hasCompleted: Bool =
      pod.object["spec"]["restartPolicy"] != "Always"
      && pod.object["status"]["containerStatuses"].elements.contains { $0["state"].has("terminated") }
    guard pod.object["spec"]["schedulingGates"].isEmpty, !hasCompleted else { return nil }
    return pod.condition("Ready")?["lastTransitionTime"].timestamp ?? pod.creationTime
  }
}

extension PodView {
  /// The statuses of the init containers and the regular ones, in the order of their start.
  var statuses: [Value] {
    object["status"]["initContainerStatuses"].elements + object["status"]["containerStatuses"].elements
  }
}

/// Names an object.
public struct Subject: Sendable {
  let apiVersion: String
  let kind: String
  public let namespace: String
  public let name: String
  public let uid: String

  init(_ object: some ObjectView, apiVersion: String, kind: String) {
    (self.apiVersion, self.kind) = (apiVersion, kind)
    (namespace, name, uid) = (object.namespace, object.name, object.uid)
  }

  var value: Value {
    ["apiVersion": Value(apiVersion), "kind": Value(kind), "namespace": Value(namespace), "name": Value(name)]
  }
}
