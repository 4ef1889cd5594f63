import CEL
import KubeAPI
import KubeSchema

/// The estimated costs of the rules of one version's schema, and which of them exceed Kubernetes' budgets.
///
/// A rule's cost is that of one evaluation times the number of values that it can be evaluated for. Source: Kubernetes,
/// "Extend the Kubernetes API with CustomResourceDefinitions", "Resource use by validation functions".
struct RuleCosts {
  enum Limits {
    /// The cost budget of one rule or one messageExpression.
    static let expression: Double = 10_000_000
    /// The cost budget of all expressions in one schema.
    static let schema: Double = 100_000_000
    /// How many expressions are named where the schema exceeds its budget.
    static let named: Int = 4
    /// A name has up to 253 characters, and the estimate counts four bytes for each.
    static let nameBytes: Int = 253 * 4
  }

  /// Identifies an expression across an update, even if it moves to another API version or list index.
  struct Identity: Hashable {
    let schemaPath: String
    let source: String
  }

  struct Entry {
    let identity: Identity
    /// From the schema's root.
    let path: FieldPath
    /// `rule` or `messageExpression`.
    let field: String
    let cost: Double
  }

  /// In the schema's order. An expression that doesn't compile has no entry.
  private(set) var entries: [Entry] = []

  private let nameBytes: Int

  init(_ schema: StructuralSchema, at version: KubernetesVersion = .oldest) {
    nameBytes = version.has(.boundedNameCost) ? Limits.nameBytes : .max
    add(schema, isObject: true, .root, cardinality: 1)
  }

  /// - Parameter cardinality: how many values the schema can have in one object; nil below an unbounded list or map.
  private mutating func add(_ schema: StructuralSchema, isObject: Bool, _ path: FieldPath, cardinality: Double?) {
    addRules(of: schema, isObject: isObject, path, cardinality: cardinality)
    for (name, property) in schema.properties {
      add(property, isObject: property.isEmbedded, path.child("properties").key(name), cardinality: cardinality)
    }
    guard let elements = schema.items ?? schema.additional else { return }
    let count = cardinality.flatMap { outer in schema.maxElements.map { min(outer * Double($0), 0x1p64) } }
    let field = schema.items == nil ? "additionalProperties" : "items"
    add(elements, isObject: elements.isEmbedded, path.child(field), cardinality: count)
  }

  private mutating func addRules(of schema: StructuralSchema, isObject: Bool, _ path: FieldPath, cardinality: Double?) {
    let rules = schema.source["x-kubernetes-validations"].elements
    guard !rules.isEmpty, let type = schema.dataType("self", isObject: isObject) else { return }
    let evaluations = cardinality ?? Double(Value.Limits.requestBytes / (schema.minBytes + 1))
    let schemaPath = path.description
    for (index, rule) in rules.enumerated() {
      let environment = ValidationRule.environment(of: rule, type)
      for (field, times) in [("rule", evaluations), ("messageExpression", 1)] {
        guard let source = rule[field].string,
          let cost = environment.estimatedCost(
            of: source, sizes: { [nameBytes] in schema.maxSize(at: $0, isObject: isObject, nameBytes: nameBytes) })
        else { continue }
        entries.append(
          Entry(
            identity: Identity(schemaPath: schemaPath, source: source),
            path: path.child("x-kubernetes-validations").index(index).child(field), field: field, cost: cost * times))
      }
    }
  }

  // MARK: Budgets

  private static func total(of entries: [Entry]) -> Double { entries.reduce(0) { $0 + $1.cost } }

  var isWithinBudget: Bool {
    Self.total(of: entries) <= Limits.schema && entries.allSatisfy { $0.cost <= Limits.expression }
  }

  /// Returns an error for each exceeded budget.
  ///
  /// Earlier releases stored definitions without an estimate. An expression that is stored, and costs no more than
  /// before, isn't refused. It counts towards the total only where the stored totals were within their budget.
  ///
  /// - Parameter stored: the costs of the stored definition's versions; none for a new definition.
  func problems(_ root: FieldPath, stored: [RuleCosts]) -> [FieldError] {
    let known = Dictionary(stored.flatMap(\.entries).map { ($0.identity, $0.cost) }) { max($0, $1) }
    let changed = entries.filter { $0.cost > known[$0.identity] ?? -1 }
    var errors = changed.filter { $0.cost > Limits.expression }.mapErrors {
      .forbidden(root.child("\($0.path)"), Self.excess("estimated \($0.field) cost", $0.cost / Limits.expression))
    }
    let counted = stored.contains { Self.total(of: $0.entries) > Limits.schema } ? changed : entries
    let total = Self.total(of: counted)
    if total > Limits.schema {
      let expensive = counted.filter { $0.cost >= Limits.schema / 100 }.sorted { $0.cost > $1.cost }
      errors += expensive.prefix(Limits.named).map {
        FieldError.forbidden(
          root.child("\($0.path)"),
          "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema")
      }
      let subject = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema"
      errors.append(.forbidden(root, Self.excess(subject, total / Limits.schema)))
    }
    // The error message doesn't name the expression, so a stored expression and a new one may produce the same message.
    return errors.map(\.neverTolerated)
  }

  private static func excess(_ subject: String, _ factor: Double) -> String {
    let shown = factor > 100 ? "more than 100" : decimal(factor, digits: factor < 1.5 ? 6 : 1)
    return "\(subject) exceeds budget by factor of \(shown)x (try simplifying the rule, or adding maxItems, "
      + "maxProperties, and maxLength where arrays, maps, and strings are declared)"
  }

  /// Formats a number of at least 1 with `digits` decimal places.
  private static func decimal(_ number: Double, digits: Int) -> String {
    let text = String(Int((0..<digits).reduce(number) { scaled, _ in scaled * 10 }.rounded()))
    return "\(text.dropLast(digits)).\(text.suffix(digits))"
  }
}
