/// Evaluates a checked expression.
///
/// An error is thrown from where it happens to the next `&&`, `||`, `all` or `exists`, which may be able to do without
/// the value.
struct Evaluator {
  var meter: Meter
  /// The values of variables: the declared ones, then those of the macros that are under way. Nil for a declared one
  /// that isn't there.
  var places: [Datum?]

  /// - Parameter isPart: this is a path in a larger expression, whose first name costs nothing of its own.
  mutating func value(of step: Step, isPart: Bool = false) throws(EvaluationError) -> Datum {
    switch step {
    case .constant(let datum): return datum
    case .variable(let place, let name):
      if !isPart { try meter.pay(1) }
      guard let value = places[place] else {
        throw EvaluationError("no such attribute(s): \(name)")
      }
      return value
    case .select(let operand, let field, let isOptional):
      let object = try value(of: operand, isPart: isPart)
      try meter.pay(1)
      return try select(.string(field), in: object, isOptional: isOptional)
    case .presence(let operand, let field): return .bool(try has(field, in: try value(of: operand)))
    case .index(let operand, let key, let isOptional):
      let object = try value(of: operand, isPart: isPart)
      let key = try value(of: key, isPart: true)
      try meter.pay(1)
      return try select(key, in: object, isOptional: isOptional)
    case .unary(let operation, let operand): return try apply(operation, to: try value(of: operand))
    case .binary(let operation, let left, let right):
      let a = try value(of: left)
      let b = try value(of: right)
      return try apply(operation, a, b, isConstant: right.constant != nil)
    case .all(let operands): return .bool(try join(operands, until: false))
    case .any(let operands): return .bool(try join(operands, until: true))
    case .conditional(let condition, let first, let second):
      let answer = try value(of: condition)
      guard let answer = answer.bool else { throw .noSuchOverload("_?_:_", [answer]) }
      return try value(of: answer ? first : second, isPart: true)
    case .call(let functions, let arguments): return try call(functions, arguments)
    case .fallback(let first, let second, let isValue):
      let optional = try value(of: first)
      guard case .optional(let inner) = optional else { throw .noSuchOverload("or", [optional]) }
      guard let inner else { return try value(of: second) }
      return isValue ? inner : optional
    case .list(let elements): return try list(of: elements)
    case .map(let entries): return try map(of: entries)
    case .object(let type, let fields): return try object(type, fields)
    case .fold(let fold): return try value(of: fold)
    }
  }

  /// Whether an operand is what ends the search; the first error counts where none is.
  private mutating func join(_ operands: [Step], until end: Bool) throws(EvaluationError) -> Bool {
    var failure: EvaluationError?
    for operand in operands {
      do throws(EvaluationError) {
        if try truth(of: operand) == end { return end }
      } catch {
        if error.isOverBudget { throw error }
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
    return !end
  }

  mutating func truth(of step: Step) throws(EvaluationError) -> Bool {
    let answer = try value(of: step)
    guard let answer = answer.bool else { throw EvaluationError.noSuchOverload() }
    return answer
  }

  private mutating func call(
    _ functions: [Function], _ arguments: [Step]
  ) throws(EvaluationError) -> Datum {
    var values: [Datum] = []
    values.reserveCapacity(arguments.count)
    for argument in arguments { values.append(try value(of: argument)) }
    guard let function = functions.first(where: { $0.admits(values) }) else {
      throw .noSuchOverload(functions[0].name, values)
    }
    return try function.call(values, &meter)
  }

  // MARK: Members

  private func select(
    _ key: Datum, in object: Datum, isOptional: Bool
  ) throws(EvaluationError) -> Datum {
    switch object {
    case .map(let map):
      let found = try map.find(key)
      if isOptional { return .optional(found) }
      guard let found else { throw .noSuchKey(key) }
      return found
    case .list(let list):
      let number = key.whole
      if let number, number >= 0, number < Int64(list.count) {
        let element = list.element(at: Int(number))
        return isOptional ? .optional(element) : element
      }
      if isOptional { return .optional(nil) }
      guard number != nil else {
        throw EvaluationError("unsupported index type '\(key.typeName)' in list")
      }
      throw EvaluationError("index out of bounds: \(key.plainText)")
    case .optional(let inner):
      // Whatever is looked for in something that may be missing may be missing.
      guard let inner else { return .optional(nil) }
      return try select(key, in: inner, isOptional: true)
    default:
      if isOptional { return .optional(nil) }
      throw .noSuchKey(key)
    }
  }

  private func has(_ field: String, in object: Datum) throws(EvaluationError) -> Bool {
    switch object {
    case .map(let map): try map.find(.string(field)) != nil
    case .optional(let inner):
      try inner.map { inner throws(EvaluationError) in try has(field, in: inner) } ?? false
    default: false
    }
  }

  // MARK: Lists and maps

  static let listCost = 10
  private static let mapCost = 30
  private static let objectCost = 40

  private mutating func list(of elements: [Step.Element]) throws(EvaluationError) -> Datum {
    try meter.pay(Self.listCost)
    var values: [Datum] = []
    for element in elements {
      let value = try value(of: element.value)
      if let value = element.isOptional ? try Self.unwrapped(value) : value { values.append(value) }
    }
    return .list(of: values)
  }

  private mutating func map(of entries: [Step.Entry]) throws(EvaluationError) -> Datum {
    try meter.pay(
      entries.allSatisfy { $0.key.constant != nil && $0.value.constant != nil } ? 0 : Self.mapCost)
    var map = PlainMap()
    for entry in entries {
      let key = try value(of: entry.key)
      let value = try value(of: entry.value)
      if let value = entry.isOptional ? try Self.unwrapped(value) : value {
        try map.insert(key, value)
      }
    }
    return .map(map)
  }

  private mutating func object(_ type: ObjectType, _ fields: [Step.Entry]) throws(EvaluationError) -> Datum {
    try meter.pay(Self.objectCost)
    var object = ObjectLiteral(typeName: type.name)
    for field in fields {
      let (name, given) = (field.key.constant?.string ?? "", try value(of: field.value))
      guard let value = field.isOptional ? try Self.unwrapped(given) : given else { continue }
      guard type.field(name)?.admits(value) == true else {
        throw EvaluationError("unexpected type \(value.typeName) for \(type.name) '\(name)' field")
      }
      object.set(name, to: value)
    }
    return .map(object)
  }

  private static func unwrapped(_ datum: Datum) throws(EvaluationError) -> Datum? {
    guard case .optional(let inner) = datum else {
      throw EvaluationError("cannot initialize optional entry from non-optional value")
    }
    return inner
  }
}

extension Datum {
  /// The value as a whole number, whatever number it is; nil for anything else.
  fileprivate var whole: Int64? {
    switch self {
    case .int(let number): number
    case .uint(let number): Int64(exactly: number)
    case .double(let number): Int64(exactly: number)
    default: nil
    }
  }
}
