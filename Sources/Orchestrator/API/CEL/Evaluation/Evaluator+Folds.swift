extension Evaluator {
  /// Does something with each element of a list, or each key of a map.
  ///
  /// The costs are those of cel-go, which makes each macro of single steps.
  mutating func value(of fold: Step.Fold) throws(EvaluationError) -> Datum {
    let range = try value(of: fold.range)
    if case .optional(let inner) = range { return try value(of: fold, inner) }
    switch fold.kind {
    case .all, .exists: return .bool(try search(fold, range))
    case .existsOne: return .bool(try isOne(fold, range))
    case .transformMap, .transformMapEntry: return try map(fold, range)
    case .sortBy: return try sorted(fold, range)
    case .filter, .map, .optionalMap, .optionalFlatMap: return try list(fold, range)
    }
  }

  /// Calls a closure with the elements' values in their places.
  private mutating func forEach(
    _ fold: Step.Fold, _ range: Datum,
    _ body: (inout Evaluator, _ key: Datum, _ element: Datum) throws(EvaluationError) -> Bool
  ) throws(EvaluationError) {
    let places = places.count
    defer { self.places.removeLast(self.places.count - places) }
    func visit(_ key: Datum, _ element: Datum, _ evaluator: inout Evaluator) throws(EvaluationError)
      -> Bool
    {
      evaluator.places.removeLast(evaluator.places.count - places)
      evaluator.places += fold.names == 2 ? [key, element] : [element]
      return try body(&evaluator, key, element)
    }
    switch range {
    case .list(let list):
      for index in 0..<list.count {
        guard try visit(.int(Int64(index)), list.element(at: index), &self) else { return }
      }
    case .map(let map):
      for key in map.keys {
        let element = fold.names == 2 ? try map.find(key) ?? .null : key
        guard try visit(key, element, &self) else { return }
      }
    default: throw EvaluationError("got '\(range.typeName)', expected iterable type")
    }
  }

  private mutating func isIncluded(_ fold: Step.Fold) throws(EvaluationError) -> Bool {
    guard let condition = fold.condition else { return true }
    return try truth(of: condition)
  }

  // MARK: Questions

  /// Whether all elements are as the body says, or one is. An error doesn't matter where another element decides.
  private mutating func search(_ fold: Step.Fold, _ range: Datum) throws(EvaluationError) -> Bool {
    let isAll = fold.kind == .all
    let step = isAll ? 2 : 3
    var failure: EvaluationError?
    var isDecided = false
    try forEach(fold, range) { (evaluator, _, _) throws(EvaluationError) in
      try evaluator.meter.pay(step)
      if isDecided { return false }
      try evaluator.meter.pay(1)
      do throws(EvaluationError) {
        isDecided = try evaluator.truth(of: fold.body) != isAll
      } catch {
        if error.isOverBudget { throw error }
        failure = failure ?? error
      }
      return true
    }
    try meter.pay(1)
    if !isDecided, let failure { throw failure }
    return isDecided != isAll
  }

  private mutating func isOne(_ fold: Step.Fold, _ range: Datum) throws(EvaluationError) -> Bool {
    var count = 0
    try forEach(fold, range) { (evaluator, _, _) throws(EvaluationError) in
      if try evaluator.truth(of: fold.body) {
        try evaluator.meter.pay(2)
        count += 1
      }
      return true
    }
    try meter.pay(2)
    return count == 1
  }

  // MARK: New lists and maps

  private mutating func list(_ fold: Step.Fold, _ range: Datum) throws(EvaluationError) -> Datum {
    var values: [Datum] = []
    try forEach(fold, range) { (evaluator, _, element) throws(EvaluationError) in
      if fold.kind == .filter {
        guard try evaluator.truth(of: fold.body) else { return true }
        try evaluator.meter.pay(Self.listCost + 3)
        values.append(element)
      } else if try evaluator.isIncluded(fold) {
        try evaluator.meter.pay(Self.listCost + 2)
        values.append(try evaluator.value(of: fold.body))
      }
      return true
    }
    try meter.pay(1)
    return .list(of: values)
  }

  private mutating func map(_ fold: Step.Fold, _ range: Datum) throws(EvaluationError) -> Datum {
    var result = PlainMap()
    try forEach(fold, range) { (evaluator, key, _) throws(EvaluationError) in
      guard try evaluator.isIncluded(fold) else { return true }
      try evaluator.meter.pay(3)
      let value = try evaluator.value(of: fold.body)
      if fold.kind == .transformMap {
        try result.insert(key, value)
        return true
      }
      guard case .map(let entries) = value else { throw .noSuchOverload("cel.@mapInsert", [value]) }
      for key in entries.keys { try result.insert(key, try entries.find(key) ?? .null) }
      return true
    }
    try meter.pay(1)
    return .map(result)
  }

  private mutating func sorted(_ fold: Step.Fold, _ range: Datum) throws(EvaluationError) -> Datum {
    var pairs: [(key: Datum, value: Datum)] = []
    try forEach(fold, range) { (evaluator, _, element) throws(EvaluationError) in
      try evaluator.meter.pay(Self.listCost + 2)
      pairs.append((try evaluator.value(of: fold.body), element))
      return true
    }
    return .list(of: try Sorting.sorted(pairs, &meter))
  }

  // MARK: Optional values

  /// With the value that there may be.
  private mutating func value(
    of fold: Step.Fold, _ inner: Datum?
  ) throws(EvaluationError) -> Datum {
    guard fold.kind == .optionalMap || fold.kind == .optionalFlatMap else {
      throw EvaluationError("got '\(TypeNames.optional)', expected iterable type")
    }
    guard let inner else { return .optional(nil) }
    places.append(inner)
    defer { places.removeLast() }
    let value = try value(of: fold.body)
    return fold.kind == .optionalMap ? .optional(value) : value
  }
}

/// Lists in the order of some keys.
enum Sorting {
  /// - Throws: where keys have no order.
  static func sorted(
    _ pairs: [(key: Datum, value: Datum)], _ meter: inout Meter
  ) throws(EvaluationError) -> [Datum] {
    guard let first = pairs.first else { return [] }
    for pair in pairs {
      try meter.pay(1)
      guard try pair.key.order(to: pair.key) != nil else {
        throw EvaluationError("list elements must be comparable")
      }
      guard pair.key.typeName == first.key.typeName else {
        throw EvaluationError("list elements must have the same type")
      }
    }
    // Keys of one type that have an order with themselves have one with each other.
    return pairs.enumerated().sorted { a, b in
      switch (try? a.element.key.order(to: b.element.key)) ?? .same {
      case .before: true
      case .behind: false
      case .same: a.offset < b.offset
      }
    }.map(\.element.value)
  }
}
