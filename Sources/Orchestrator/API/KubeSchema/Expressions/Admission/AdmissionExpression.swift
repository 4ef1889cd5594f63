import CEL
import Primitives

/// An expression of a webhook or a policy.
package struct AdmissionExpression: Sendable {
  /// What expressions may use, and what they may cost together. Source: Kubernetes, "CEL", "Resource constraints".
  enum Budget {
    static let conditions = 2_500_000
    static let policy = 10_000_000
  }

  package let source: String
  let program: Program?
  /// Why there is none.
  package let problem: String?

  /// - Parameter types: those that its value may have; any where there are none.
  init(_ source: String, in environment: Environment, gives types: [DataType] = [.bool]) {
    self.source = source
    do throws(CompilationError) {
      let program = try environment.compile(source)
      let isFitting = types.isEmpty || types.contains(program.type)
      self.program = isFitting ? program : nil
      let wanted =
        types.count == 1
        ? "\(types[0])" : "one of [\(types.map { "\($0)" }.joined(separator: " "))]"
      problem = isFitting ? nil : "must evaluate to \(wanted) but got \(program.type)"
    } catch {
      program = nil
      problem = "compilation failed: \(error)"
    }
  }

  /// - Parameters:
  ///   - facts: by the names of variables.
  ///   - budget: of all expressions together.
  /// - Throws: why there is no value; a `Failure` that is `final` ends the evaluation of others, too.
  func evaluate(_ facts: [String: Datum], _ budget: inout Int) throws(Failure) -> Datum {
    guard let program else { throw Failure("compilation error: \(problem ?? "")") }
    var meter = Meter()
    let result: Result<Datum, EvaluationError>
    do throws(EvaluationError) {
      result = .success(try program.evaluate(facts, &meter))
    } catch {
      result = .failure(error)
    }
    budget -= meter.spent
    if budget < 0 { throw .overBudget }
    do throws(EvaluationError) { return try result.get() } catch {
      throw Failure("expression '\(source)' resulted in error", cause: error)
    }
  }

  struct Failure: MessageError {
    let message: String
    var cause: (any Error)?
    /// Nothing more can be evaluated for this request.
    var isFinal = false

    init(_ message: String) { self.message = message }

    static let overBudget = {
      var failure = Failure(
        "validation failed due to running out of cost budget, no further validation rules will be run"
      )
      failure.isFinal = true
      return failure
    }()
  }
}
