import KubeAPI
import KubeClient
import Primitives

/// The cluster's devices, and which of them are taken.
///
/// # The problem
/// A device's owner is recorded in a claim, so no compare-and-swap keeps two claims from getting the same device. Only
/// the scheduler can, although its cache lags and a write without an answer may be applied at any later time.
///
/// # The design
/// A device is held for three reasons, which overlap in time:
///
/// ```
///  a pod's plan     decided ───────────── bound, deleted or given up
///  an open write            about to be sent ──────── the cache has a later version of the claim
///  a cached claim                                     allocated ──────── deallocated
/// ```
///
/// Each write names the version of the claim that it replaces. A later version therefore either shows the write, or
/// proves that it will never be applied. No timeout frees a device. A new leader starts from a fresh list, and the API
/// server refuses its predecessor's writes (`LeaderTerm`).
struct DeviceInventory: Sendable {
  /// A write of a claim's status whose result the cache doesn't show yet.
  struct OpenWrite: Sendable {
    /// The claim as it is sent, with the resource version that it replaces.
    let claim: ResourceClaimView
    /// True if the write gives up a reservation or an allocation; false if it allocates.
    let isRelease: Bool
  }

  static let types: [ResourceType] = [.deviceClasses, .resourceSlices, .resourceClaims]

  /// Why the inventory is incomplete, so that nothing can be allocated.
  var problem: String?
  /// Whether the DeviceTaintRules have been listed. They never are while the API server lacks the kind.
  var hasListedRules: Bool = false
  private(set) var classes: [String: DeviceClassView] = [:]
  private(set) var claims: [ObjectKey: ResourceClaimView] = [:]
  /// By the pod's uid.
  private(set) var plans: [String: DevicePlan] = [:]
  private(set) var openWrites: [ObjectKey: OpenWrite] = [:]
  private var pools: [String: DevicePool] = [:]
  /// By the name of the selected pool, which is empty for any pool, and then by the rule's name.
  private var rules: [String: [String: DeviceTaintRuleView]] = [:]
  /// The keys of `pools`, by each of their `nodeNames`.
  private var poolsByNode: [String: Set<String>] = [:]
  /// By the keys of `poolsByNode`.
  private var answersByNode: [String: DeviceAnswers] = [:]
  private let answersWithoutDevices: DeviceAnswers = DeviceAnswers()
  /// How many plans, open writes and cached claims hold each device; never zero.
  private var holds: [DeviceID: Int] = [:]
  /// The claims that plans allocate, with the number of those plans, by uid.
  private var planned: [String: (claim: ResourceClaimView, plans: Int)] = [:]

  static func problem(_ error: any Error) -> String {
    "cannot list the objects of resource.k8s.io/v1: \((error as? StatusError)?.message ?? "\(error)")"
  }

  // MARK: Following the cluster

  mutating func update(_ type: ResourceType, _ object: Value, isDeleted: Bool = false) {
    let key: ObjectKey = ObjectKey(object)
    if type == .deviceClasses {
      classes[key.name] = isDeleted ? nil : DeviceClassView(object)
      forgetAnswers(of: Array(poolsByNode.keys))
    } else if type == .deviceTaintRules {
      update(DeviceTaintRuleView(object), isDeleted: isDeleted)
    } else if type == .resourceSlices {
      update(ResourceSliceView(object), isDeleted: isDeleted)
    } else {
      let claim: ResourceClaimView = ResourceClaimView(object)
      hold(claims[key], -1)
      claims[key] = isDeleted ? nil : claim
      hold(claims[key], 1)
      if let write: OpenWrite = openWrites[key], claim.revision > write.claim.revision { close(write) }
    }
  }

  private mutating func update(_ slice: ResourceSliceView, isDeleted: Bool) {
    var pool: DevicePool = pools.removeValue(forKey: slice.poolID) ?? DevicePool()
    for node in pool.nodeNames {
      poolsByNode[node]?.remove(slice.poolID)
      if poolsByNode[node]?.isEmpty == true { poolsByNode[node] = nil }
    }
    forgetAnswers(of: pool.nodeNames)
    pool.update(slice, isDeleted: isDeleted)
    for node in pool.nodeNames { poolsByNode[node, default: []].insert(slice.poolID) }
    forgetAnswers(of: pool.nodeNames)
    if !pool.isEmpty { pools[slice.poolID] = pool }
  }

