import CEL
import KubeAPI
import Synchronization

/// The rules of a schema, and of the schemas in it: a tree with a node for each that has some, or has others below it.
///
/// Rules judge objects that are as the schema has them. Each is evaluated for each value at its place, and all of an
/// object's together may do so much work and no more.
final class SchemaRules: Sendable {
  enum Limits {
    /// What all rules may cost for one object. Source: Kubernetes, "Resource constraints".
    static let budget = 10_000_000
  }

  private let schema: StructuralSchema
  private let isObject: Bool
  private let rules: [ValidationRule]
  private let properties: [String: SchemaRules]
  /// Of a list's elements, or a map's members.
  private let elements: SchemaRules?

  /// - Parameter isObject: the values are whole objects.
  /// - Returns: nil where there are no rules.
  init?(_ schema: StructuralSchema, isObject: Bool) {
    func nested(_ schema: StructuralSchema) -> SchemaRules? {
      SchemaRules(schema, isObject: schema.isEmbedded)
    }
    self.schema = schema
    self.isObject = isObject
    let sources = schema.source["x-kubernetes-validations"].elements
    if !sources.isEmpty, let type = schema.dataType("self", isObject: isObject) {
      rules = sources.map { ValidationRule($0, type, schema) }
    } else {
      rules = []
    }
    var properties: [String: SchemaRules] = [:]
    for (name, schema) in schema.properties { properties[name] = nested(schema) }
    self.properties = properties
    elements = (schema.items ?? schema.additional).flatMap(nested)
    if rules.isEmpty, properties.isEmpty, elements == nil { return nil }
  }

  /// What is wrong with an object by the rules.
  ///
  /// - Parameter old: what it was before; null for a new one.
  /// - Returns: the errors, and the failures in values that the update leaves as they are.
  func validate(_ object: Value, from old: Value) -> (errors: [FieldError], tolerated: [FieldError]) {
    var judgement = Judgement()
    let pair = Pair(new: object, old: old.isNull ? nil : old, schema: schema)
    judge(object, old: pair.old, unchanged: pair, .root, &judgement)
    return (judgement.errors.all, judgement.tolerated.all)
  }

  fileprivate struct Judgement {
    var errors: FieldErrors = FieldErrors()
    var tolerated: FieldErrors = FieldErrors()
    var budget = Limits.budget
    /// The budget is used up; what has been found stands.
    var isOver = false
  }

  /// A value and what it was; the nearest to the one that is judged for which that is known.
  private final class Pair {
    let new: Value
    let old: Value?
    private let schema: StructuralSchema
    /// Computed once, since every element of a long list may ask.
    lazy var isUnchanged: Bool = old.map { schema.isUnchanged(new, from: $0) } == true

    init(new: Value, old: Value?, schema: StructuralSchema) { (self.new, self.old, self.schema) = (new, old, schema) }
  }

  // MARK: Values

  /// - Parameters:
  ///   - old: what this value was before, where that can be told.
  ///   - unchanged: an error that was there before doesn't keep anybody from changing something else.
  private func judge(
    _ value: Value, old: Value?, unchanged: Pair, _ path: FieldPath, _ judgement: inout Judgement
  ) {
    if value.isNull || judgement.isOver || judgement.errors.isFull { return }
    let pair = old.map { Pair(new: value, old: $0, schema: schema) } ?? unchanged
    apply(value, old: old, pair, path, &judgement)
    switch value {
    case .object(let object):
      for member in object.members {
        guard let rules = schema.additional == nil ? properties[member.key] : elements else {
          continue
        }
        let own = schema.additional == nil ? path.child(member.key) : path.key(member.key)
        rules.judge(member.value, old: old?.find(member.key), unchanged: pair, own, &judgement)
      }
    case .array(let list):
      guard let elements else { return }
      let before = old.map { schema.elements(of: $0) } ?? [:]
      for (index, element) in list.enumerated() {
        let old = schema.identity(of: element).flatMap { before[$0] }
        elements.judge(element, old: old, unchanged: pair, path.index(index), &judgement)
      }
    default: break
    }
  }

  private func apply(
    _ value: Value, old: Value?, _ pair: Pair, _ path: FieldPath, _ judgement: inout Judgement
  ) {
    if rules.isEmpty { return }
    let datum = schema.datum(value, isObject: isObject)
    let oldDatum = old.flatMap { $0.isNull ? nil : schema.datum($0, isObject: isObject) }
    // The whole object has no path, which Go writes so.
    let path = path.description.isEmpty ? .missing : path
    // Kubernetes tells the value's type, not the value.
    let shown = Value(schema.source["type"].string ?? "")
    for rule in rules where !judgement.isOver {
      if let problem = rule.problem {
        judgement.errors.append(.invalid(path, shown, "rule compile error: \(problem)"))
      }
      guard let program = rule.program else { continue }
      // A change can only be judged where there is one.
      if rule.isTransition, oldDatum == nil, !rule.hasOptionalOld { continue }
      var variables = ["self": datum]
      variables["oldSelf"] = rule.hasOptionalOld ? .optional(oldDatum) : oldDatum
      switch judgement.evaluate(program, variables) {
      case .success(let answer):
        if answer.bool == true { continue }
        let message = message(of: rule, variables, &judgement)
        if rule.isTransition || !pair.isUnchanged {
          judgement.errors.append(rule.error(path, shown, message))
        } else {
          judgement.tolerated.append(rule.error(path, shown, message))
        }
      case .failure(let problem):
        judgement.errors.append(.invalid(path, shown, problem.text(for: rule)))
      }
    }
  }

  private func message(
    of rule: ValidationRule, _ variables: [String: Datum], _ judgement: inout Judgement
  ) -> String {
    guard let program = rule.message,
      case .success(let answer) = judgement.evaluate(program, variables),
      let text = answer.message
    else { return rule.standardMessage }
    return text
  }
}

extension SchemaRules.Judgement {
  fileprivate enum Problem: Error {
    case error(EvaluationError)
    /// Nothing is left for this object.
    case noBudget

    func text(for rule: ValidationRule) -> String {
      switch self {
      case .noBudget:
        "validation failed due to running out of cost budget, no further validation rules will be run"
      case .error(let error) where error.isOverBudget:
        "'\(error)': no further validation rules will be run due to call cost exceeds limit for rule: "
          + rule.shown
      case .error(let error) where error.isMissingOverload:
        "'\(error)': call arguments did not match a supported operator, function or macro signature for rule: "
          + rule.shown
      case .error(let error): "\(error) evaluating rule: \(rule.shown)"
      }
    }
  }

  fileprivate mutating func evaluate(
    _ program: Program, _ variables: [String: Datum]
  ) -> Result<Datum, Problem> {
    var meter = Meter()
    let result: Result<Datum, Problem>
    do throws(EvaluationError) {
      result = .success(try program.evaluate(variables, &meter))
    } catch {
      isOver = error.isOverBudget
      result = .failure(.error(error))
    }
    budget -= meter.spent
    if budget >= 0 { return result }
    isOver = true
    return .failure(.noBudget)
  }
}

/// The rules of a kind, compiled when an object is judged for the first time.
final class LazySchemaRules: Sendable {
  private let schema: StructuralSchema
  private let rules = Mutex<SchemaRules??>(nil)

  init(_ schema: StructuralSchema) { self.schema = schema }

  /// Nil where there are none.
  var value: SchemaRules? {
    rules.withLock { rules in
      if let rules { return rules }
      let new = SchemaRules(schema, isObject: true)
      rules = .some(new)
      return new
    }
  }
}
