import CEL
import KubeAPI
import KubeCEL

/// Allocates one pod's claims, node by node: it finds each request's candidates, and lets a `DeviceSearch` choose.
struct DeviceAllocator {
  /// Work is counted in CEL's cost units and in comparisons of two devices, so a decision doesn't depend on a clock.
  enum Limits {
    /// The work budget that every node gets, so that expensive searches on some nodes can't keep a pod off an easy
    /// node.
    static let workPerNode: Int = 10_000
    /// The additional budget that all nodes share. One node may use half of the remainder.
    static let extraWork: Int = 2_000_000
  }

  /// A claim, and its `requests(of:)`.
  typealias Wanted = (claim: ResourceClaimView, requests: [[DeviceRequest]])

  private struct Match: Hashable {
    let selector, device: ObjectIdentifier
  }

  private typealias Reachable = (device: Device, pool: DevicePool)

  private let inventory: DeviceInventory
  private var compiled: [String: DeviceSelector] = [:]
  /// Cached selector results: requests share their class's selectors, and nodes share network-attached devices.
  private var matches: [Match: Result<Bool, EvaluationError>] = [:]
  /// Cached failures from `DeviceAnswers`, rewritten with the names of this pod's claims.
  private var namedFailures: [[AllocationFailure.Shortage]: AllocationFailure] = [:]
  private var picksByNode: [String: [DeviceSearch.Pick]] = [:]
  private var extraWork: Int = Limits.extraWork
  /// The remaining work budget for the current node.
  private var budget: Int = 0

  init(_ inventory: DeviceInventory) { self.inventory = inventory }

  /// The alternatives of each request of a claim.
  mutating func requests(of claim: ResourceClaimView) throws(AllocationFailure) -> [[DeviceRequest]] {
    var all: [[DeviceRequest]] = []
    for request in claim.requests {
      let name: String = request["name"].string ?? ""
      let choices: [(String, Value)] = request["firstAvailable"].elements.map {
        ("\(name)/\($0["name"].string ?? "")", $0)
      }
      var alternatives: [DeviceRequest] = []
      for (name, object) in choices.isEmpty ? [(name, request["exactly"])] : choices {
        alternatives.append(
          try DeviceRequest(object, named: name, of: claim, classes: inventory.classes, compiled: &compiled))
      }
      all.append(alternatives)
    }
    return all
  }

  /// Whether `allocate` would succeed, and the sum of the chosen subrequests' places in their lists. Less is better.
  mutating func rank(_ wanted: [Wanted], on node: NodeInfo) -> Result<Int, AllocationFailure> {
    let (shared, specs): (DeviceAnswers?, [Value]) = (
      inventory.answers(for: node.name), wanted.map { $0.claim.object["spec"] }
    )
    if let answer: DeviceAnswers.Answer = shared?.answer(for: specs) {
      return answer.mapError { failure in
        if failure.shortages.isEmpty { return failure }
        if let named: AllocationFailure = namedFailures[failure.shortages] { return named }
        let named: AllocationFailure = failure.naming(wanted.map(\.claim))
        namedFailures[failure.shortages] = named
        return named
      }
    }
    let workBefore: Int = extraWork
    let answer: Result<Int, AllocationFailure> = Result { () throws(AllocationFailure) in
      let picks: [DeviceSearch.Pick] = try allocate(wanted, on: node.object)
      return picks.indices.filter { $0 == 0 || picks[$0].request !== picks[$0 - 1].request }.reduce(0) {
        $0 + picks[$1].rank
      }
    }
    if case .failure(let failure) = answer, failure.isFatal { return answer }
    // Cache the result only if the search stayed within `workPerNode`. Only then is it the same for every pod.
    if extraWork == workBefore, budget > 0 { shared?.add(answer, for: specs) }
    return answer
  }

  mutating func allocate(_ wanted: [Wanted], on node: NodeView) throws(AllocationFailure) -> [DeviceSearch.Pick] {
    // Reuse the earlier result, because a second search might run out of budget.
    if let picks: [DeviceSearch.Pick] = picksByNode[node.name] { return picks }
    let picks: [DeviceSearch.Pick] = try search(wanted.map(\.requests), on: node)
    picksByNode[node.name] = picks
    return picks
  }

