import CEL
import KubeAPI

/// The `matchConditions` of a webhook or a policy: it is for those requests only of which all of them are true.
public struct MatchConditions: Sendable {
  private enum Limits {
    static let count = 64
  }

  /// Why it can't be told whether a request is one of them.
  public struct Failure: Error {
    public let message: String
  }

  private let conditions: [AdmissionExpression]

  /// - Parameters:
  ///   - conditions: as the API has them.
  ///   - hasParameters: they may use `params`.
  public init(_ conditions: Value, hasParameters: Bool = false) {
    if conditions.isEmpty {
      self.conditions = []
      return
    }
    let environment = AdmissionVariable.environment(without: hasParameters ? [] : [.params])
    self.conditions = conditions.elements.map {
      AdmissionExpression(($0["expression"].string ?? "").trimmed, in: environment)
    }
  }

  public var isEmpty: Bool { conditions.isEmpty }

  /// Whether all conditions are true. One that is false decides, whatever is wrong with others.
  public func match(_ facts: AdmissionFacts) throws(Failure) -> Bool {
    if isEmpty { return true }
    let values = facts.values
    var budget = AdmissionExpression.Budget.conditions
    var problems: [String] = []
    for condition in conditions {
      do throws(AdmissionExpression.Failure) {
        if try condition.evaluate(values, &budget).bool == false { return false }
      } catch {
        if error.isFinal { throw Failure(message: error.message) }
        problems.append(error.message)
      }
    }
    if problems.isEmpty { return true }
    throw Failure(message: FieldError.aggregate(problems))
  }

  // MARK: Validation

  /// What is wrong with conditions that somebody writes.
  package static func problems(
    _ conditions: Value, _ path: FieldPath, hasParameters: Bool = false
  ) -> [FieldError] {
    let count = conditions.elements.count
    var errors = FieldErrors()
    errors +=
      count > Limits.count ? [.tooMany(path, count: count, limit: Limits.count)] : []
    var names: Set<String> = []
    let compiled = MatchConditions(conditions, hasParameters: hasParameters).conditions
    for (index, (condition, expression)) in zip(conditions.elements, compiled).enumerated() {
      let (place, name) = (path.index(index).child("expression"), path.index(index).child("name"))
      if expression.source.isEmpty {
        errors.append(.required(place))
      } else if let problem = expression.problem {
        errors.append(.invalid(place, .string(expression.source), problem))
      }
      guard let text = condition["name"].string, !text.isEmpty else {
        errors.append(.required(name))
        continue
      }
      errors += Names.qualifiedNameProblems(text).map { .invalid(name, .string(text), $0) }
      if !names.insert(text).inserted { errors.append(.duplicate(name, .string(text))) }
    }
    return errors.all
  }
}
