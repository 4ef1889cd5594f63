/// Finds out the types of an expression's parts, and what is wrong with them, before there is anything to evaluate.
///
/// It knows as much as the declarations say: what is `dyn` is left for later. All errors are reported, with cel-go's
/// texts and places. Source: the CEL specification, "Gradual Type Checking".
struct Checker {
  /// A part of the expression and its type.
  typealias Checked = (step: Step, type: DataType)

  let functions: FunctionTable
  /// What names stand for, the nearest last; a value's place is its name's.
  var scope: [(name: String, type: DataType)]
  var types = TypeMatcher()
  private(set) var issues: [CompilationError.Issue] = []
  /// The declared variables that the expression uses.
  private(set) var uses: Set<String> = []
  private let declared: Int
  private let objectTypes: @Sendable (String) -> ObjectType?
  /// Within what a format is filled with, whose literals may have elements of several types.
  var allowsMixedLiterals = false
  /// The checked parts whose parent isn't checked yet; nil unless a cost estimate needs them.
  var typedNodes: [TypedNode]?

  init(_ environment: Environment) {
    functions = environment.functions
    objectTypes = environment.objectTypes
    scope = environment.variables
    declared = environment.variables.count
  }

  mutating func report(_ message: String, at node: Node) {
    issues.append(CompilationError.Issue(offset: node.offset, message: message))
  }

  /// What follows from an error isn't reported.
  static let broken: Checked = (.constant(.null), .broken)

  /// How many parts a type may have: `{a: a}` doubles it, and there may be a thousand of those.
  private static let typeParts = 1_000

  mutating func check(_ node: Node) -> Checked {
    let firstPart = typedNodes?.count
    let checked = examine(node)
    if let firstPart {
      let typed = TypedNode(kind: node.kind, type: checked.type, parts: Array(typedNodes?[firstPart...] ?? []))
      typedNodes?.replaceSubrange(firstPart..., with: [typed])
    }
    guard types.isLarger(checked.type, than: Self.typeParts) else { return checked }
    report("the expression's type is too large", at: node)
    return Self.broken
  }

  private mutating func examine(_ node: Node) -> Checked {
    switch node.kind {
    case .literal(let datum): (.constant(datum), Self.type(of: datum))
    case .name(let name): checkName(name, node)
    case .select(let operand, let field, let isOptional):
      checkSelect(operand, field, isOptional, node)
    case .presence(let operand, let field): checkPresence(operand, field, node)
    case .call(let name, let target, let arguments): checkCall(name, target, arguments, node)
    case .operation(let operation, let operands): checkOperation(operation, operands, node)
    case .list(let elements): checkList(elements)
    case .map(let entries): checkMap(entries)
    case .message(let name, let fields): checkObject(name, fields, node)
    case .fold(let fold): checkFold(fold, node)
    }
  }

  private static func type(of literal: Datum) -> DataType {
    switch literal {
    case .null: .null
    case .bool: .bool
    case .int: .int
    case .uint: .uint
    case .double: .double
    case .string: .string
    case .bytes: .bytes
    default: .dynamic
    }
  }

  // MARK: Names

  private static let typeNames: [String: DataType] = [
    "bool": .bool, "int": .int, "uint": .uint, "double": .double, "string": .string,
    "bytes": .bytes,
    "list": .list(.dynamic), "map": .map(.dynamic, .dynamic), "null_type": .null,
    "type": .type(nil),
    TypeNames.duration: .duration, TypeNames.timestamp: .timestamp,
    TypeNames.optional: .optional(.dynamic),
  ]

  private mutating func checkName(_ name: String, _ node: Node) -> Checked {
    find(name) ?? undeclared(name, node)
  }

  mutating func undeclared(_ name: String, _ node: Node) -> Checked {
    report("undeclared reference to '\(name)' (in container '')", at: node)
    return Self.broken
  }

  private mutating func find(_ name: String) -> Checked? {
    let name = name.hasPrefix(".") ? String(name.dropFirst()) : name
    if let place = scope.lastIndex(where: { $0.name == name }) {
      if place < declared { uses.insert(name) }
      return (.variable(place, name), scope[place].type)
    }
    if let type = Self.typeNames[name] { return (.constant(.type(name)), .type(type)) }
    if functions.hostTypes.contains(name) { return (.constant(.type(name)), .type(.host(name))) }
    return nil
  }

  // MARK: Fields

