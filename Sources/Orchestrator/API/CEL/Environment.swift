/// What expressions are written for: the variables that there are, and the functions.
///
/// # The problem
///
/// Kubernetes lets users write rules where schemas can't say enough: fields that go together, values that may not
/// change, requests that a policy refuses. The rules are expressions in the Common Expression Language (CEL): they have
/// no loops that don't end, can't change anything, and are checked when they are written down rather than when a
/// user's object meets them. Whoever writes one may be careless or hostile.
///
/// # The design
///
/// ```
///  text ─ Lexer ─▶ tokens ─ Parser ─▶ Node ─ Checker ─▶ Step ─ Evaluator ─▶ Datum
///                           macros            types            Meter
/// ```
///
/// `compile` does everything up to `Step` once; the `Program` that it gives is evaluated for each object. Values are
/// `Datum`s; lists and maps of the host are looked at through `DatumList` and `DatumMap`, where they lie. Errors are
/// thrown and caught where the language can do without a value (`&&`, `||`, `all`, `exists`).
///
/// Everything is bounded: the text's length and nesting by `Parser.Limits`, the work by a `Meter`, and patterns are
/// matched in linear time (`Pattern`). `CostEstimator` tells the greatest cost before any evaluation.
///
/// # Worked example
///
/// ```swift
/// let environment = Environment(variables: [("self", .object(spec))])
/// let program = try environment.compile("self.replicas <= self.maxReplicas")
/// var meter = Meter()
/// try program.evaluate(["self": .map(object)], &meter)   // .bool(true)
/// ```
///
/// # What is left out
///
/// Protocol buffers, which nothing here is made of: objects that an expression writes down are of the host's types.
/// Source: the CEL specification (github.com/google/cel-spec); Kubernetes, "Common Expression Language in Kubernetes".
public struct Environment: Sendable {
  public var functions: FunctionTable
  public var variables: [(name: String, type: DataType)]
  /// The types whose objects may be written down, as in `Point{x: 1}`, by their names.
  public var objectTypes: @Sendable (String) -> ObjectType? = { _ in nil }
  /// Whether `cel.bind(name, value, body)` is a macro.
  public var hasBindings: Bool = false

  public init(
    functions: FunctionTable = .standard, variables: [(name: String, type: DataType)] = []
  ) {
    self.functions = functions
    self.variables = variables
  }

  /// - Throws: all that is wrong with the expression.
  public func compile(_ source: String) throws(CompilationError) -> Program {
    let node = try Parser.parse(source, hasBindings: hasBindings)
    var checker = Checker(self)
    let (step, type) = checker.check(node)
    if !checker.issues.isEmpty { throw CompilationError(checker.issues, in: source) }
    return Program(
      step, type: checker.types.resolved(type, isFinal: true), uses: checker.uses,
      names: variables.map(\.name))
  }
}
