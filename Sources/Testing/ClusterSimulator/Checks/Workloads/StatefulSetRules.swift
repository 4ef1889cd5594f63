import KubeAPI

/// Source: Kubernetes, "StatefulSets": deployment and scaling guarantees, update strategies, claim retention.
struct StatefulSetRules: WorkloadRules {
  let past: Past

  static func ordinal(_ object: some ObjectView) -> Int { Int(object.name.split(separator: "-").last ?? "") ?? -1 }

  static func ordinals(_ spec: Value) -> Range<Int> {
    let start: Int = spec["ordinals"]["start"].int ?? 0
    return start..<start + (spec["replicas"].int ?? 0)
  }

  static func isBelowPartition(_ pod: PodView, _ spec: Value) -> Bool {
    spec["updateStrategy"]["rollingUpdate"]["partition"].int.map { ordinal(pod) < ordinals(spec).lowerBound + $0 }
      == true
  }

  private func isOrdered(_ spec: Value) -> Bool { spec["podManagementPolicy"] != "Parallel" }

  private func unavailable(_ spec: Value, _ pods: [PodView]) -> [Int] {
    let available: [Int] = pods.filter { past.mayBeAvailable($0, spec) }.map { Self.ordinal($0) }
    return Self.ordinals(spec).filter { !available.contains($0) }
  }

  /// A pod comes after all its predecessors are available, and always gets the claim of its name.
  func allowsCreation(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    Self.ordinals(spec).contains(Self.ordinal(pod)) && pod.claims.first?.claim == "data-\(pod.name)"
      && pod.spec["hostname"].string == pod.name
      && hasRightTemplate(pod, spec, pods)
      && !(isOrdered(spec) && unavailable(spec, pods).contains { $0 < Self.ordinal(pod) })
  }

  /// Without a partition, an update that hasn't reached the first pods must not break one that is recreated.
  private func hasRightTemplate(_ pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    guard spec["updateStrategy"] == ["type": "RollingUpdate"] else {
      return Self.isBelowPartition(pod, spec) ? keepsTemplate(pod) : pod.hasTemplate(of: spec)
    }
    return past.versions(of: pod.controllerUID).contains { set in
      func isOld(_ pod: PodView) -> Bool { pod.labels["controller-revision-hash"] == set.status["currentRevision"] }
      let isReached: Bool =
        Self.ordinal(pod) >= Self.ordinals(spec).lowerBound + pods.count { $0.isServing && isOld($0) }
      if !isOrdered(spec), past.state.newestSince != nil, pod.hasTemplate(of: spec) { return true }
      return isOld(pod) || pod.hasTemplate(of: spec) && (isReached || !past.isExact)
    }
  }

  /// A pod that has always been below the partition is recreated as it was.
  private func keepsTemplate(_ pod: PodView) -> Bool {
    let specs: [Value] = past.state.history(of: pod.controllerUID ?? "").map(\.object.spec)
    guard past.isExact,
      specs.allSatisfy({ Self.isBelowPartition(pod, $0) && Self.ordinals($0).contains(Self.ordinal(pod)) })
    else { return true }
    return past.story.writes.allSatisfy {
      !($0.isCreation && $0.key == past.write.key && $0.object.controllerUID == pod.controllerUID)
        || $0.object.annotations["version"] == pod.annotations["version"]
    }
  }

  func allowsDeletion(of pod: PodView, _ spec: Value, _ pods: [PodView]) -> Bool {
    if pod.isFinished { return true }
    let (number, missing) = (Self.ordinal(pod), unavailable(spec, pods))
    let successors: [PodView] = pods.filter { Self.ordinal($0) > number }
    let limit: Value = spec["updateStrategy"]["rollingUpdate"]["maxUnavailable"]
    let most: Int = max(1, limit.int ?? Self.ordinals(spec).count * (Int(limit.string?.dropLast() ?? "") ?? 0) / 100)
    if isOrdered(spec), !missing.isEmpty, most == 1 { return false }
    // Scaling down goes from the highest ordinal, and each pod is gone before the next.
    guard Self.ordinals(spec).contains(number) else {
      return !isOrdered(spec) || successors.allSatisfy { Self.ordinals(spec).contains(Self.ordinal($0)) }
    }
    guard spec["updateStrategy"]["type"] != "OnDelete", !Self.isBelowPartition(pod, spec), !pod.hasTemplate(of: spec)
    else { return false }
    // Since 1.37 a parallel update replaces unavailable pods at once, and a limit of one also counts lower ordinals.
    if past.state.newestSince != nil, !isOrdered(spec), past.mayBeUnavailable(pod, spec) { return true }
    if most > 1 { return missing.count < most }
    if past.state.newestSince == .zero, !missing.isEmpty { return false }
    // An update also starts at the highest ordinal, and each new pod is available before the next old one is deleted.
    return !missing.contains { $0 > number }
      && successors.allSatisfy { $0.hasTemplate(of: spec) || !Self.ordinals(spec).contains(Self.ordinal($0)) }
  }

  /// Only the policy `Delete` removes a claim, after a scale-down or the set's deletion within the claim's life.
  func allowsDeletion(ofClaim claim: AnyObjectView) -> Bool {
    let (state, story) = (past.state, past.story)
    let birth: Past = Past(state: state, story: story, write: state.history(of: claim.uid)[0])
    let writes: [Write] = story.writes.filter {
      $0.kind == "StatefulSet" && $0.key.namespace == claim.namespace && $0.key.name == claim.app
    }
    return writes[(writes.lastIndex { $0.time < birth.start } ?? 0)...].map(\.object).contains { set in
      let policy: Value = set.spec["persistentVolumeClaimRetentionPolicy"]
      return policy["whenScaled"] == "Delete" && !Self.ordinals(set.spec).contains(Self.ordinal(claim))
        || policy["whenDeleted"] == "Delete" && state.deletion(of: set.uid) != nil
    }
  }
}
