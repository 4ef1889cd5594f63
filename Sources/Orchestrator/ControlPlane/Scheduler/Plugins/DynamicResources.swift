import KubeAPI
import KubeClient
import Synchronization

/// What must be written to a pod's claims before the pod is bound to a node.
struct DevicePlan: Sendable {
  /// Claims with the allocations that they are to get.
  var toAllocate: [ResourceClaimView] = []
  /// Claims that are allocated already.
  var toReserve: [ResourceClaimView] = []
  /// The pod's `status.extendedResourceClaimStatus`; null if it needs no such claim on the node.
  var extendedStatus: Value = .null
  /// Whether the plan was made from a list of the DeviceTaintRules.
  var knowsRules: Bool = false
}

/// The filter for one pod's ResourceClaims, and for its extended resources that DRA drivers serve.
///
/// It remembers its answer for each node, since scoring and preemption ask again.
/// Source: Kubernetes, "Dynamic Resource Allocation".
public final class DynamicResources: Sendable {
  private struct State {
    var allocator: DeviceAllocator
    var ranks: [String: Result<Int, AllocationFailure>] = [:]
  }

  static let unavailable: AllocationFailure = AllocationFailure(reason: "resourceclaim not available on the node")
  /// The API's bound on `reservedFor`.
  private static let mostConsumers: Int = 256
  /// The API's bound on `firstAvailable`.
  private static let mostSubrequests: Int = 8

  /// The reason why no node can take the pod, if there is one.
  let obstacle: String?
  private let pod: PodView
  private let inventory: DeviceInventory
  /// The claims that have their devices, or are about to get them for another pod.
  private let settled: DevicePlan
  private let unallocated: [DeviceAllocator.Wanted]
  /// The DeviceClass's name for each of the pod's extended resources that has one.
  private let classes: [String: String]
  private let state: Mutex<State>

  /// Whether the pod may need devices, so that an inventory is worth making.
  static func concerns(_ pod: PodView, version: @autoclosure () -> KubernetesVersion) -> Bool {
    func isExtended(_ container: Value) -> Bool {
      container["resources"]["requests"].members.contains { $0.key.utf8.contains(UInt8(ascii: "/")) }
    }
    return !pod.object["spec"]["resourceClaims"].isEmpty
      || (pod.containers.contains(where: isExtended) || pod.initContainers.contains(where: isExtended))
        && version().has(.draExtendedResource)
  }

  /// Lists the device objects and builds the filter, for an `Explanation`. It makes no requests for a pod that needs no
  /// devices.
  public static func read(
    for pod: PodView, version: KubernetesVersion, list: @Sendable (ResourceType) async throws -> [Value]
  ) async -> DynamicResources? {
    guard concerns(pod, version: version) else { return nil }
    var inventory: DeviceInventory = DeviceInventory()
    do {
      for type in DeviceInventory.types { for object in try await list(type) { inventory.update(type, object) } }
      do {
        for rule in version.has(.draDeviceTaintRules) ? try await list(.deviceTaintRules) : [] {
          inventory.update(.deviceTaintRules, rule)
        }
      } catch let error as StatusError where error.code == 404 {
        // A kube-apiserver may have the feature gate off.
      }
    } catch { inventory.problem = DeviceInventory.problem(error) }
    return DynamicResources(pod, inventory, version: version)
  }

  /// Nil for a pod that needs no devices.
  init?(_ pod: PodView, _ inventory: DeviceInventory, version: KubernetesVersion) {
    var classes: [String: String] = [:]
    for (name, amount) in pod.containerRequests.amounts where !amount.isZero && version.has(.draExtendedResource) {
      classes[name] = DeviceClassView.serving(name, among: inventory.classes.values)?.name
    }
    if classes.isEmpty, pod.resourceClaims.isEmpty, pod.extendedResourceClaimName == nil { return nil }
    var (allocator, settled): (DeviceAllocator, DevicePlan) = (DeviceAllocator(inventory), DevicePlan())
    settled.knowsRules = inventory.hasListedRules
    var unallocated: [DeviceAllocator.Wanted] = []
    var obstacle: String?
    do {
      for claim in try Self.claims(of: pod, inventory) {
        if claim.isAllocated {
          settled.toReserve.append(claim)
        } else if let expected: ResourceClaimView = inventory.expected(claim) {
          settled.toAllocate.append(expected)
        } else {
          unallocated.append((claim, try allocator.requests(of: claim)))
        }
      }
    } catch { obstacle = error.reason }
    (self.pod, self.inventory, self.classes) = (pod, inventory, classes)
    (self.settled, self.unallocated, self.obstacle) = (settled, unallocated, obstacle)
    state = Mutex(State(allocator: allocator))
  }

