extension FunctionTable {
  private static let ordered: [DataType] = [
    .int, .uint, .double, .bool, .duration, .timestamp, .string, .bytes,
  ]
  private static let all = DataType.list(anything)

  /// Source: Kubernetes, "CEL", "Kubernetes list library"; cel-go, extension "Lists".
  static let lists: [Function] =
    ordered.flatMap { type in
      [
        Function("isSorted", of: .list(type), gives: .bool, cost: .elements) {
          (arguments, _) throws(EvaluationError) in .bool(try isSorted(arguments.list(0).elements))
        },
        Function("min", of: .list(type), gives: type, cost: .elements) {
          (arguments, _) throws(EvaluationError) in
          try extreme(arguments.list(0).elements, .before, "min")
        },
        Function("max", of: .list(type), gives: type, cost: .elements) {
          (arguments, _) throws(EvaluationError) in
          try extreme(arguments.list(0).elements, .behind, "max")
        },
        Function("sort", of: .list(type), gives: .list(type), cost: .elements) {
          (arguments, meter) throws(EvaluationError) in
          .list(of: try Sorting.sorted(arguments.list(0).elements.map { ($0, $0) }, &meter))
        },
      ]
    }
    + [
      (DataType.int, Datum.int(0)), (.uint, .uint(0)), (.double, .double(0)),
      (.duration, .duration(nanoseconds: 0)),
    ]
    .map { type, zero in
      Function("sum", of: .list(type), gives: type, cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        try sum(arguments.list(0).elements, from: zero)
      }
    } + [
      Function("indexOf", of: all, anything, gives: .int, cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        let list = arguments.list(0)
        for index in 0..<list.count where try list.element(at: index).isEqual(to: arguments[1]) {
          return .int(Int64(index))
        }
        return .int(-1)
      },
      Function("lastIndexOf", of: all, anything, gives: .int, cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        let list = arguments.list(0)
        for index in (0..<list.count).reversed()
        where try list.element(at: index).isEqual(to: arguments[1]) {
          return .int(Int64(index))
        }
        return .int(-1)
      },
      Function("slice", of: all, .int, .int, gives: all, cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        try slice(arguments.list(0), arguments.int(1), arguments.int(2))
      },
      Function("reverse", of: all, gives: all, cost: .elements) { arguments, _ in
        .list(of: arguments.list(0).elements.reversed())
      },
      Function("distinct", of: all, gives: all, cost: .own) {
        (arguments, meter) throws(EvaluationError) in
        var found: [Datum] = []
        for element in arguments.list(0).elements {
          try meter.pay(1 + found.count)
          if try !contains(found, element) { found.append(element) }
        }
        return .list(of: found)
      },
      Function("flatten", of: .list(all), gives: all, cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        .list(of: flatten(arguments.list(0), depth: 1))
      },
      Function("flatten", of: .list(.dynamic), .int, gives: .list(.dynamic), cost: .elements) {
        (arguments, _) throws(EvaluationError) in
        guard arguments.int(1) >= 0 else { throw EvaluationError("level must be non-negative") }
        return .list(of: flatten(arguments.list(0), depth: arguments.int(1)))
      },
      Function("lists.range", .int, gives: .list(.int), cost: .own) {
        (arguments, meter) throws(EvaluationError) in
        guard arguments.int(0) >= 0 else {
          throw EvaluationError("lists.range: size must be non-negative, got \(arguments.int(0))")
        }
        try meter.pay(Int(clamping: arguments.int(0)))
        return .list(of: (0..<arguments.int(0)).map(Datum.int))
      },
    ]

  private static func isSorted(_ elements: [Datum]) throws(EvaluationError) -> Bool {
    for (a, b) in zip(elements, elements.dropFirst()) where try a.order(to: b) == .behind {
      return false
    }
    return true
  }

  private static func extreme(
    _ elements: [Datum], _ wanted: Datum.Order, _ name: String
  ) throws(EvaluationError) -> Datum {
    guard var best = elements.first else { throw EvaluationError("\(name) called on empty list") }
    for element in elements.dropFirst() {
      if try element.order(to: best) == wanted { best = element }
    }
    return best
  }

  private static func sum(_ elements: [Datum], from zero: Datum) throws(EvaluationError) -> Datum {
    // What this costs has been paid.
    var evaluator = Evaluator(meter: Meter(limit: .max - 1), places: [])
    var sum = elements.first ?? zero
    for element in elements.dropFirst() {
      sum = try evaluator.apply(.add, sum, element, isConstant: false)
    }
    return sum
  }