  private mutating func update(_ rule: DeviceTaintRuleView, isDeleted: Bool) {
    let pool: String = rule.selector["pool"].string ?? ""
    if !isDeleted, rules[pool]?[rule.name]?.object["spec"] == rule.object["spec"] { return }
    if let former: String = rules.first(where: { $0.value[rule.name] != nil })?.key {
      rules[former]?[rule.name] = nil
      if rules[former]?.isEmpty == true { rules[former] = nil }
    }
    if !isDeleted { rules[pool, default: [:]][rule.name] = rule }
    forgetAnswers(of: Array(poolsByNode.keys))
  }

  /// The taints that the device's slice lists, and then those of the rules that select it, by the rules' names.
  func taints(of device: Device) -> [Value] {
    let own: [Value] = device.object["taints"].elements
    if rules.isEmpty { return own }
    let selecting: [DeviceTaintRuleView] = ["", device.id.pool].flatMap { pool in
      rules[pool, default: [:]].values.filter { $0.selects(device.id) }
    }
    return own + selecting.sorted { $0.name < $1.name }.map(\.taint)
  }

  /// The pools that may have devices for a node, in the order of their names.
  func pools(for node: String) -> [DevicePool] {
    poolsByNode[node, default: []].union(poolsByNode["", default: []]).sorted().compactMap { pools[$0] }
  }

  /// The cache of search results for a node. Nil if any device in the cluster is reachable from several nodes: a result
  /// then depends on node labels, and its cost depends on the searches for other nodes.
  func answers(for node: String) -> DeviceAnswers? {
    poolsByNode[""] == nil ? answersByNode[node] ?? answersWithoutDevices : nil
  }

  private mutating func forgetAnswers(of nodes: [String]) {
    for node in nodes { answersByNode[node] = poolsByNode[node] == nil ? nil : DeviceAnswers() }
  }

  // MARK: Holding devices

  func isHeld(_ device: DeviceID) -> Bool { holds[device] != nil }

  private mutating func hold(_ claim: ResourceClaimView?, _ change: Int) {
    for device in claim?.heldDevices ?? [] {
      let count: Int = holds[device, default: 0] + change
      holds[device] = count > 0 ? count : nil
      forgetAnswers(of: pools["\(device.driver)/\(device.pool)"]?.nodeNames ?? [])
    }
  }

  /// The claim with its planned or in-flight allocation, if there is one. Pods that share the claim must plan with that
  /// same allocation.
  func expected(_ claim: ResourceClaimView) -> ResourceClaimView? {
    planned[claim.uid]?.claim
      ?? openWrites[ObjectKey(claim.object)].flatMap { $0.claim.uid == claim.uid ? $0.claim : nil }
  }

  /// - Parameter plan: nil once the pod is bound, deleted or given up.
  mutating func assume(_ plan: DevicePlan?, for pod: PodView) {
    for (plan, change) in [(plans[pod.uid], -1), (plan, 1)] {
      for claim in plan?.toAllocate ?? [] {
        hold(claim, change)
        let count: Int = (planned[claim.uid]?.plans ?? 0) + change
        planned[claim.uid] = count > 0 ? (claim, count) : nil
      }
    }
    plans[pod.uid] = plan
  }

  /// Notes a write before it is sent.
  ///
  /// - Returns: false if it must not be sent: it is outdated, or another write must be settled first.
  mutating func open(_ write: OpenWrite) -> Bool {
    let (key, claim): (ObjectKey, ResourceClaimView) = (ObjectKey(write.claim.object), write.claim)
    guard claims[key]?.revision ?? 0 <= claim.revision else { return false }
    if let earlier: OpenWrite = openWrites[key] {
      guard !earlier.isRelease, !write.isRelease, earlier.claim.allocation == claim.allocation,
        earlier.claim.revision <= claim.revision
      else { return false }
      close(earlier)
    }
    openWrites[key] = write
    hold(claim, 1)
    return true
  }

  mutating func close(_ write: OpenWrite) {
    let key: ObjectKey = ObjectKey(write.claim.object)
    if openWrites[key]?.claim.revision == write.claim.revision { hold(openWrites.removeValue(forKey: key)?.claim, -1) }
  }

  /// The open writes that no pod's binding will repeat.
  var abandonedWrites: [OpenWrite] {
    let wanted: Set<String> = Set(plans.values.flatMap(\.toAllocate).map(\.key))
    return openWrites.values.filter { $0.isRelease || !wanted.contains($0.claim.key) }
  }
}

extension ResourceClaimView {
  var revision: Int64 { Int64(resourceVersion) ?? 0 }

  func isAvailable(on node: NodeView) -> Bool { NodeSelector.matches(allocation["nodeSelector"], node) }
}