  private static func claims(of pod: PodView, _ inventory: DeviceInventory) throws(AllocationFailure)
    -> [ResourceClaimView]
  {
    var claims: [ResourceClaimView] = []
    for entry in pod.resourceClaims {
      if let problem: String = inventory.problem { throw .fatal(problem) }
      if entry.isPending { throw .fatal("pod \"\(pod.key)\": ResourceClaim not created yet") }
      guard let name: String = entry.claimName else { continue }
      guard let claim: ResourceClaimView = try find(name, of: pod, isOwned: entry.templateName != nil, inventory) else {
        throw .fatal("could not find ResourceClaim \"\(pod.namespace)/\(name)\"")
      }
      if !claims.contains(where: { $0.name == name }) { claims.append(claim) }
    }
    return claims
  }

  /// - Throws: if the claim exists, but the pod can't use it.
  private static func find(
    _ name: String, of pod: PodView, isOwned: Bool, _ inventory: DeviceInventory
  ) throws(AllocationFailure) -> ResourceClaimView? {
    let key: ObjectKey = ObjectKey(namespace: pod.namespace, name: name)
    guard let claim: ResourceClaimView = inventory.claims[key] else { return nil }
    if claim.isBeingDeleted { throw .fatal("resourceclaim \"\(name)\" is being deleted") }
    if isOwned, claim.controllerUID != pod.uid {
      throw .fatal("ResourceClaim \(key) was not created for pod \(pod.key) (pod is not owner)")
    }
    // A release that arrives late would take the devices from a running pod.
    if inventory.openWrites[key]?.isRelease == true { throw .fatal("resourceclaim \"\(name)\" is being released") }
    if claim.reservedFor.count >= mostConsumers, !claim.isReserved(for: pod) { throw .fatal("resourceclaim in use") }
    return claim
  }

  /// Whether DRA provides an extended resource on a node. A device plugin that advertises the resource there takes
  /// precedence.
  func serves(_ resource: String, on node: NodeInfo) -> Bool {
    classes[resource] != nil && node.allocatable[resource].isZero
  }

  /// See `DeviceAllocator.rank`.
  func rank(on node: NodeInfo) -> Result<Int, AllocationFailure> {
    state.withLock { state in
      if let known: Result<Int, AllocationFailure> = state.ranks[node.name] { return known }
      let rank: Result<Int, AllocationFailure> = Result { () throws(AllocationFailure) in
        let wanted: [DeviceAllocator.Wanted] = try demand(on: node, &state.allocator).wanted
        return try state.allocator.rank(wanted, on: node).get()
      }
      state.ranks[node.name] = rank
      return rank
    }
  }

  /// A node's score, not yet normalized: for each `firstAvailable` list, one point less for each subrequest passed over.
  func score(of node: NodeInfo) -> Int64 {
    var points: Int = -((try? rank(on: node).get()) ?? 0)
    for claim in settled.toReserve + settled.toAllocate + unallocated.map(\.claim) {
      for request in claim.requests where request.has("firstAvailable") {
        let chosen: Int? = request["firstAvailable"].elements.firstIndex { choice in
          claim.results.contains {
            $0["request"].string == "\(request["name"].string ?? "")/\(choice["name"].string ?? "")"
          }
        }
        points += Self.mostSubrequests - (chosen ?? 0)
      }
    }
    return Int64(points)
  }

