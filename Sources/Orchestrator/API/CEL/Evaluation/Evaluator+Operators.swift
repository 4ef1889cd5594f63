extension Evaluator {
  mutating func apply(_ operation: Operation, to operand: Datum) throws(EvaluationError) -> Datum {
    try meter.pay(1)
    switch (operation, operand) {
    case (.not, .bool(let flag)): return .bool(!flag)
    case (.negate, .int(let number)):
      guard number != .min else { throw .integerOverflow }
      return .int(-number)
    case (.negate, .double(let number)): return .double(-number)
    default: throw .noSuchOverload(operation.rawValue, [operand])
    }
  }

  /// - Parameter isConstant: the right operand is a literal.
  mutating func apply(
    _ operation: Operation, _ a: Datum, _ b: Datum, isConstant: Bool
  ) throws(EvaluationError) -> Datum {
    switch operation {
    case .equal, .notEqual:
      try meter.pay(reading: min(a.size, b.size))
      return .bool(try isEqual(a, to: b) == (operation == .equal))
    case .less, .lessOrEqual, .greater, .greaterOrEqual: return .bool(try compare(operation, a, b))
    case .contained: return .bool(try isContained(a, in: b, isConstant: isConstant))
    default: return try compute(operation, a, b)
    }
  }

  /// Values with much in them are paid for when that is known.
  private mutating func isEqual(_ a: Datum, to b: Datum) throws(EvaluationError) -> Bool {
    var left = Datum.comparisons
    let isEqual = try a.isEqual(to: b, &left)
    let count = Datum.comparisons - left
    if count > 1_000 { try meter.pay(count / 10) }
    return isEqual
  }

  private mutating func compare(
    _ operation: Operation, _ a: Datum, _ b: Datum
  ) throws(EvaluationError) -> Bool {
    try meter.pay(reading: min(a.size, b.size))
    guard let order = try a.order(to: b) else { throw .noSuchOverload(operation.rawValue, [a, b]) }
    return switch operation {
    case .less: order == .before
    case .lessOrEqual: order != .behind
    case .greater: order == .behind
    default: order != .before
    }
  }

  private mutating func isContained(
    _ element: Datum, in whole: Datum, isConstant: Bool
  ) throws(EvaluationError) -> Bool {
    switch whole {
    case .list(let list):
      try meter.pay(isConstant ? 0 : list.count)
      for index in 0..<list.count where try isEqual(list.element(at: index), to: element) {
        return true
      }
      return false
    case .map(let map):
      try meter.pay(1)
      return try map.contains(element)
    default: throw .noSuchOverload(Operation.contained.rawValue, [element, whole])
    }
  }

  // MARK: Arithmetic

  private mutating func compute(
    _ operation: Operation, _ a: Datum, _ b: Datum
  ) throws(EvaluationError) -> Datum {
    switch (a, b) {
    case (.int(let a), .int(let b)):
      try meter.pay(1)
      return .int(try Self.compute(operation, a, b, .integerOverflow))
    case (.uint(let a), .uint(let b)):
      try meter.pay(1)
      return .uint(try Self.compute(operation, a, b, .unsignedOverflow))
    case (.double(let a), .double(let b)) where operation != .remainder:
      try meter.pay(1)
      return .double(
        operation == .add
          ? a + b : operation == .subtract ? a - b : operation == .multiply ? a * b : a / b)
    default:
      guard operation == .add || operation == .subtract else {
        throw .noSuchOverload(operation.rawValue, [a, b])
      }
      return try operation == .add ? add(a, b) : subtract(a, b)
    }
  }

  private static func compute<T: FixedWidthInteger>(
    _ operation: Operation, _ a: T, _ b: T, _ overflow: EvaluationError
  ) throws(EvaluationError) -> T {
    if b == 0, operation == .divide || operation == .remainder {
      throw EvaluationError(operation == .divide ? "division by zero" : "modulus by zero")
    }
    let result =
      switch operation {
      case .add: a.addingReportingOverflow(b)
      case .subtract: a.subtractingReportingOverflow(b)
      case .multiply: a.multipliedReportingOverflow(by: b)
      case .divide: a.dividedReportingOverflow(by: b)
      default: a.remainderReportingOverflow(dividingBy: b)
      }
    if result.overflow { throw overflow }
    return result.partialValue
  }

  private mutating func add(_ a: Datum, _ b: Datum) throws(EvaluationError) -> Datum {
    switch (a, b) {
    case (.string(let left), .string(let right)):
      try meter.pay(reading: a.size + b.size)
      return .string(left + right)
    case (.bytes(let left), .bytes(let right)):
      try meter.pay(reading: a.size + b.size)
      return .bytes(left + right)
    case (.list(let left), .list(let right)):
      try meter.pay(1 + (left.count + right.count) / 10)
      return .list(left.joined(with: right) ?? PlainList(left.elements + right.elements))
    case (.duration(let left), .duration(let right)):
      try meter.pay(1)
      return .duration(nanoseconds: try Self.compute(.add, left, right, .integerOverflow))
    case (.timestamp(let moment), .duration(let span)),
      (.duration(let span), .timestamp(let moment)):
      try meter.pay(1)
      return .timestamp(try moment.adding(nanoseconds: span))
    default: throw .noSuchOverload(Operation.add.rawValue, [a, b])
    }
  }

  private mutating func subtract(_ a: Datum, _ b: Datum) throws(EvaluationError) -> Datum {
    try meter.pay(1)
    switch (a, b) {
    case (.duration(let left), .duration(let right)):
      return .duration(nanoseconds: try Self.compute(.subtract, left, right, .integerOverflow))
    case (.timestamp(let left), .timestamp(let right)):
      return .duration(nanoseconds: try left.since(right))
    case (.timestamp(let moment), .duration(let span)):
      return .timestamp(
        try moment.adding(nanoseconds: try Self.compute(.subtract, 0, span, .integerOverflow)))
    default: throw .noSuchOverload(Operation.subtract.rawValue, [a, b])
    }
  }
}
