import Patterns

extension Checker {
  // MARK: Operators

  mutating func checkOperation(_ operation: Operation, _ operands: [Node], _ node: Node) -> Checked
  {
    let checked = operands.map { check($0) }
    if operation == .and || operation == .or {
      for (operand, (_, type)) in zip(operands, checked) where !types.accept(type, as: .bool) {
        expected(.bool, type, operand)
      }
      let steps = checked.map(\.step)
      return (operation == .and ? .all(steps) : .any(steps), .bool)
    }
    let given = checked.map(\.type)
    let signatures = Signature.of(operation).map { ($0.parameters, $0.result) }
    guard let (_, result) = resolve(signatures, given) else {
      return mismatch(operation.rawValue, given, isMember: false, node)
    }
    let steps = checked.map(\.step)
    switch operation {
    case .conditional: return (.conditional(steps[0], steps[1], steps[2]), result)
    case .index, .optionalIndex:
      return (.index(steps[0], steps[1], isOptional: operation == .optionalIndex), result)
    case .not, .negate: return (.unary(operation, steps[0]), result)
    default: return (.binary(operation, steps[0], steps[1]), result)
    }
  }

  /// Finds those that take arguments of some types.
  ///
  /// - Returns: their numbers, and what they give: anything where they differ in it. Nil for none.
  private mutating func resolve(
    _ candidates: [(parameters: [DataType], result: DataType)], _ given: [DataType]
  ) -> (matches: [Int], result: DataType)? {
    var matches: [Int] = []
    var result: DataType?
    for (index, candidate) in candidates.enumerated()
    where candidate.parameters.count == given.count {
      let own = types.instantiate(candidate.parameters + [candidate.result])
      guard types.accept(given, as: Array(own.dropLast())) else { continue }
      matches.append(index)
      let type = types.resolved(own[own.count - 1])
      result = result.map { $0 == type ? type : .dynamic } ?? type
    }
    return result.map { (matches, $0) }
  }

  private mutating func mismatch(
    _ name: String, _ given: [DataType], isMember: Bool, _ node: Node
  ) -> Checked {
    let texts = given.map { "\(types.resolved($0, isFinal: true))" }
    let arguments = "(" + texts.dropFirst(isMember ? 1 : 0).joined(separator: ", ") + ")"
    let signature = isMember ? "\(texts[0]).\(arguments)" : arguments
    report("found no matching overload for '\(name)' applied to '\(signature)'", at: node)
    return Self.broken
  }

  // MARK: Functions

  mutating func checkCall(_ name: String, _ target: Node?, _ arguments: [Node], _ node: Node)
    -> Checked
  {
    let name = name.hasPrefix(".") ? String(name.dropFirst()) : name
    // `a.b.c()` is a function of that name, or the function `c` of what `a.b` is.
    if let target, let prefix = target.qualifiedName {
      let candidates = functions["\(prefix).\(name)"]
      if !candidates.isEmpty {
        return call(candidates, arguments.map { check($0) }, isMember: false, arguments, node)
      }
    }
    var checked: [Checked] = []
    if let target { checked.append(check(target)) }
    let allowedMixed = allowsMixedLiterals
    if name == "format", target != nil { allowsMixedLiterals = true }
    for argument in arguments { checked.append(check(argument)) }
    allowsMixedLiterals = allowedMixed
    let candidates = functions[name]
    guard !candidates.isEmpty else { return undeclared(name, node) }
    return call(candidates, checked, isMember: target != nil, arguments, node)
  }

  private mutating func call(
    _ all: [Function], _ checked: [Checked], isMember: Bool, _ arguments: [Node], _ node: Node
  ) -> Checked {
    let candidates = all.filter { $0.isMember == isMember }
    let given = checked.map(\.type)
    guard let (matches, result) = resolve(candidates.map { ($0.parameters, $0.result) }, given)
    else {
      return mismatch(all[0].name, given, isMember: isMember, node)
    }
    let steps = checked.map(\.step)
    let name = all[0].name
    checkLiteral(name, steps, arguments)
    if isMember, name == "or" || name == "orValue" {
      return (.fallback(steps[0], steps[1], isValue: name == "orValue"), result)
    }
    let functions = matches.map { candidates[$0] }
    return (Self.folded(name, functions, steps) ?? .call(functions, steps), result)
  }

