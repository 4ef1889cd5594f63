import CEL
import KubeAPI

/// A MutatingAdmissionPolicy, compiled once, which says how objects are to change.
///
/// Each mutation is an expression whose value is a JSON patch, `[JSONPatch{op: "add", …}]`, or a part of the object,
/// `Object{spec: Object.spec{…}}`. It sees the object as the mutations before it left it, and so do the `variables`
/// that it uses. Source: Kubernetes, "Mutating Admission Policy".
public struct MutatingPolicy: Sendable {
  /// The change that a mutation evaluates to.
  public enum Change: Sendable, Equatable {
    case patch(Value)
    /// To be merged into the object by its schema.
    case configuration(Value)
  }

  /// Why a mutation can't be made.
  public struct Failure: Error, Equatable {
    public let message: String
    public init(_ message: String) { self.message = message }
  }

  public struct Mutation: Sendable {
    /// The `patchType`s, with the fields that have their expressions.
    package static let fields: KeyValuePairs = ["ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"]

    let isPatch: Bool
    package let expression: AdmissionExpression
  }

  public let name: String
  /// The kind of the policy's parameter objects; nil if it takes none.
  public let parameterKind: GroupVersionKind?
  /// A mutation that fails is left out.
  public let ignoresFailures: Bool
  /// Whether the policy is applied a second time if the object has changed.
  public let isReinvoked: Bool
  public let conditions: MatchConditions
  public let mutations: [Mutation]
  /// In the policy's order.
  package let variables: [(name: String, expression: AdmissionExpression)]
  private let variablesByName: [String: AdmissionExpression]

  public init(_ policy: Value) {
    let spec = policy["spec"]
    name = policy["metadata"]["name"].string ?? ""
    parameterKind = GroupVersionKind(of: spec["paramKind"])
    ignoresFailures = spec["failurePolicy"] == "Ignore"
    isReinvoked = spec["reinvocationPolicy"] == "IfNeeded"
    let hasParameters = !spec["paramKind"].isNull
    conditions = MatchConditions(spec["matchConditions"], hasParameters: hasParameters)
    let common = PolicyEnvironment(hasParameters: hasParameters)
    variables = spec["variables"].elements.map { ($0["name"].string ?? "", common.add($0)) }
    variablesByName = Dictionary(variables.map { ($0.name, $0.expression) }) { first, _ in first }
    var environment = common.full
    environment.functions = MutationLiterals.functions
    environment.objectTypes = { MutationLiterals.type(named: $0) }
    mutations = spec["mutations"].elements.map { source in
      let isPatch = source["patchType"] == "JSONPatch"
      let text = source[isPatch ? "jsonPatch" : "applyConfiguration"]["expression"].string ?? ""
      let type: DataType = isPatch ? .list(.object(MutationLiterals.patch)) : .object(MutationLiterals.object)
      return Mutation(isPatch: isPatch, expression: AdmissionExpression(text.trimmed, in: environment, gives: [type]))
    }
  }

  /// Evaluates one of this policy's mutations.
  public func change(by mutation: Mutation, _ facts: AdmissionFacts) throws(Failure) -> Change {
    var budget = AdmissionExpression.Budget.policy
    let variables = PolicyVariables(variablesByName, facts.values, budget: budget)
    let result: Datum
    do throws(AdmissionExpression.Failure) {
      result = try mutation.expression.evaluate(variables.all, &budget)
      if budget < variables.spent { throw .overBudget }
    } catch {
      throw Failure(error.message)
    }
    var literals = MutationLiterals()
    let value = try literals.value(of: result, expecting: mutation.isPatch ? MutationLiterals.patch.name : "Object")
    guard mutation.isPatch ? value.array != nil : value.object != nil else {
      throw Failure("unsupported return type from expression: \(result.typeName)")
    }
    return mutation.isPatch ? .patch(value) : .configuration(value)
  }
}
