import HTTPServer
import KubeAPI
import KubeClient
import SimulatedMachines

/// A Deployment that an autoscaler scales to zero and back by an external metric, while users also scale it by hand.
enum Autoscaling {
  static let app: String = "worker"
  /// The autoscaler's annotation that holds the metric's value, which is also the number of pods that it asks for.
  static let demandKey: String = "demand"

  static var autoscaler: Value {
    let target: Value = ["type": "AverageValue", "averageValue": "1"]
    var autoscaler: Value = Manifest.object(
      app,
      [
        "scaleTargetRef": ["apiVersion": "apps/v1", "kind": "Deployment", "name": Value(app)],
        "minReplicas": 0, "maxReplicas": 3, "behavior": ["scaleDown": ["stabilizationWindowSeconds": pick(0, 0, 20)]],
        "metrics": [["type": "External", "external": ["metric": ["name": "backlog"], "target": target]]],
      ])
    autoscaler["metadata"]["annotations"][demandKey] = "0"
    return autoscaler
  }

  /// The metrics adapter's answer; nil for a request to any other API.
  static func answer(_ request: HTTPRequest, _ state: ClusterState) -> HTTPResponse? {
    let segments: [String] = request.target.segments
    guard segments.count == 6, segments[1] == "external.metrics.k8s.io" else { return nil }
    let demand: Value? = state.find("HorizontalPodAutoscaler", segments[4], named: app)?.annotations[demandKey]
    let list: Value = ["items": [["value": demand ?? "0"]]]
    return .text(200, list.jsonString)
  }

  private static func ownsZero(_ autoscaler: AnyObjectView) -> Bool {
    autoscaler.condition("ScaledToZero")?["status"] == "True"
  }

  /// The last write that took a Deployment to zero.
  private static func lastZero(of uid: String, _ state: ClusterState) -> Write? {
    state.history(of: uid).last { $0.new["spec"]["replicas"] == 0 && $0.old["spec"]["replicas"] != 0 }
  }

  /// An autoscaler announces its zero beforehand, and leaves no zero but one that it has announced.
  static func check(_ write: Write, _ state: ClusterState, _ story: Story) {
    let (before, after): (Value, Value) = (write.old["spec"]["replicas"], write.new["spec"]["replicas"])
    guard write.kind == "Deployment", write.key.name == app, write.program == .controllers, !write.isRemoval,
      (before == 0) != (after == 0), let zero: Write = lastZero(of: write.object.uid, state),
      let autoscaler: AnyObjectView = state.find("HorizontalPodAutoscaler", write.key.namespace, named: app)
    else { return }
    if after == 0 {
      return story.check(
        ownsZero(autoscaler) || story.firstDelay != nil, .workloadRules, write.object, "was scaled to zero unannounced")
    }
    // A user's zero may coincide with the autoscaler's decision for the same.
    let writes: [Write] = state.history(of: autoscaler.uid)
    let isOwn: Bool = writes[(writes.lastIndex { $0.revision < zero.revision } ?? 0)...].contains {
      ownsZero($0.object) && (story.firstDelay != nil || $0.time < zero.time + .seconds(2))
    }
    story.check(isOwn, .workloadRules, write.object, "was scaled up from a user's zero")
  }

  /// At rest the Deployment has the size that the metric asks for, unless a user has scaled it to zero.
  static func difference(of autoscaler: AnyObjectView, _ state: ClusterState) -> String? {
    guard let target: AnyObjectView = state.find("Deployment", autoscaler.namespace, named: app) else { return nil }
    let replicas: Int = target.spec["replicas"].int ?? 0
    if autoscaler.status["observedGeneration"].integer != autoscaler.generation { return "has not seen its spec" }
    if replicas == 0, !ownsZero(autoscaler) {
      if lastZero(of: target.uid, state)?.program == .controllers { return "takes its own zero for a user's" }
      return autoscaler.condition("ScalingActive")?["reason"] == "ScalingDisabled" ? nil : "is not paused"
    }
    if replicas > 0, ownsZero(autoscaler) { return "reports a zero while its target has pods" }
    return autoscaler.annotations[demandKey].string == String(replicas) ? nil : "does not follow its metric"
  }
}

extension User {
  func useAutoscaler() async throws {
    let (name, deployment): (String, Value) = (Autoscaling.app, Manifest.workload(Autoscaling.app, ["replicas": 1]))
    if find(.deployments, deployment) == nil { try await client.create(.deployments, namespace: namespace, deployment) }
    if state.find("HorizontalPodAutoscaler", namespace, named: name) == nil {
      // Older versions refuse it.
      try await client.create(.autoscalers, namespace: namespace, Autoscaling.autoscaler)
    } else if oneIn(4) {
      try await client.patch(.deployments, namespace: namespace, name: name, .merge, ["spec": ["replicas": pick(0, 2)]])
    } else {
      var change: Value = [:]
      change["metadata"]["annotations"][Autoscaling.demandKey] = pick("0", "0", "1", "3")
      // A changed spec brings a pass at once.
      if oneIn(2) { change["spec"]["maxReplicas"] = pick(3, 4, 5) }
      try await client.patch(.autoscalers, namespace: namespace, name: name, .merge, change)
    }
  }
}
