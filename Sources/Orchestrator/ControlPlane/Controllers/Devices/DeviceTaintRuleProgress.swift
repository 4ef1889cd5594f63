import KubeAPI

/// What a DeviceTaintRule does to pods, or would do: the content of its condition `EvictionInProgress`.
struct DeviceTaintRuleProgress {
  static let conditionType: String = "EvictionInProgress"

  private let rule: DeviceTaintRuleView
  /// The namespace of each pod that NoExecute evicts now or later, by the pod's uid.
  private var pending: [String: String] = [:]
  private var allocatedDevices: Int = 0
  private var publishedDevices: Int = 0
  var evictedPods: Int = 0

  /// - Parameter pods: a claim's running pods.
  init(
    _ rule: DeviceTaintRuleView, claims: [ResourceClaimView], slices: [ResourceSliceView], now: Timestamp,
    pods: (ResourceClaimView) -> [PodView]
  ) {
    self.rule = rule
    for claim in claims {
      allocatedDevices += claim.results.count { rule.selects(DeviceID($0)) }
      guard DeviceTaintController.secondsLeft(claim, rule: rule, now: now) != nil else { continue }
      for pod in pods(claim) { pending[pod.uid] = pod.namespace }
    }
    for pool in Dictionary(grouping: slices, by: DeviceCaches.pool).values {
      let generation: Int64? = pool.map(\.poolGeneration).max()
      for slice in pool where slice.poolGeneration == generation {
        publishedDevices += slice.devices.count { rule.selects(slice.id(of: $0)) }
      }
    }
  }

  /// The condition without its time. The reasons and messages are Kubernetes'.
  var condition: Value {
    func counted(_ count: Int, _ one: String, _ many: String) -> String { "\(count) \(count == 1 ? one : many)" }
    let namespaces: String = counted(Set(pending.values).count, "namespace", "different namespaces")
    let reason: String
    var sentences: [String] = []
    switch rule.taint["effect"] {
    case "NoExecute" where pending.isEmpty: reason = evictedPods > 0 ? "Completed" : "NotStarted"
    case "NoExecute":
      reason = "PodsPendingEviction"
      sentences = ["\(counted(pending.count, "pod needs", "pods need")) to be evicted in \(namespaces)."]
    case "None":
      reason = "NoEffect"
      sentences = [
        "\(counted(publishedDevices, "published device", "published devices")) selected.",
        "\(counted(allocatedDevices, "allocated device", "allocated devices")) selected.",
        "\(counted(pending.count, "pod", "pods")) would be evicted in \(namespaces) if the effect was NoExecute.",
        "This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.",
      ]
    default: (reason, sentences) = ("OtherEffect", ["Eviction only happens for the NoExecute effect."])
    }
    if evictedPods > 0 {
      sentences.append("\(counted(evictedPods, "pod", "pods")) evicted since starting the controller.")
    }
    return [
      "type": Value(Self.conditionType), "status": rule.evicts && !pending.isEmpty ? "True" : "False",
      "observedGeneration": rule.object["metadata"]["generation"], "reason": Value(reason),
      "message": Value(sentences.joined(separator: " ")),
    ]
  }
}