  func plan(on node: NodeInfo) -> Result<DevicePlan, AllocationFailure> {
    if let failure: AllocationFailure = failure(on: node) { return .failure(failure) }
    return state.withLock { state in
      Result { () throws(AllocationFailure) in
        var (plan, wanted): (DevicePlan, [DeviceAllocator.Wanted]) = try demand(on: node, &state.allocator)
        let picks: [DeviceSearch.Pick] = try state.allocator.allocate(wanted, on: node.object)
        for (index, entry) in wanted.enumerated() {
          plan.toAllocate.append(entry.claim.allocating(picks.filter { $0.claim == index }, on: node.name))
        }
        return plan
      }
    }
  }

  func failure(on node: NodeInfo) -> AllocationFailure? {
    if case .failure(let failure) = rank(on: node) { failure } else { nil }
  }

  /// The plan for the claims that already have devices, and the claims that still need devices on this node.
  private func demand(on node: NodeInfo, _ allocator: inout DeviceAllocator) throws(AllocationFailure)
    -> (settled: DevicePlan, wanted: [DeviceAllocator.Wanted])
  {
    if let obstacle { throw .fatal(obstacle) }
    var plan: DevicePlan = settled
    var wanted: [DeviceAllocator.Wanted] = unallocated
    if !classes.isEmpty {
      let served: [String: String] = classes.filter { serves($0.key, on: node) }
      let extended: ExtendedResourceClaim = ExtendedResourceClaim(for: pod, classes: served)
      if let earlier: ResourceClaimView = try Self.find(extended.claim.name, of: pod, isOwned: true, inventory),
        earlier.isAllocated
      {
        guard earlier.requests == extended.claim.requests else { throw Self.unavailable }
        plan.toReserve.append(earlier)
      } else if !served.isEmpty {
        if let problem: String = inventory.problem { throw .unmet(problem) }
        wanted.append((extended.claim, try allocator.requests(of: extended.claim)))
      }
      if !served.isEmpty { plan.extendedStatus = extended.podStatus }
    }
    guard (plan.toReserve + plan.toAllocate).allSatisfy({ $0.isAvailable(on: node.object) }) else {
      throw Self.unavailable
    }
    return (plan, wanted)
  }

  /// The claim updates to write for an unschedulable pod. The pod gives up its reservations, and a claim that then has
  /// no consumer is deallocated. An unused claim that keeps the pod off a node is deallocated too.
  ///
  /// - Parameter nodes: the nodes that rejected the pod only with `unavailable`.
  func releases(blocking nodes: [NodeView]) -> [ResourceClaimView] {
    Set(pod.resourceClaimNames + [ExtendedResourceClaim.name(for: pod)]).sorted().compactMap { name in
      guard let claim: ResourceClaimView = inventory.claims[ObjectKey(namespace: pod.namespace, name: name)],
        claim.isReserved(for: pod) || claim.reservedFor.isEmpty && !nodes.allSatisfy(claim.isAvailable)
      else { return nil }
      var released: Value = claim.object
      released["status"]["reservedFor"] = .array(claim.reservedFor.filter { $0["uid"].string != pod.uid })
      if released["status"]["reservedFor"].isEmpty { released["status"] = [:] }
      return ResourceClaimView(released)
    }
  }
}

/// Each scheduling decision ends with one of these two methods. Both drop the reference to the inventory, which would
/// otherwise be copied on its next change.
extension ClusterSnapshot {
  mutating func takeDevicePlan(on name: String) -> DevicePlan? {
    guard let devices: DynamicResources = devices.take(), let node: NodeInfo = node(named: name) else { return nil }
    return try? devices.plan(on: node).get()
  }

  mutating func takeDeviceReleases(after decision: ScheduleResult) -> [ResourceClaimView] {
    guard let devices: DynamicResources = devices.take() else { return [] }
    let blocked: [String] = decision.statuses.filter { $0.reasons == [DynamicResources.unavailable.reason] }.map(\.node)
    return devices.releases(blocking: blocked.compactMap { node(named: $0)?.object })
  }
}
