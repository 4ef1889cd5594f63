import CEL
import KubeAPI

/// A ValidatingAdmissionPolicy, compiled once, which judges requests.
///
/// Its expressions see the request and what they are configured by; `variables` are computed when one of them is asked
/// for. What isn't true denies, with the message that the policy has for it; an expression that fails denies, too, or
/// doesn't matter, by the policy's `failurePolicy`. Source: Kubernetes, "Validating Admission Policy".
public struct AdmissionPolicy: Sendable {
  /// Why a request isn't to be.
  public struct Denial: Sendable, Equatable {
    public let message: String
    /// A status reason; empty for the usual one.
    public let reason: String
    /// The place of the failed expression in `validations`.
    public var index: Int = 0
  }

  /// The result of one evaluation.
  package struct Verdict: Sendable {
    package var denials: [Denial] = []
    /// The `auditAnnotations` that have a value.
    package var annotations: [(key: String, text: String)] = []
    /// Why an annotation's expression failed. That refuses the request, whatever the binding's actions are.
    package var annotationFailure: String?
  }

  /// The length at which an audit annotation is cut off. Source: Kubernetes.
  private static let annotationBytes: Int = 10 * 1_024

  package struct Validation: Sendable {
    package let source: Value
    package let expression: AdmissionExpression
    package let message: AdmissionExpression?
  }

  public let name: String
  /// What it is configured by; nil for nothing.
  public let parameterKind: GroupVersionKind?
  /// A policy that fails doesn't matter.
  public let ignoresFailures: Bool
  /// In the policy's order.
  package let variables: [(name: String, expression: AdmissionExpression)]
  package let validations: [Validation]
  package let annotations: [AdmissionExpression]
  private let annotationKeys: [String]
  private let conditions: MatchConditions
  private let variablesByName: [String: AdmissionExpression]

  public init(_ policy: Value) {
    let spec = policy["spec"]
    name = policy["metadata"]["name"].string ?? ""
    parameterKind = GroupVersionKind(of: spec["paramKind"])
    ignoresFailures = spec["failurePolicy"] == "Ignore"
    let hasParameters = !spec["paramKind"].isNull
    conditions = MatchConditions(spec["matchConditions"], hasParameters: hasParameters)
    let environment = PolicyEnvironment(hasParameters: hasParameters)
    variables = spec["variables"].elements.map { ($0["name"].string ?? "", environment.add($0)) }
    variablesByName = Dictionary(variables.map { ($0.name, $0.expression) }) { first, _ in first }
    validations = spec["validations"].elements.map { source in
      Validation(
        source: source,
        expression: AdmissionExpression(source["expression"].string ?? "", in: environment.full),
        message: source["messageExpression"].string.map {
          AdmissionExpression($0, in: environment.messages, gives: [.string])
        })
    }
    annotationKeys = spec["auditAnnotations"].elements.map { $0["key"].string ?? "" }
    annotations = spec["auditAnnotations"].elements.map {
      AdmissionExpression(
        ($0["valueExpression"].string ?? "").trimmed, in: environment.full, gives: [.string, .null])
    }
  }

  // MARK: Judging

  /// What is wrong with a request; nothing where it may be.
  public func judge(_ facts: AdmissionFacts) -> [Denial] { verdict(on: facts).denials }

  package func verdict(on facts: AdmissionFacts) -> Verdict {
    do throws(MatchConditions.Failure) {
      guard try conditions.match(facts) else { return Verdict() }
    } catch {
      return Verdict(denials: failure(error.message))
    }
    let budget = AdmissionExpression.Budget.policy
    let variables = PolicyVariables(variablesByName, facts.values, budget: budget)
    let values = variables.all
    var left = budget
    func evaluate(_ expression: AdmissionExpression) throws(AdmissionExpression.Failure) -> Datum {
      let result: Result<Datum, AdmissionExpression.Failure>
      do throws(AdmissionExpression.Failure) {
        result = .success(try expression.evaluate(values, &left))
      } catch {
        result = .failure(error)
      }
      if left < variables.spent { throw .overBudget }
      return try result.get()
    }
    var denials: [Denial] = []
    for (index, validation) in validations.enumerated() {
      do throws(AdmissionExpression.Failure) {
        if try evaluate(validation.expression).bool == true { continue }
        let message = try? validation.message.map(evaluate)?.message
        denials.append(
          Denial(
            message: message ?? validation.standardMessage,
            reason: validation.source["reason"].string ?? "", index: index))
      } catch {
        denials += failure(error.message, at: index)
        if error.isFinal { return Verdict(denials: denials) }
      }
    }
    var verdict: Verdict = Verdict(denials: denials)
    // The annotations have a budget of their own.
    left = budget
    for (key, expression) in zip(annotationKeys, annotations) {
      do throws(AdmissionExpression.Failure) {
        guard let text: String = try evaluate(expression).string?.trimmed, !text.isEmpty else { continue }
        verdict.annotations.append((key, String(decoding: text.utf8.prefix(Self.annotationBytes), as: UTF8.self)))
      } catch {
        verdict.annotationFailure = verdict.annotationFailure ?? failure(error.message).first?.message
        if error.isFinal { break }
      }
    }
    return verdict
  }

  private func failure(_ message: String, at index: Int = 0) -> [Denial] {
    ignoresFailures ? [] : [Denial(message: message, reason: "", index: index)]
  }
}

extension AdmissionPolicy.Validation {
  /// What is said where no expression says it.
  fileprivate var standardMessage: String {
    let message = (source["message"].string ?? "").trimmed
    return message.isEmpty ? "failed expression: \(expression.source.trimmed)" : message
  }
}
