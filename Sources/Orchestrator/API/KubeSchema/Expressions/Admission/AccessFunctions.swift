import CEL
import KubeAPI

/// What an expression asks the server's authorizer: whether somebody may do something.
public struct AccessQuestion: Sendable, Equatable {
  public fileprivate(set) var verb = ""
  /// A path of the server that is no resource; nil for a question about a resource.
  public fileprivate(set) var path: String?
  public fileprivate(set) var group = ""
  public fileprivate(set) var resource = ""
  public fileprivate(set) var subresource = ""
  public fileprivate(set) var namespace = ""
  public fileprivate(set) var name = ""
  /// Who is asked about; empty for the one whose request it is.
  public fileprivate(set) var serviceAccount = (namespace: "", name: "")

  init() {}

  /// Whether the object of a request may be treated otherwise, too.
  ///
  /// - Parameter request: as expressions see it.
  init(about request: Value) {
    group = request["requestResource"]["group"].string ?? ""
    resource = request["requestResource"]["resource"].string ?? ""
    subresource = request["requestSubResource"].string ?? ""
    namespace = request["namespace"].string ?? ""
    name = request["name"].string ?? ""
  }

  public static func == (a: AccessQuestion, b: AccessQuestion) -> Bool {
    (a.verb, a.path, a.group, a.resource, a.subresource) == (
      b.verb, b.path, b.group, b.resource, b.subresource
    )
      && (a.namespace, a.name) == (b.namespace, b.name) && a.serviceAccount == b.serviceAccount
  }
}

/// Answers questions: nil allows, a text says why not.
public typealias AccessCheck = @Sendable (AccessQuestion) -> String?

// MARK: Values

/// How far a question has been put together.
protocol AccessStage: Sendable {
  static var name: String { get }
}

enum AccessStages {
  enum Anything: AccessStage { static let name = "kubernetes.authorization.Authorizer" }
  enum Path: AccessStage { static let name = "kubernetes.authorization.PathCheck" }
  enum Group: AccessStage { static let name = "kubernetes.authorization.GroupCheck" }
  enum Resource: AccessStage { static let name = "kubernetes.authorization.ResourceCheck" }
}

/// A question in the making.
struct AccessDatum<Stage: AccessStage>: HostDatum {
  static var name: String { Stage.name }
  static var type: DataType { .host(name) }

  var question: AccessQuestion
  let check: AccessCheck

  func isEqual(to other: any HostDatum) -> Bool { (other as? Self)?.question == question }

  func with<Next>(
    _: Next.Type, _ change: (inout AccessQuestion) -> Void = { _ in }
  ) -> AccessDatum<Next> {
    var question = question
    change(&question)
    return AccessDatum<Next>(question: question, check: check)
  }
}

private struct DecisionDatum: HostDatum {
  static let name = "kubernetes.authorization.Decision"
  static let type = DataType.host(name)

  let refusal: String?

  func isEqual(to other: any HostDatum) -> Bool { (other as? Self)?.refusal == refusal }
}

// MARK: Functions

extension FunctionTable {
  private typealias Authorizer = AccessDatum<AccessStages.Anything>
  private typealias PathCheck = AccessDatum<AccessStages.Path>
  private typealias GroupCheck = AccessDatum<AccessStages.Group>
  private typealias ResourceCheck = AccessDatum<AccessStages.Resource>

  /// As much as a third of what an expression may do: an authorizer may be far away.
  private static let checkCost = 350_000

  /// Source: Kubernetes, "Kubernetes authorizer library".
  static let access: [Function] = [
    step("path", Authorizer.self, PathCheck.self, needs: "path") { $0.path = $1 },
    step("group", Authorizer.self, GroupCheck.self) { $0.group = $1 },
    Function("serviceAccount", of: Authorizer.type, .string, .string, gives: Authorizer.type) {
      (arguments, _) throws(EvaluationError) in
      let (authorizer, namespace, name): (Authorizer, String, String) = (
        try arguments.host(0), arguments.text(1), arguments.text(2)
      )
      guard Names.subdomainProblems(name).isEmpty else {
        throw EvaluationError("Invalid service account name")
      }
      guard Names.labelProblems(namespace).isEmpty else {
        throw EvaluationError("Invalid service account namespace")
      }
      return .host(
        authorizer.with(AccessStages.Anything.self) { $0.serviceAccount = (namespace, name) })
    },
    step("resource", GroupCheck.self, ResourceCheck.self, needs: "resource") { $0.resource = $1 },
    step("subresource", ResourceCheck.self, ResourceCheck.self) { $0.subresource = $1 },
    step("namespace", ResourceCheck.self, ResourceCheck.self) { $0.namespace = $1 },
    step("name", ResourceCheck.self, ResourceCheck.self) { $0.name = $1 },
    // Roles don't tell objects apart by selectors: who may read only some of them may read none.
    step("fieldSelector", ResourceCheck.self, ResourceCheck.self) { _, _ in },
    step("labelSelector", ResourceCheck.self, ResourceCheck.self) { _, _ in },
    check(PathCheck.self), check(ResourceCheck.self),
    answer("allowed", .bool) { .bool($0 == nil) }, answer("reason", .string) { .string($0 ?? "") },
    answer("errored", .bool) { _ in .bool(false) }, answer("error", .string) { _ in .string("") },
  ]

  /// A function that adds a word to a question.
  ///
  /// - Parameter needs: what the word is, where it mustn't be empty.
  private static func step<From, To>(
    _ name: String, _: AccessDatum<From>.Type, _: AccessDatum<To>.Type, needs: String? = nil,
    _ change: @escaping @Sendable (inout AccessQuestion, String) -> Void
  ) -> Function {
    Function(name, of: AccessDatum<From>.type, .string, gives: AccessDatum<To>.type) {
      (arguments, _) throws(EvaluationError) in
      let datum: AccessDatum<From> = try arguments.host(0)
      let text = arguments.text(1)
      if let needs, text.isEmpty { throw EvaluationError("\(needs) must not be empty") }
      return .host(datum.with(To.self) { change(&$0, text) })
    }
  }

  private static func check<Stage>(_: AccessDatum<Stage>.Type) -> Function {
    Function(
      "check", of: AccessDatum<Stage>.type, .string, gives: DecisionDatum.type, cost: .own
    ) { (arguments, meter) throws(EvaluationError) in
      try meter.pay(checkCost)
      var datum: AccessDatum<Stage> = try arguments.host(0)
      datum.question.verb = arguments.text(1)
      return .host(DecisionDatum(refusal: datum.check(datum.question)))
    }
  }

  private static func answer(
    _ name: String, _ type: DataType, _ value: @escaping @Sendable (_ refusal: String?) -> Datum
  ) -> Function {
    Function(name, of: DecisionDatum.type, gives: type) {
      (arguments, _) throws(EvaluationError) in
      let decision: DecisionDatum = try arguments.host(0)
      return value(decision.refusal)
    }
  }
}
