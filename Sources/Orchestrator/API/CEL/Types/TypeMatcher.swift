/// Finds out what the parameters of types stand for, while an expression is checked.
struct TypeMatcher {
  private var known: [Int: DataType] = [:]
  /// What the running `accept` has replaced in `known`. A copy of `known` for each call would take quadratic time.
  private var replaced: [(number: Int, type: DataType?)] = []
  private var next = 0

  /// A type of which nothing is known yet.
  mutating func makeParameter() -> DataType {
    defer { next += 1 }
    return .parameter(next)
  }

  /// A function's types, with parameters that are this call's own.
  mutating func instantiate(_ types: [DataType]) -> [DataType] {
    var own: [Int: DataType] = [:]
    return types.map { type in
      type.replacingParameters { number in
        if let type = own[number] { return type }
        let new = makeParameter()
        own[number] = new
        return new
      }
    }
  }

  /// The type with all that is known in the place of its parameters.
  ///
  /// - Parameter isFinal: what isn't known may be anything.
  func resolved(_ type: DataType, isFinal: Bool = false) -> DataType {
    type.replacingParameters { number in
      known[number].map { resolved($0, isFinal: isFinal) }
        ?? (isFinal ? .dynamic : .parameter(number))
    }
  }

  /// Whether a type has more parts than so many, with all that is known in the place of its parameters.
  func isLarger(_ type: DataType, than limit: Int) -> Bool {
    var left = limit
    return exceeds(type, &left)
  }

  private func exceeds(_ type: DataType, _ left: inout Int) -> Bool {
    left -= 1
    if left < 0 { return true }
    if case .parameter(let number) = type { return known[number].map { exceeds($0, &left) } ?? false }
    for part in type.parts where exceeds(part, &left) { return true }
    return false
  }

  /// Whether values of some types can be used where others are wanted. Remembers what follows from it, if so.
  mutating func accept(_ given: [DataType], as wanted: [DataType]) -> Bool {
    guard given.count == wanted.count else { return false }
    replaced.removeAll(keepingCapacity: true)
    for (given, wanted) in zip(given, wanted) where !fit(given, wanted) {
      for (number, type) in replaced.reversed() { known[number] = type }
      return false
    }
    return true
  }

  mutating func accept(_ given: DataType, as wanted: DataType) -> Bool {
    accept([given], as: [wanted])
  }

  private mutating func fit(_ given: DataType, _ wanted: DataType) -> Bool {
    if case .parameter(let number) = wanted, let answer = fit(given, parameter: number) {
      return answer
    }
    if case .parameter(let number) = given { return fit(wanted, parameter: number) ?? false }
    if given.isDynamic || wanted.isDynamic { return true }
    switch (given, wanted) {
    case (.null, .null), (.null, .object), (.null, .host), (.null, .optional), (.null, .duration),
      (.null, .timestamp), (.type, .type):
      return true
    case (.list(let a), .list(let b)), (.optional(let a), .optional(let b)): return fit(a, b)
    case (.map(let a, let c), .map(let b, let d)): return fit(a, b) && fit(c, d)
    default: return given == wanted
    }
  }

  /// - Returns: nil where the parameter would have to contain itself.
  private mutating func fit(_ type: DataType, parameter number: Int) -> Bool? {
    if type == .parameter(number) { return true }
    if let found = known[number] {
      guard fit(type, found) else { return false }
      let general = moreGeneral(type, found)
      // What was found out meanwhile may lead back here.
      replaced.append((number, known.removeValue(forKey: number)))
      let isCyclic = resolved(general).mentions(number)
      known[number] = isCyclic ? found : general
      return isCyclic ? nil : true
    }
    if resolved(type).mentions(number) { return nil }
    replaced.append((number, known.updateValue(type, forKey: number)))
    return true
  }

  /// Of two types that go together, the one that says less.
  func moreGeneral(_ a: DataType, _ b: DataType) -> DataType { isLessSpecific(a, b) ? a : b }

  private func isLessSpecific(_ a: DataType, _ b: DataType) -> Bool {
    if case .parameter = a { return true }
    if a.isDynamic { return true }
    if case .parameter = b { return false }
    if b.isDynamic { return false }
    switch (a, b) {
    case (.list(let a), .list(let b)), (.optional(let a), .optional(let b)):
      return isLessSpecific(a, b)
    case (.map(let a, let c), .map(let b, let d)):
      return isLessSpecific(a, b) && isLessSpecific(c, d)
    case (.type, .type): return true
    default: return a == b
    }
  }
}
