import KubeAPI

/// The condition that distinguishes a zero that an autoscaler chose, and will leave again, from a user's, which pauses
/// the autoscaler.
///
/// The target and the autoscaler's status are two writes. If the condition came second and were lost, the target would
/// stay at zero for good. So the controller announces a zero first:
///
/// | condition | `desiredReplicas` | the target has pods | the target is at zero |
/// |---|---|---|---|
/// | absent or `False` | any | the usual case | a user's zero |
/// | `True` | above 0 | announced; the target's write may still arrive | the autoscaler's zero |
/// | `True` | 0 | somebody has scaled it up, so the condition is outdated | the autoscaler's zero |
enum ScaledToZero {
  static let type: String = "ScaledToZero"
  /// How long an announcement outlasts a write of the target whose outcome is unknown. Requests time out much sooner.
  private static let announcementTime: Duration = .seconds(300)

  /// The version whose rules an autoscaler gets. The controllers learn of a raise some seconds late, and must not scale
  /// to zero without the condition meanwhile. Only a version that has it gives an autoscaler a generation.
  static func rules(for autoscaler: Value, served: KubernetesVersion) -> KubernetesVersion {
    let needsCondition: Bool = autoscaler["spec"]["minReplicas"] == 0 && AnyObjectView(autoscaler).generation > 0
    return needsCondition ? max(served, Feature.hpaScaleToZero.since) : served
  }

  static func holds(for autoscaler: Value) -> Bool { AnyObjectView(autoscaler).condition(type)?["status"] == "True" }

  /// Whether a target that has pods may still reach zero by an earlier write.
  static func isAnnounced(by autoscaler: Value, now: Timestamp) -> Bool {
    guard holds(for: autoscaler), autoscaler["status"]["desiredReplicas"].integer ?? 0 > 0,
      let since: Timestamp = AnyObjectView(autoscaler).condition(type)?["lastTransitionTime"].timestamp
    else { return false }
    return now.since(since) < announcementTime
  }

  /// Whether a target at zero is the autoscaler's to scale up.
  static func mayLeave(_ autoscaler: Value) -> Bool {
    holds(for: autoscaler)
      && (autoscaler["spec"]["minReplicas"] != 0
        || autoscaler["spec"]["metrics"].elements.contains { $0["type"] == "Object" || $0["type"] == "External" })
  }
}
