/// Estimates the greatest cost of an expression before it is ever evaluated, in the units of `Meter`.
///
/// # The problem
///
/// A rule that runs out of budget refuses the objects of people who didn't write it. Its author should learn that when
/// the rule is defined. And a definition that is accepted here should be accepted by Kubernetes, and the reverse.
///
/// # The design
///
/// Each part of the expression gets a cost and a greatest size, from the leaves up. The sizes of variables and their
/// fields come from the host, by path. A loop costs its body times the size of its range. A size that nobody knows is
/// `unbounded`, so reading such a value exceeds every limit.
///
/// The numbers are kube-apiserver's, including one oddity that published definitions rely on: the first step of a path
/// is taken for the variable, whatever it is. So an element of a computed list, as in `self.split('/')[0]`, counts as
/// being as large as the variable.
///
/// # Worked example
///
/// `self.all(n, n > 0)` on a list of at most 30 integers: `self` costs 1, the body 2 and the loop 3 for each element,
/// and the result 1. That is 1 + 30 × 5 + 1 = 152.
struct CostEstimator {
  /// What is known of a part of the expression. The numbers are whole; `Double` spares the checks for overflow.
  struct Estimate {
    /// The cost of the subexpression, including its children.
    var cost: Double
    /// Characters, bytes or elements; nil where unknown.
    var size: Double?
    /// The size of the elements of a list or map that the expression builds.
    var elementSize: Double?
    /// The path from a variable to this value; empty for a computed value.
    var path: [SizePathStep] = []
    var type: DataType = .dynamic
    var literal: Datum?

    var maxSize: Double { size ?? CostEstimator.unbounded }
  }

  static let unbounded: Double = 0x1p64
  private static let listCost: Double = 10
  private static let mapCost: Double = 30
  private static let objectCost: Double = 40

  private let types: TypeMatcher
  private let sizes: (ArraySlice<SizePathStep>) -> Int?
  /// The paths of the loop variables in scope, innermost last.
  private var scope: [(name: String, path: [SizePathStep])] = []

  init(types: TypeMatcher, sizes: @escaping (ArraySlice<SizePathStep>) -> Int?) {
    self.types = types
    self.sizes = sizes
  }

  /// Saturates, so that nested loops stay finite.
  static func product(_ left: Double, _ right: Double) -> Double { min(left * right, unbounded) }

  func size(at path: [SizePathStep]) -> Double? { path.isEmpty ? nil : sizes(path.dropFirst()).map { Double($0) } }

  mutating func estimate(_ node: TypedNode) -> Estimate {
    var result = examine(node)
    result.type = types.resolved(node.type, isFinal: true)
    result.size = result.size ?? size(at: result.path) ?? (result.type.isScalar ? 1 : nil)
    return result
  }

  private mutating func examine(_ node: TypedNode) -> Estimate {
    if case .fold(let fold) = node.kind { return estimate(fold, node.parts) }
    let parts = node.parts.map { estimate($0) }
    var result = own(node.kind, parts)
    if case .operation(.conditional, _) = node.kind {
      result.cost += parts[0].cost + max(parts[1].cost, parts[2].cost)
    } else {
      result.cost = parts.reduce(result.cost) { $0 + $1.cost }
    }
    return result
  }

  /// The estimate without the costs of the parts.
  private func own(_ kind: Node.Kind, _ parts: [Estimate]) -> Estimate {
    switch kind {
    case .literal(let datum): return Estimate(cost: 0, size: Self.size(of: datum), literal: datum)
    case .name(let name): return Estimate(cost: 1, path: scope.last { $0.name == name }?.path ?? [.field(name)])
    case .select(_, let field, let isOptional):
      // A selection without an operand is the qualified name of a type.
      guard let operand = parts.first else { return Estimate(cost: 1, path: [.field(field)]) }
      if isOptional { return Estimate(cost: 1) }
      return Estimate(cost: operand.type.hasFields ? 1 : 0, path: operand.path + [.field(field)])
    case .presence, .fold: return Estimate(cost: 0)
    case .operation(let operation, _): return estimate(operation, parts)
    case .call(let name, let target, let arguments):
      let isMember = parts.count > arguments.count
      let prefix = isMember ? nil : target?.qualifiedName
      return estimate(call: prefix.map { "\($0).\(name)" } ?? name, parts, isMember: isMember)
    case .list:
      return Estimate(cost: Self.listCost, size: Double(parts.count), elementSize: parts.map(\.maxSize).max() ?? 0)
    case .map(let entries):
      let values = stride(from: 1, to: parts.count, by: 2).map { parts[$0].maxSize }
      return Estimate(cost: Self.mapCost, size: Double(entries.count), elementSize: values.max() ?? 0)
    case .message: return Estimate(cost: Self.objectCost)
    }
  }

