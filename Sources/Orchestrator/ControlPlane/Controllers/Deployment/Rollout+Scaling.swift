import KubeAPI

/// Follows `replicas` without advancing the rollout. Source: Kubernetes, "Deployments", proportional scaling.
extension Rollout {
  /// Whether `replicas` was changed since the ReplicaSets were last scaled.
  var isScalingEvent: Bool {
    all.contains { $0.replicas > 0 && $0.annotatedCount(DeploymentPlan.desiredKey) ?? replicas != replicas }
  }

  /// Whether several ReplicaSets have pods during a pause, and all know the current `replicas`.
  var isPausedMidway: Bool { deployment.isPaused && !isScalingEvent && all.count { $0.replicas > 0 } > 1 }

  /// The steps after a change of `replicas`, or during a pause.
  func scaleAll() -> [DeploymentPlan.Step] {
    let active: [ReplicaSetView] = all.filter { $0.replicas > 0 }
    if active.count <= 1 {
      guard let only = active.first ?? new ?? all.last, only.replicas != replicas || isScalingEvent else { return [] }
      return [scale(only, to: replicas)]
    }
    if let new, new.replicas == replicas, new.annotatedCount(DeploymentPlan.desiredKey) == replicas,
      Rollout.sum([new], "availableReplicas") == replicas
    {
      return old.filter { $0.replicas > 0 }.map { scale($0, to: 0) }
    }
    // The strategy was changed in the middle of a rolling update.
    if deployment.isRecreate { return deployment.isPaused ? [] : recreate(runningOldPods: true) }
    let changes: [(set: ReplicaSetView, size: Int64)] = proportionalSizes(of: active).filter { set, size in
      size != set.replicas || set.annotations[DeploymentPlan.desiredKey].string != String(replicas)
        || set.annotations[DeploymentPlan.maximumKey].string != String(maximum)
    }
    let shrinking: [(set: ReplicaSetView, size: Int64)] = changes.filter { $0.size < $0.set.replicas }
    // Proportions ignore availability, so a lower `maxSurge` alone must not remove pods.
    guard shrinking.isEmpty || isScalingEvent else { return [] }
    // Shrinking first keeps the total within the surge after every write.
    return (shrinking + changes.filter { $0.size >= $0.set.replicas }).map { scale($0.set, to: $0.size) }
  }

  private func proportionalSizes(of active: [ReplicaSetView]) -> [(set: ReplicaSetView, size: Int64)] {
    if replicas == 0 { return active.map { ($0, 0) } }
    var left: Int64 = maximum - totalReplicas
    // The largest comes first. Among equals, the newer grows first and the older shrinks first.
    let ordered: [ReplicaSetView] = (left > 0 ? active.reversed() : active).sorted { $0.replicas > $1.replicas }
    var sizes: [(set: ReplicaSetView, size: Int64)] = ordered.map { set in
      guard left != 0 else { return (set, set.replicas) }
      let wanted: Int64 = share(of: set) - set.replicas
      let change: Int64 = left > 0 ? min(wanted, left) : max(wanted, left)
      left -= change
      return (set, set.replicas + change)
    }
    sizes[0].size = max(0, sizes[0].size + left)
    return sizes
  }

  /// The size at which a ReplicaSet has the same part of the maximum as when it was last scaled.
  private func share(of set: ReplicaSetView) -> Int64 {
    let noted: Int64 = set.annotatedCount(DeploymentPlan.maximumKey) ?? 0
    let before: Int64 = noted > 0 ? noted : deployment.object["status"]["replicas"].integer ?? 0
    guard before > 0 else { return set.replicas }
    return Int64(replicas: (Double(set.replicas) * Double(maximum) / Double(before)).rounded())
  }
}

extension ReplicaSetView {
  /// Nil unless the annotation is a valid number of replicas: users can write any text there.
  fileprivate func annotatedCount(_ key: String) -> Int64? {
    guard let count = annotations[key].string.flatMap({ Int32($0) }), count >= 0 else { return nil }
    return Int64(count)
  }
}

extension Int64 {
  /// Rounds up, and clamps to the range of a `replicas` field.
  init(replicas: Double) { self = replicas > 0 ? Int64(Swift.min(replicas, Double(Int32.max)).rounded(.up)) : 0 }
}