  private static func slice(
    _ list: any DatumList, _ start: Int64, _ end: Int64
  ) throws(EvaluationError) -> Datum {
    let call = "cannot slice(\(start), \(end))"
    if start < 0 || end < 0 { throw EvaluationError("\(call), negative indexes not supported") }
    if start > end {
      throw EvaluationError("\(call), start index must be less than or equal to end index")
    }
    if end > list.count { throw EvaluationError("\(call), list is length \(list.count)") }
    return .list(of: Array(list.elements[Int(start)..<Int(end)]))
  }

  private static func flatten(_ list: any DatumList, depth: Int64) -> [Datum] {
    list.elements.flatMap { element in
      if depth > 0, let inner = element.list { flatten(inner, depth: depth - 1) } else { [element] }
    }
  }

  private static func contains(_ elements: [Datum], _ wanted: Datum) throws(EvaluationError) -> Bool
  {
    for element in elements where try element.isEqual(to: wanted) { return true }
    return false
  }

  // MARK: Sets

  /// Source: cel-go, extension "Sets".
  static let sets: [Function] = [
    setFunction("sets.contains") { (a, b) throws(EvaluationError) in try isSubset(b, of: a) },
    setFunction("sets.equivalent") { (a, b) throws(EvaluationError) in
      guard try isSubset(a, of: b) else { return false }
      return try isSubset(b, of: a)
    },
    setFunction("sets.intersects") { (a, b) throws(EvaluationError) in
      for element in a where try contains(b, element) { return true }
      return false
    },
  ]

  private static func setFunction(
    _ name: String, _ body: @escaping @Sendable ([Datum], [Datum]) throws(EvaluationError) -> Bool
  ) -> Function {
    Function(name, all, all, gives: .bool, cost: .own) {
      (arguments, meter) throws(EvaluationError) in
      let (a, b) = (arguments.list(0).elements, arguments.list(1).elements)
      try meter.pay(1 + a.count * b.count)
      return .bool(try body(a, b))
    }
  }

  private static func isSubset(_ part: [Datum], of whole: [Datum]) throws(EvaluationError) -> Bool {
    for element in part where try !contains(whole, element) { return false }
    return true
  }

  // MARK: Optional values

  private static let maybe = DataType.optional(anything)

  /// Source: cel-go, "Optional types". What `or` and `orValue` don't need isn't evaluated: they have no body.
  static let optionals: [Function] = [
    Function("optional.of", anything, gives: maybe) { arguments, _ in .optional(arguments[0]) },
    Function("optional.none", gives: maybe) { _, _ in .optional(nil) },
    Function("optional.ofNonZeroValue", anything, gives: maybe) { arguments, _ in
      .optional(arguments[0].isZero ? nil : arguments[0])
    },
    Function("hasValue", of: maybe, gives: .bool) { arguments, _ in
      if case .optional(_?) = arguments[0] { .bool(true) } else { .bool(false) }
    },
    Function("value", of: maybe, gives: anything) { (arguments, _) throws(EvaluationError) in
      guard case .optional(let inner?) = arguments[0] else {
        throw EvaluationError("optional.none() dereference")
      }
      return inner
    },
    Function("or", of: maybe, maybe, gives: maybe) { arguments, _ in arguments[0] },
    Function("orValue", of: maybe, anything, gives: anything) { arguments, _ in arguments[0] },
    Function("optional.unwrap", .list(maybe), gives: all, cost: .elements, unwrap),
    Function("unwrapOpt", of: .list(maybe), gives: all, cost: .elements, unwrap),
    Function("first", of: all, gives: maybe) { arguments, _ in
      let list = arguments.list(0)
      return .optional(list.count == 0 ? nil : list.element(at: 0))
    },
    Function("last", of: all, gives: maybe) { arguments, _ in
      let list = arguments.list(0)
      return .optional(list.count == 0 ? nil : list.element(at: list.count - 1))
    },
  ]

  /// The values that there are.
  private static let unwrap: Function.Body = { (arguments, _) throws(EvaluationError) in
    var values: [Datum] = []
    for element in arguments.list(0).elements {
      guard case .optional(let inner) = element else { throw .noSuchOverload("unwrapOpt", [element]) }
      if let inner { values.append(inner) }
    }
    return .list(of: values)
  }
}