  private static func size(of literal: Datum) -> Double {
    switch literal {
    case .string(let text): Double(text.unicodeScalars.count)
    case .bytes(let bytes): Double(bytes.count)
    default: 1
    }
  }

  // MARK: Macros

  /// A macro costs as much as the comprehension that the CEL specification expands it to.
  ///
  /// - Parameter parts: the range, the condition if there is one, and the body.
  private mutating func estimate(_ fold: Node.Fold, _ parts: [TypedNode]) -> Estimate {
    let range = estimate(parts[0])
    scope += zip(fold.names, Self.variablePaths(of: fold, over: range)).map { (name: $0, path: $1) }
    let inner = parts.dropFirst().map { estimate($0) }
    scope.removeLast(fold.names.count)
    let bodyCost = inner.reduce(0) { $0 + $1.cost }
    func loop(once: Double, each: Double) -> Double { range.cost + once + Self.product(range.maxSize, each + bodyCost) }
    let (list, map) = (Self.listCost, Self.mapCost)
    switch fold.kind {
    case .all: return Estimate(cost: loop(once: 1, each: 3))
    case .exists: return Estimate(cost: loop(once: 1, each: 4))
    case .existsOne: return Estimate(cost: loop(once: 2, each: 2))
    case .filter:
      let element = size(at: Self.variablePaths(of: fold, over: range)[0])
      return Estimate(cost: loop(once: list + 1, each: list + 3), size: range.maxSize, elementSize: element)
    case .map:
      return Estimate(cost: loop(once: list + 1, each: list + 2), size: range.maxSize, elementSize: inner.last?.maxSize)
    case .sortBy: return Estimate(cost: loop(once: list + 1, each: list + 2), size: range.maxSize, path: range.path)
    case .transformMap: return Estimate(cost: loop(once: map + 1, each: 3), size: range.maxSize)
    case .transformMapEntry: return Estimate(cost: loop(once: map + 1, each: 2), size: range.maxSize)
    case .optionalMap: return Estimate(cost: 2 * range.cost + list + 3 + bodyCost)
    case .optionalFlatMap: return Estimate(cost: 2 * range.cost + list + 2 + bodyCost)
    }
  }

  private static func variablePaths(of fold: Node.Fold, over range: Estimate) -> [[SizePathStep]] {
    if fold.kind == .optionalMap || fold.kind == .optionalFlatMap { return [[]] }
    let (keys, elements) = (range.path + [.key], range.path + [.element])
    if fold.names.count == 2 { return [keys, elements] }
    return [range.type.isList ? elements : keys]
  }
}

/// A step from a variable to a value in it whose greatest size the host may know.
public enum SizePathStep: Sendable, Equatable {
  /// As the expression writes it.
  case field(String)
  /// An element of a list, or a value of a map.
  case element
  /// A key of a map, or an index of a list.
  case key
}

/// A checked part of an expression, with the parts in it in the order in which they were checked.
struct TypedNode {
  let kind: Node.Kind
  let type: DataType
  let parts: [TypedNode]
}

extension Environment {
  /// The greatest cost of evaluating an expression once, as kube-apiserver estimates it.
  ///
  /// - Parameter sizes: the greatest size of the value at a path below a variable; nil where unknown.
  /// - Returns: nil for an expression that doesn't compile.
  public func estimatedCost(of source: String, sizes: @escaping (ArraySlice<SizePathStep>) -> Int?) -> Double? {
    guard let node = try? Parser.parse(source) else { return nil }
    var checker = Checker(self)
    checker.typedNodes = []
    _ = checker.check(node)
    guard checker.issues.isEmpty, let root = checker.typedNodes?.first else { return nil }
    var estimator = CostEstimator(types: checker.types, sizes: sizes)
    return estimator.estimate(root).cost
  }
}

extension DataType {
  var isList: Bool {
    if case .list = self { true } else { false }
  }

  fileprivate var hasFields: Bool {
    switch self {
    case .map, .object: true
    default: false
    }
  }

  fileprivate var isScalar: Bool {
    switch self {
    case .bool, .int, .uint, .double, .duration, .timestamp: true
    case .optional(let inner): inner.isScalar
    default: false
    }
  }
}
