import KubeAPI

/// A priority level's part of the server's seats, and how levels lend them to each other. Pure.
///
/// Source: Kubernetes, "API Priority and Fairness"; PriorityLevelConfiguration's reference.
struct SeatShare: Sendable, Equatable {
  /// The level's seats when none are lent or borrowed.
  var nominal: Int
  /// The seats that the level never lends.
  var lower: Int
  /// The level's maximum seats, including all that it may borrow.
  var upper: Int

  /// Divides seats among PriorityLevelConfigurations by their shares, rounding up.
  static func divide(_ seats: Int, among levels: [Value]) -> [SeatShare] {
    let parts = levels.map { $0["spec"][$0["spec"]["type"] == "Exempt" ? "exempt" : "limited"] }
    let shares = parts.map { $0["nominalConcurrencyShares"].double ?? 0 }
    let sum = max(shares.reduce(0, +), 1)
    return zip(parts, shares).map { part, share in
      let nominal = Int((Double(seats) * share / sum).rounded(.up))
      func percent(_ name: String) -> Int? {
        part[name].double.map { Int(min((Double(nominal) * $0 / 100).rounded(), Double(seats))) }
      }
      return SeatShare(
        nominal: nominal, lower: nominal - (percent("lendablePercent") ?? 0),
        upper: nominal + (percent("borrowingLimitPercent") ?? seats))
    }
  }

  /// The seats of each level for the next period. Their sum is that of the nominal ones.
  ///
  /// A level lends only the seats that it didn't need, and only as many as other levels want.
  ///
  /// - Parameter demands: the most requests that wanted a seat of each level at one time, in the last period.
  static func lend(_ shares: [SeatShare], demands: [Int]) -> [Int] {
    var seats = shares.map(\.nominal)
    var offers = zip(shares, demands).map { $0.nominal - max($0.lower, min($0.nominal, $1)) }
    // Ask for twice the demand: requests that a level refuses immediately don't pile up, so the measured demand is too
    // low.
    var wants = zip(shares, demands).map { $1 > $0.nominal ? min($0.upper, 2 * $1) - $0.nominal : 0 }
    let lent = min(offers.reduce(0, +), wants.reduce(0, +))
    /// Replaces the amounts with proportional parts of `lent` that add up to it exactly.
    func spread(_ amounts: inout [Int]) {
      var (rest, sum) = (lent, amounts.reduce(0, +))
      for index in amounts.indices where amounts[index] > 0 {
        let part = rest * amounts[index] / sum
        (rest, sum) = (rest - part, sum - amounts[index])
        amounts[index] = part
      }
    }
    spread(&offers)
    spread(&wants)
    for index in seats.indices { seats[index] += wants[index] - offers[index] }
    return seats
  }
}
