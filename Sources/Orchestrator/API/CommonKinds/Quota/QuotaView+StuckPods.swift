import KubeAPI

/// A deleted pod on a lost node never ends, and would keep its replacement out of a full quota.
///
/// The controller stops counting such a pod, and records its uid in the same write. The API server goes by that record
/// and not by its own clock, so it doesn't give the pod's share back a second time when the pod is finally removed.
extension QuotaView {
  private static let stuckPodsKey: String = "martlet.io/uncounted-pods"
  /// This many uids take 74 KB of the 256 KiB that annotations may have. Further pods keep counting.
  private static let maximumStuckPods: Int = 2_000

  /// The uids of the pods that count only as objects.
  package var stuckPods: Set<Substring> { Set(annotations[Self.stuckPodsKey].string?.split(separator: ",") ?? []) }

  /// The quota with a record of those pods that have overrun their grace period by another one.
  package func recordingStuckPods(among pods: [Value], now: Timestamp) -> QuotaView {
    let stuck: [PodView] = pods.map(PodView.init).filter { pod in
      guard let deadline: Timestamp = pod.object["metadata"]["deletionTimestamp"].timestamp else { return false }
      let grace: Duration = .seconds(pod.object["metadata"]["deletionGracePeriodSeconds"].integer ?? 0)
      return now.since(deadline) > grace && !pod.isFinished && concerns(pod.object, QuotaResources.pods)
    }
    var quota: Value = object
    if !stuck.isEmpty {
      let uids: ArraySlice<String> = stuck.map(\.uid).sorted().prefix(Self.maximumStuckPods)
      quota["metadata"]["annotations"][Self.stuckPodsKey] = Value(uids.joined(separator: ","))
    } else if annotations.has(Self.stuckPodsKey) {
      quota["metadata"]["annotations"].remove(Self.stuckPodsKey)
    }
    return QuotaView(quota)
  }

  /// The part of an object's usage that the quota counts.
  static func counted(_ usage: ResourceAmounts, of object: Value, stuckPods: Set<Substring>) -> ResourceAmounts {
    guard !stuckPods.isEmpty, stuckPods.contains(AnyObjectView(object).uid[...]) else { return usage }
    var remainder: ResourceAmounts = ResourceAmounts()
    remainder["count/pods"] = usage["count/pods"]
    return remainder
  }
}
