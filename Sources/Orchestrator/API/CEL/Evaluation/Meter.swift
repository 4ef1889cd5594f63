/// Counts the work that an expression does, so that a hostile one ends.
///
/// The units are those of Kubernetes: one for a step, a tenth for each character that is read, ten for each list that
/// is made. Work is paid before it is done.
public struct Meter: Sendable {
  /// What one evaluation may cost. Source: Kubernetes, "CEL", "Resource usage by CEL functions".
  public static let callLimit = 1_000_000

  public private(set) var spent = 0
  private let limit: Int

  public init(limit: Int = callLimit) { self.limit = limit }

  /// - Throws: where that is more than there is left.
  public mutating func pay(_ cost: Int) throws(EvaluationError) {
    spent += min(cost, limit + 1)
    if spent > limit { throw .overBudget }
  }

  mutating func pay(reading characters: Int, times: Double = 1) throws(EvaluationError) {
    try pay(Self.cost(ofReading: characters, times: times))
  }

  static func cost(ofReading characters: Int, times: Double = 1) -> Int {
    Int((Double(characters) * times * 0.1).rounded(.up))
  }
}