  /// Conversions of literals are done once.
  private static let conversions: Set<String> = [
    "bool", "bytes", "double", "duration", "int", "string", "timestamp", "uint",
  ]

  private static func folded(_ name: String, _ functions: [Function], _ steps: [Step]) -> Step? {
    guard conversions.contains(name), let argument = steps.first?.constant, steps.count == 1,
      let function = functions.first(where: { $0.admits([argument]) })
    else { return nil }
    var meter = Meter()
    return (try? function.call([argument], &meter)).map(Step.constant)
  }

  /// Texts with a form of their own are looked at where they are written.
  private mutating func checkLiteral(_ name: String, _ steps: [Step], _ arguments: [Node]) {
    guard ["matches", "duration", "timestamp"].contains(name),
      let text = steps.last?.constant?.string,
      let place = arguments.last
    else { return }
    let isValid =
      switch name {
      case "duration": Span.parse(text) != nil
      case "timestamp": Moment(text) != nil
      default: (try? Pattern(text)) != nil
      }
    if !isValid { report("invalid \(name) argument", at: place) }
  }

  // MARK: Macros

  mutating func checkFold(_ fold: Node.Fold, _ node: Node) -> Checked {
    let range = check(fold.range)
    let elements = elementTypes(of: range.type, fold)
    scope += zip(fold.names, elements).map { (name: $0, type: $1) }
    defer { scope.removeLast(fold.names.count) }
    let condition = fold.condition.map { check($0) }
    let body = check(fold.body)
    let test = condition.map { ($0.type, fold.condition ?? node) } ?? (body.type, fold.body)
    switch fold.kind {
    case .all, .exists:
      if !types.accept(body.type, as: .bool) { expected(.bool, body.type, fold.body) }
    case .existsOne, .filter:
      if !types.accept(test.0, as: .bool) {
        return mismatch("_?_:_", [test.0], isMember: false, node)
      }
    default:
      if condition != nil, !types.accept(test.0, as: .bool) {
        return mismatch("_?_:_", [test.0], isMember: false, node)
      }
    }
    let step = Step.Fold(
      kind: fold.kind, range: range.step, names: fold.names.count, condition: condition?.step,
      body: body.step)
    return (.fold(step), resultType(of: fold, range.type, elements, body.type))
  }

  private mutating func elementTypes(of range: DataType, _ fold: Node.Fold) -> [DataType] {
    let isPair = fold.names.count == 2
    let type = types.resolved(range)
    if fold.kind == .optionalMap || fold.kind == .optionalFlatMap {
      if case .optional(let inner) = type { return [inner] }
      if !type.isDynamic { expected(.optional(type), type, fold.range) }
      return [.dynamic]
    }
    switch type {
    case .list(let element): return isPair ? [.int, element] : [element]
    case .map(let key, let value): return isPair ? [key, value] : [key]
    case .dynamic, .broken, .parameter: break
    default:
      report(
        "expression of type '\(type)' cannot be range of a comprehension (must be list, map, or dynamic)",
        at: fold.range)
    }
    return Array(repeating: .dynamic, count: fold.names.count)
  }

  private func resultType(
    of fold: Node.Fold, _ range: DataType, _ elements: [DataType], _ body: DataType
  ) -> DataType {
    switch fold.kind {
    case .all, .exists, .existsOne: .bool
    case .filter: .list(elements[0])
    case .map: .list(body)
    case .transformMap: .map(elements[0], body)
    case .transformMapEntry: body
    case .sortBy: range
    case .optionalMap: .optional(body)
    case .optionalFlatMap: body
    }
  }
}
