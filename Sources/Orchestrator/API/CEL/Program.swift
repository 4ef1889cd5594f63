/// A compiled expression.
public struct Program: Sendable {
  /// What it gives, as far as that is known.
  public let type: DataType
  /// The declared variables that it uses.
  public let uses: Set<String>
  private let step: Step
  /// The declared variables, in the order of their places.
  private let names: [String]

  init(_ step: Step, type: DataType, uses: Set<String>, names: [String]) {
    self.step = step
    self.type = type
    self.uses = uses
    self.names = names
  }

  /// - Parameter meter: what it may cost; afterwards it says what it did.
  /// - Throws: why there is no value.
  public func evaluate(
    _ variables: [String: Datum], _ meter: inout Meter
  ) throws(EvaluationError) -> Datum {
    var evaluator = Evaluator(meter: meter, places: names.map { variables[$0] })
    defer { meter = evaluator.meter }
    return try evaluator.value(of: step)
  }
}
