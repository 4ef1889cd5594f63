import CEL
import KubeAPI
import Synchronization

/// What a policy's expressions may use: what there is of the request, and `variables`, the policy's own.
package struct PolicyEnvironment: Sendable {
  static let name = "variables"

  /// The variables so far: each can use those before it.
  private final class Types: Sendable {
    private let types = Mutex<[String: DataType]>([:])

    subscript(name: String) -> DataType? {
      get { types.withLock { $0[name] } }
      set { types.withLock { $0[name] = newValue } }
    }
  }

  private let types = Types()
  package let full: Environment
  /// For what is shown to users, which may not ask the authorizer.
  let messages: Environment

  /// - Parameter known: types of what else is `dyn`.
  package init(hasParameters: Bool, _ known: [AdmissionVariable: DataType] = [:]) {
    let own = (
      Self.name, DataType.object(ObjectType("kubernetes.variables") { [types] in types[$0] })
    )
    let missing: Set<AdmissionVariable> = hasParameters ? [] : [.params]
    var full = AdmissionVariable.environment(without: missing, types: known)
    full.variables.append(own)
    var messages = AdmissionVariable.environment(
      without: missing.union([.authorizer, .requestResource]), types: known)
    messages.variables.append(own)
    (self.full, self.messages) = (full, messages)
  }

  /// Compiles a variable, which later expressions may use.
  package func add(_ variable: Value) -> AdmissionExpression {
    let expression = AdmissionExpression(variable["expression"].string ?? "", in: full, gives: [])
    types[variable["name"].string ?? ""] = expression.program?.type ?? .dynamic
    return expression
  }
}

/// A policy's variables during a request: each is computed when an expression asks for it, and once.
final class PolicyVariables: DatumMap {
  private enum Limits {
    /// How many variables may be under way at once, each because another one needs it.
    static let depth = 64
  }

  private struct State {
    var values: [String: Result<Datum, EvaluationError>] = [:]
    var depth = 0
    var spent = 0
  }

  private let variables: [String: AdmissionExpression]
  private let facts: [String: Datum]
  private let budget: Int
  private let state = Mutex(State())

  /// - Parameter budget: what they may cost together.
  init(_ variables: [String: AdmissionExpression], _ facts: [String: Datum], budget: Int) {
    self.variables = variables
    self.facts = facts
    self.budget = budget
  }

  /// What they have cost so far.
  var spent: Int { state.withLock(\.spent) }

  /// What expressions see of the request, these variables among it.
  var all: [String: Datum] {
    facts.merging([PolicyEnvironment.name: .map(self)]) { _, new in new }
  }

  var count: Int { variables.count }
  var keys: [Datum] { variables.keys.sorted().map(Datum.string) }

  func find(_ key: Datum) throws(EvaluationError) -> Datum? {
    guard let name = key.string, let variable = variables[name] else { return nil }
    if let known = state.withLock({ $0.values[name] }) { return try known.get() }
    let result = evaluate(name, variable)
    state.withLock { $0.values[name] = result }
    return try result.get()
  }

  private func evaluate(
    _ name: String, _ variable: AdmissionExpression
  ) -> Result<Datum, EvaluationError> {
    func failure(_ text: String) -> Result<Datum, EvaluationError> {
      .failure(EvaluationError("composited variable \(quoted(name)) fails to \(text)"))
    }
    guard let program = variable.program else {
      return failure("compile: \(variable.problem ?? "")")
    }
    let (depth, left) = state.withLock { state in
      state.depth += 1
      return (state.depth, budget - state.spent)
    }
    var meter = Meter(limit: min(Meter.callLimit, max(left, 0)))
    defer {
      state.withLock { state in
        state.depth -= 1
        state.spent += meter.spent
      }
    }
    if depth > Limits.depth { return failure("evaluate: variable references are nested too deeply") }
    do throws(EvaluationError) {
      return .success(try program.evaluate(all, &meter))
    } catch {
      return error.isOverBudget ? .failure(error) : failure("evaluate: \(error)")
    }
  }
}
