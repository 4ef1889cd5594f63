import KubeAPI

/// What a user has asked a controller to run, and how much of it the controller reports.
public struct Workload: Sendable {
  /// The kinds that run pods, as `PLURAL.GROUP`.
  public static let resources: [String] = [
    "deployments.apps", "statefulsets.apps", "daemonsets.apps", "replicasets.apps", "jobs.batch",
    "replicationcontrollers",
  ]

  public let subject: Subject
  let controllerUID: String?
  let created: Timestamp
  /// Zero for a Job, and for what is being deleted.
  let wanted: Int64
  let ready: Int64
  /// Whether this is a Job that has ended, and whether it is one that should have a pod but has none.
  let isFinished: Bool
  let isIdle: Bool
  /// When a Deployment last made progress; otherwise the creation, or nil once a controller has looked.
  private(set) var podlessSince: Timestamp?
  /// The message of a condition by which the controller reports a failure.
  let failure: String?
  private let podLabels: Value

  public init(_ object: Value) {
    let (view, status): (AnyObjectView, Value) = (AnyObjectView(object), object["status"])
    subject = Subject(view, apiVersion: object["apiVersion"].string ?? "", kind: object["kind"].string ?? "")
    (controllerUID, created) = (view.controllerUID, view.creationTime ?? Timestamp(secondsSinceEpoch: 0))
    podLabels = object["spec"]["template"]["metadata"]["labels"]
    let replicas: Int64? = status["desiredNumberScheduled"].integer ?? object["spec"]["replicas"].integer
    wanted = view.isBeingDeleted ? 0 : replicas ?? 0
    ready = status["numberReady"].integer ?? status["readyReplicas"].integer ?? 0
    isFinished = ["Complete", "Failed"].contains { view.condition($0)?["status"] == "True" }
    isIdle =
      subject.kind == "Job" && !isFinished && !view.isBeingDeleted && object["spec"]["suspend"] != true
      && object["spec"]["parallelism"] != 0 && status.has("startTime")
      && ["active", "terminating", "succeeded", "failed"].allSatisfy { status[$0].integer ?? 0 == 0 }
      && status["uncountedTerminatedPods"].isEmpty
    podlessSince =
      view.condition("Progressing")?["lastUpdateTime"].timestamp ?? (status.has("observedGeneration") ? nil : created)
    let failed: Value? = view.conditions.first {
      $0["status"] == ($0["type"] == "Progressing" ? "False" : "True")
        && ["ReplicaFailure", "Progressing", "Failed"].contains($0["type"].string ?? "")
    }
    let cause: Value? = view.condition("ReplicaFailure").flatMap { $0["status"] == "True" ? .some($0) : nil } ?? failed
    failure = view.isBeingDeleted ? nil : cause.map { $0["message"].string ?? $0["reason"].string ?? "" }
  }

  /// The same workload with its time on the reader's clock, by which it was last written at `written`.
  public func rebased(written: Timestamp) -> Workload {
    var workload: Workload = self
    if podlessSince != nil { workload.podlessSince = written }
    return workload
  }

  public var wantsPods: Bool { wanted > 0 }

  /// Whether a Service's selector is meant for this workload's pods, even if it has none now.
  public func isSelected(by selector: Value) -> Bool {
    // A ReplicaSet of an earlier revision will never have pods again.
    if subject.kind == "ReplicaSet", controllerUID != nil { return false }
    return selector.members.allSatisfy { label in
      podLabels[label.key] == label.value
        || label.key == "statefulset.kubernetes.io/pod-name"
          && label.value.string?.hasPrefix(subject.name + "-") == true
    }
  }
}
