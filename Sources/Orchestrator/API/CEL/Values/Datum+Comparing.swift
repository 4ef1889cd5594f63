extension Datum {
  /// Whether two values are the same. Numbers are compared across their types, and values of types that have nothing in
  /// common differ.
  ///
  /// - Throws: where a member has to be computed, and can't be; where there is too much to compare.
  public func isEqual(to other: Datum) throws(EvaluationError) -> Bool {
    var left = Self.comparisons
    return try isEqual(to: other, &left)
  }

  /// How many values may be looked at for one question: a list of lists that are one and the same is short, and has no
  /// end all the same.
  static let comparisons = 1_000_000

  /// - Parameter left: how many values may still be looked at.
  func isEqual(to other: Datum, _ left: inout Int) throws(EvaluationError) -> Bool {
    left -= 1
    if left < 0 { throw .overBudget }
    switch (self, other) {
    case (.null, .null): return true
    case (.bool(let a), .bool(let b)): return a == b
    case (.string(let a), .string(let b)): return Self.areSame(a, b)
    case (.bytes(let a), .bytes(let b)): return a == b
    case (.duration(let a), .duration(let b)): return a == b
    case (.timestamp(let a), .timestamp(let b)): return a == b
    case (.type(let a), .type(let b)): return a == b
    case (.list(let a), .list(let b)): return try Self.areEqual(a, b, &left)
    case (.map(let a), .map(let b)): return try Self.areEqual(a, b, &left)
    case (.host(let a), .host(let b)): return a.isEqual(to: b)
    case (.optional(let a), .optional(let b)):
      guard let a, let b else { return a == nil && b == nil }
      return try a.isEqual(to: b, &left)
    default: return order(numberTo: other) == .same
    }
  }

  /// The same characters, not just ones that look the same.
  private static func areSame(_ a: String, _ b: String) -> Bool { a.utf8.elementsEqual(b.utf8) }

  private static func areEqual(
    _ a: any DatumList, _ b: any DatumList, _ left: inout Int
  ) throws(EvaluationError) -> Bool {
    guard a.count == b.count else { return false }
    if let answer = try a.isEqual(to: b) { return answer }
    if let answer = try b.isEqual(to: a) { return answer }
    for index in 0..<a.count {
      guard try a.element(at: index).isEqual(to: b.element(at: index), &left) else { return false }
    }
    return true
  }

  private static func areEqual(
    _ a: any DatumMap, _ b: any DatumMap, _ left: inout Int
  ) throws(EvaluationError) -> Bool {
    if let answer = a.isEqual(to: b) { return answer }
    guard a.count == b.count else { return false }
    for key in a.keys {
      guard let value = try a.find(key), let other = try b.find(key) else { return false }
      guard try value.isEqual(to: other, &left) else { return false }
    }
    return true
  }

  // MARK: Order

  enum Order {
    case before, same, behind

    init<T: Comparable>(_ a: T, _ b: T) { self = a < b ? .before : a == b ? .same : .behind }
  }

  /// - Returns: nil for values that have no order.
  func order(to other: Datum) throws(EvaluationError) -> Order? {
    switch (self, other) {
    case (.bool(let a), .bool(let b)): return Order(a ? 1 : 0, b ? 1 : 0)
    case (.string(let a), .string(let b)):
      return Self.areSame(a, b)
        ? .same : a.utf8.lexicographicallyPrecedes(b.utf8) ? .before : .behind
    case (.bytes(let a), .bytes(let b)):
      return a == b ? .same : a.lexicographicallyPrecedes(b) ? .before : .behind
    case (.duration(let a), .duration(let b)): return Order(a, b)
    case (.timestamp(let a), .timestamp(let b)): return Order(a, b)
    default:
      for case .double(let number) in [self, other] where number.isNaN {
        throw EvaluationError("NaN values cannot be ordered")
      }
      return order(numberTo: other)
    }
  }

  /// The order of numbers, exactly, whatever their types; nil for something else and for what is no number.
  private func order(numberTo other: Datum) -> Order? {
    switch (self, other) {
    case (.int(let a), .int(let b)): return Order(a, b)
    case (.uint(let a), .uint(let b)): return Order(a, b)
    case (.double(let a), .double(let b)): return a.isNaN || b.isNaN ? nil : Order(a, b)
    case (.int(let a), .uint(let b)): return a < 0 ? .before : Order(UInt64(a), b)
    case (.uint, .int), (.double, .int), (.double, .uint):
      switch other.order(numberTo: self) {
      case .before: return .behind
      case .behind: return .before
      case let order: return order
      }
    case (.int(let a), .double(let b)): return Self.order(a, b)
    case (.uint(let a), .double(let b)): return Self.order(a, b)
    default: return nil
    }
  }

  private static func order<T: FixedWidthInteger>(_ a: T, _ b: Double) -> Order? {
    if b.isNaN { return nil }
    if let whole = T(exactly: b.rounded(.down)) {
      return a == whole && b > b.rounded(.down) ? .before : Order(a, whole)
    }
    return b < 0 ? .behind : .before
  }
}
