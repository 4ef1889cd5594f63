import KubeAPI

/// Chooses devices for all requests of a pod on one node.
///
/// Requests compete for devices, and constraints tie them together, so the first fit for one request may leave none for
/// the next. The search backtracks: requests in their order, alternatives in their order, devices in their order. That
/// is kube-scheduler's order, so both find the same first solution. It tries sets and not sequences, and leaves a branch
/// as soon as too few compatible devices remain. The problem is NP-hard all the same, so each step is paid from `budget`.
///
/// Example: `a` wants any GPU, `b` a large one, and the node has `large` and `small`. `a` takes `large`, `b` finds
/// nothing, `a` takes `small` instead, and `b` gets `large`.
struct DeviceSearch {
  enum Limits {
    /// The API's bound on an allocation's results.
    static let devicesPerClaim: Int = 32
    /// Bounds the depth of the recursion.
    static let devicesPerPod: Int = 256
  }

  struct Pick {
    /// The claim's index among the claims that are allocated together.
    let claim: Int
    let request: DeviceRequest
    let device: Device
    /// The request's place in `firstAvailable`.
    let rank: Int
    /// The device's attribute for each constraint of the request, by the constraint's index.
    let attributes: [(constraint: Int, value: Value, isDistinct: Bool)]
  }

  /// A node's candidate devices for one alternative of a request.
  struct Offer {
    var count: Int = 1
    var candidates: [Pick] = []
    /// Why the alternative can't be met even alone. It then has no candidates.
    var shortage: AllocationFailure.Shortage?
    /// A selector failed on the device after the last candidate. That matters only if the search gets so far.
    var error: AllocationFailure?
  }

  static let exhausted: AllocationFailure = .unmet("the search for devices reached its limit")

  /// For each request, its alternatives.
  let offers: [[Offer]]
  /// What is left of the counters of partitionable devices.
  var counters: [String: Quantity]
  var budget: Int
  private(set) var picks: [Pick] = []

  mutating func run() throws(AllocationFailure) {
    if offers.joined().allSatisfy({ $0.error == nil }) { try checkCounts() }
    if try meet(0) { return }
    throw .unmet("no set of free devices meets all requests, constraints and shared counters")
  }

  /// Finds the common failures without a search.
  private func checkCounts() throws(AllocationFailure) {
    for alternatives in offers where alternatives.allSatisfy({ $0.shortage != nil }) {
      throw .unmet(alternatives.compactMap(\.shortage))
    }
    let exclusive: [[Offer]] = offers.filter { $0.first?.candidates.first?.request.hasAdminAccess != true }
    let needed: Int = exclusive.reduce(0) { $0 + ($1.map(\.count).min() ?? 0) }
    if Set(exclusive.joined().flatMap(\.candidates).map { ObjectIdentifier($0.device) }).count < needed {
      throw .unmet("the requests together need more devices than are free")
    }
  }

  /// Whether this request and all later ones can be met.
  private mutating func meet(_ request: Int) throws(AllocationFailure) -> Bool {
    if request == offers.count { return true }
    for offer in offers[request] {
      let claim: Int? = offer.candidates.first?.claim
      if offer.count <= Limits.devicesPerClaim - picks.count(where: { $0.claim == claim }),
        try choose(offer.count, of: offer.candidates[...], for: request, since: 0)
      {
        return true
      }
      if let error: AllocationFailure = offer.error { throw error }
    }
    return false
  }

  /// - Parameter checked: how many of `picks` the candidates were already checked against for compatibility.
  private mutating func choose(
    _ count: Int, of candidates: ArraySlice<Pick>, for request: Int, since checked: Int
  ) throws(AllocationFailure) -> Bool {
    if count == 0 { return try meet(request + 1) }
    guard picks.count < Limits.devicesPerPod else { throw .unmet("a pod gets at most \(Limits.devicesPerPod) devices") }
    budget -= 1 + candidates.count * (1 + picks.count - checked)
    guard budget >= 0 else { throw Self.exhausted }
    var rest: ArraySlice<Pick> = candidates.filter { candidate in
      picks[checked...].allSatisfy(candidate.agrees)
        && candidate.consumption.allSatisfy { $0.amount <= counters[$0.counter] ?? .zero }
    }[...]
    while rest.count >= count, let pick: Pick = rest.popFirst() {
      picks.append(pick)
      for (counter, amount) in pick.consumption { counters[counter]? -= amount }
      if try choose(count - 1, of: rest, for: request, since: picks.count - 1) { return true }
      for (counter, amount) in pick.consumption { counters[counter]? += amount }
      picks.removeLast()
    }
    return false
  }
}

extension DeviceSearch.Pick {
  fileprivate var consumption: [(counter: String, amount: Quantity)] {
    request.hasAdminAccess ? [] : device.consumption
  }

  fileprivate func agrees(with other: Self) -> Bool {
    guard claim == other.claim else {
      return device !== other.device || request.hasAdminAccess || other.request.hasAdminAccess
    }
    return device !== other.device
      && attributes.allSatisfy { own in
        other.attributes.allSatisfy { $0.constraint != own.constraint || ($0.value == own.value) != own.isDistinct }
      }
  }
}