  private mutating func checkSelect(
    _ operand: Node, _ field: String, _ isOptional: Bool, _ node: Node
  ) -> Checked {
    if !isOptional, let name = node.qualifiedName, let found = find(name) { return found }
    let object = check(operand)
    let (type, isMissing) = self.type(of: field, in: object.type, node)
    let step = Step.select(object.step, field, isOptional: isOptional)
    return (step, isOptional || isMissing ? .optional(type) : type)
  }

  private mutating func checkPresence(_ operand: Node, _ field: String, _ node: Node) -> Checked {
    let object = check(operand)
    _ = type(of: field, in: object.type, node)
    return (.presence(object.step, field), .bool)
  }

  /// - Returns: and whether there may be no object.
  private mutating func type(
    of field: String, in object: DataType, _ node: Node
  ) -> (type: DataType, isMissing: Bool) {
    switch types.resolved(object) {
    case .optional(let inner): return (type(of: field, in: inner, node).type, true)
    case .map(_, let value): return (value, false)
    case .object(let type):
      if let found = type.field(field) { return (found, false) }
      report("undefined field '\(field)'", at: node)
      return (.broken, false)
    case .parameter, .dynamic, .broken: return (.dynamic, false)
    case let type:
      report("type '\(type)' does not support field selection", at: node)
      return (.broken, false)
    }
  }

  // MARK: Lists and maps

  private mutating func checkList(_ elements: [Node.Element]) -> Checked {
    var common: DataType?
    var steps: [Step.Element] = []
    for element in elements {
      let (step, type) = checkMember(element.value, isOptional: element.isOptional)
      steps.append(Step.Element(value: step, isOptional: element.isOptional))
      common = join(common, type, element.value)
    }
    let type = DataType.list(common ?? types.makeParameter())
    let constants = steps.compactMap { $0.isOptional ? nil : $0.value.constant }
    return (constants.count == steps.count ? .constant(.list(of: constants)) : .list(steps), type)
  }

  private mutating func checkMap(_ entries: [Node.Entry]) -> Checked {
    var (keys, values): (DataType?, DataType?)
    var steps: [Step.Entry] = []
    for entry in entries {
      let key = check(entry.key)
      keys = join(keys, key.type, entry.key)
      let value = checkMember(entry.value, isOptional: entry.isOptional)
      values = join(values, value.type, entry.value)
      steps.append(Step.Entry(key: key.step, value: value.step, isOptional: entry.isOptional))
    }
    return (.map(steps), .map(keys ?? types.makeParameter(), values ?? types.makeParameter()))
  }

  private mutating func checkObject(_ name: String, _ fields: [Node.Entry], _ node: Node) -> Checked {
    guard let type = objectTypes(name) else { return undeclared(name, node) }
    var steps: [Step.Entry] = []
    for field in fields {
      let (key, value) = (check(field.key).step, checkMember(field.value, isOptional: field.isOptional))
      let name = key.constant?.string ?? ""
      steps.append(Step.Entry(key: key, value: value.step, isOptional: field.isOptional))
      guard let wanted = type.field(name) else {
        report("undefined field '\(name)'", at: field.key)
        continue
      }
      if types.accept(value.type, as: wanted) { continue }
      let found = types.resolved(value.type, isFinal: true)
      report("expected type of field '\(name)' is '\(wanted)' but provided type is '\(found)'", at: field.key)
    }
    return (.object(type, steps), .object(type))
  }

  private mutating func checkMember(_ node: Node, isOptional: Bool) -> Checked {
    let (step, type) = check(node)
    guard isOptional else { return (step, type) }
    switch types.resolved(type) {
    case .optional(let inner): return (step, inner)
    case .dynamic, .broken: return (step, .dynamic)
    case let type:
      report("expected type '\(DataType.optional(type))' but found '\(type)'", at: node)
      return (step, .broken)
    }
  }

  private mutating func join(_ common: DataType?, _ type: DataType, _ node: Node) -> DataType {
    guard let common else { return type }
    if types.accept(common, as: type) { return types.moreGeneral(common, type) }
    if allowsMixedLiterals { return .dynamic }
    expected(common, type, node)
    return .broken
  }

  mutating func expected(_ wanted: DataType, _ found: DataType, _ node: Node) {
    report(
      "expected type '\(types.resolved(wanted, isFinal: true))' but found '\(types.resolved(found, isFinal: true))'",
      at: node)
  }
}