  private mutating func search(_ claims: [[[DeviceRequest]]], on node: NodeView) throws(AllocationFailure)
    -> [DeviceSearch.Pick]
  {
    let loan: Int = extraWork / 2
    budget = Limits.workPerNode + loan
    defer { extraWork -= loan - min(max(budget, 0), loan) }
    var (devices, counters): ([Reachable], [String: Quantity]) = ([], [:])
    for pool in claims.isEmpty ? [] : inventory.pools(for: node.name) {
      devices += pool.devices(reachableFrom: node).map { ($0, pool) }
      counters.merge(pool.freeCounters(isHeld: inventory.isHeld)) { first, _ in first }
    }
    var offers: [[DeviceSearch.Offer]] = []
    for (claim, requests) in claims.enumerated() {
      for alternatives in requests {
        offers.append(alternatives.enumerated().map { offer(for: $1, claim: claim, rank: $0, among: devices) })
        if budget < 0 { throw DeviceSearch.exhausted }
      }
    }
    var search: DeviceSearch = DeviceSearch(offers: offers, counters: counters, budget: budget)
    defer { budget = search.budget }
    try search.run()
    return search.picks
  }

  private mutating func offer(for request: DeviceRequest, claim: Int, rank: Int, among devices: [Reachable])
    -> DeviceSearch.Offer
  {
    var offer: DeviceSearch.Offer = DeviceSearch.Offer()
    var (matching, obstacles): (Int, Set<String>) = (0, [])
    for (device, pool) in devices where budget >= 0 && offer.error == nil {
      budget -= 1
      let obstacle: String? = obstacle(to: device, in: pool, for: request)
      do {
        guard try selects(device, for: request) else { continue }
      } catch {
        if obstacle == nil || request.count == nil { offer.error = error }
        continue
      }
      matching += 1
      if let obstacle {
        obstacles.insert(obstacle)
        continue
      }
      offer.candidates.append(
        DeviceSearch.Pick(
          claim: claim, request: request, device: device, rank: rank,
          attributes: request.constraints.map { ($0.index, device.attribute($0.attribute) ?? .null, $0.isDistinct) }))
    }
    offer.count = request.count ?? max(matching, 1)
    let cause: String
    if offer.count > DeviceSearch.Limits.devicesPerClaim {
      cause = "a claim gets at most \(DeviceSearch.Limits.devicesPerClaim) devices"
    } else if request.count == nil, offer.error != nil || devices.contains(where: { !$0.pool.isComplete }) {
      cause = "not all devices are known while a pool is being updated"
    } else if matching < offer.count {
      cause = matching == 0 ? "no device matches" : "fewer than \(offer.count) devices match"
    } else if offer.candidates.count < offer.count {
      cause = "matching devices " + obstacles.sorted().joined(separator: " or ")
    } else {
      return offer
    }
    offer.candidates = []
    offer.shortage = AllocationFailure.Shortage(
      claim: claim, claimName: request.claim.name, request: request.name, cause: cause)
    return offer
  }

  /// Why the request can't have this device, regardless of which other devices are chosen; nil if it can.
  private func obstacle(to device: Device, in pool: DevicePool, for request: DeviceRequest) -> String? {
    if !request.hasAdminAccess, inventory.isHeld(device.id) { return "are in use" }
    if pool.hasRepeatedNames { return "are in a pool that repeats the name of a device or counter set" }
    if !device.object["bindingConditions"].isEmpty { return "have binding conditions, which are not supported" }
    if let taint: Value = Taint.untolerated(ofDevice: inventory.taints(of: device), by: request.object).first {
      return "have the untolerated taint \(taint["key"].string ?? "")"
    }
    return request.constraints.first { device.attribute($0.attribute) == nil }.map {
      "lack the attribute \($0.attribute)"
    }
  }

  private mutating func selects(_ device: Device, for request: DeviceRequest) throws(AllocationFailure) -> Bool {
    for (selector, origin) in request.selectors where budget >= 0 {
      let key: Match = Match(selector: ObjectIdentifier(selector), device: ObjectIdentifier(device))
      var meter: Meter = Meter(limit: min(Meter.callLimit, budget))
      let result: Result<Bool, EvaluationError> =
        matches[key] ?? Result { () throws(EvaluationError) in try selector.matches(device.variable, &meter) }
      budget -= meter.spent
      matches[key] = budget < 0 ? nil : result
      do {
        guard try result.get() else { return false }
      } catch { throw .fatal("\(origin): CEL runtime error: \(error)") }
    }
    return true
  }
}
