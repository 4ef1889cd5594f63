import KubeAPI
import KubeClient
import SimulatedMachines

/// DeviceTaintRules that come, change their effect and go while pods use the devices of `User.useDevices`.
struct DeviceTaintRules {
  /// Claims from the template tolerate the taint `slow` for a while. No claim tolerates the taint `now`.
  static let toleration: Value = ["key": "slow", "operator": "Exists", "tolerationSeconds": 10]

  let state: ClusterState

  private var rules: [AnyObjectView] { state.all("DeviceTaintRule") }

  /// The pools whose device a claim without tolerations can't get.
  var taintedPools: [String] {
    state.all("ResourceSlice").map(\.name).filter { pool in
      rules.contains { $0.effect != "None" && $0.selects(["pool": Value(pool)]) }
    }
  }

  /// No claim gets a device whose taint it doesn't tolerate.
  static func checkAllocation(_ past: Past) {
    let write: Write = past.write
    guard !ResourceClaimView(write.old).isAllocated else { return }
    for result in ResourceClaimView(write.new).results {
      let wasFree: Bool = past.ever("DeviceTaintRule") {
        $0.effect != "None" && $0.selects(result) && !$0.isTolerated(by: result)
      } holds: {
        $0.isEmpty
      }
      past.story.check(wasFree, .workloadRules, write.object, "got a tainted device")
    }
  }

  /// Whether a NoExecute rule selected one of the pod's devices for longer than its claim tolerates.
  static func allowsEviction(of pod: PodView, _ past: Past) -> Bool {
    guard !pod.resourceClaimNames.isEmpty else { return false }
    let results: [Value] = past.story.writes.filter { $0.kind == "ResourceClaim" }.map { ResourceClaimView($0.new) }
      .filter { $0.isReserved(for: pod) }.flatMap(\.results)
    return past.ever("DeviceTaintRule") { rule in
      rule.effect == "NoExecute"
        && results.contains {
          rule.selects($0)
            && (!rule.isTolerated(by: $0) || past.mayHavePassed(toleration["tolerationSeconds"], since: rule.timeAdded))
        }
    } holds: {
      !$0.isEmpty
    }
  }

  /// At rest a rule has evicted its pods, and says so.
  func difference(of rule: AnyObjectView) -> String? {
    guard let condition: Value = rule.condition("EvictionInProgress"),
      condition["observedGeneration"] == rule.object["metadata"]["generation"]
    else { return "has no current condition" }
    // An API server whose clock was ahead has postponed the eviction.
    if .seconds(rule.timeAdded.timestamp?.secondsSinceEpoch ?? 0) + .seconds(30) > world.epoch + world.uptime {
      return nil
    }
    let claims: [ResourceClaimView] = state.all("ResourceClaim").map { ResourceClaimView($0.object) }
    for claim in claims where rule.effect == "NoExecute" && claim.results.contains(where: rule.selects) {
      if let pod: PodView = state.pods.first(where: { $0.isActive && claim.isReserved(for: $0) }) {
        return "has not evicted \(pod.name)"
      }
    }
    return condition["status"] == "False" ? nil : "still reports an eviction"
  }
}

extension AnyObjectView {
  fileprivate var effect: Value { spec["taint"]["effect"] }
  fileprivate var timeAdded: Value { spec["taint"]["timeAdded"] }

  /// - Parameter result: an allocated device. Each pool has one device.
  fileprivate func selects(_ result: Value) -> Bool {
    spec.has("deviceSelector") && spec["deviceSelector"].find("pool") ?? result["pool"] == result["pool"]
  }

  fileprivate func isTolerated(by result: Value) -> Bool { result["tolerations"][0]["key"] == spec["taint"]["key"] }
}

extension User {
  func taintDevices() async throws {
    try? await useDevices()
    let name: String = pick("now", "slow")
    var spec: Value = ["taint": ["key": Value(name), "effect": pick("None", "NoSchedule", "NoExecute", "NoExecute")]]
    if find(.deviceTaintRules, Manifest.object(name)) != nil, oneIn(2) {
      try await client.patch(.deviceTaintRules, name: name, .merge, ["spec": spec])
      return
    }
    let pool: Value = Value(pick(from: state.all("ResourceSlice"))?.name ?? "network")
    spec["deviceSelector"] = pick(["pool": pool], ["pool": pool], ["pool": pool], [:], .null)
    // Before 1.37 the API server answers 404.
    try await toggle(.deviceTaintRules, Manifest.object(name, spec), deletesOneIn: 1)
  }
}
