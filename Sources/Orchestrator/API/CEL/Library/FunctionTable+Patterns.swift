import Patterns

extension FunctionTable {
  /// Source: the CEL specification, "Regular Expressions"; Kubernetes, "CEL", "Kubernetes regex library".
  static let patterns: [Function] = [
    Function("matches", of: .string, .string, gives: .bool, cost: .own, matches),
    Function("matches", .string, .string, gives: .bool, cost: .own, matches),
    Function("find", of: .string, .string, gives: .string, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      let pattern = try pattern(arguments, &meter)
      return .string(pattern.matches(in: arguments.text(0), limit: 1).first ?? "")
    },
    Function("findAll", of: .string, .string, gives: .strings, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      .strings(try pattern(arguments, &meter).matches(in: arguments.text(0)))
    },
    Function("findAll", of: .string, .string, .int, gives: .strings, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      let limit = arguments.int(2) < 0 ? Int.max : Int(arguments.int(2))
      return .strings(try pattern(arguments, &meter).matches(in: arguments.text(0), limit: limit))
    },
  ]

  private static let matches: Function.Body = { (arguments, meter) throws(EvaluationError) in
    .bool(try pattern(arguments, &meter).isMatch(in: arguments.text(0)))
  }

  /// Reading the text costs the more, the longer the pattern is.
  private static func pattern(
    _ arguments: Arguments, _ meter: inout Meter
  ) throws(EvaluationError) -> Pattern {
    let source = arguments.text(1)
    let length = Int((Double(source.unicodeScalars.count) * 0.25).rounded(.up))
    try meter.pay(Meter.cost(ofReading: arguments[0].size + 1) * length)
    do throws(PatternError) { return try Pattern.cached(source) } catch {
      throw EvaluationError("error parsing regexp: \(error.message)")
    }
  }
}
