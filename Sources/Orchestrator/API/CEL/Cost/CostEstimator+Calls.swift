// The costs of operators and functions, without those of their arguments, and the sizes of their results. What isn't
// named here costs 1. Source: Kubernetes, "CEL", "Resource constraints", and the estimates of kube-apiserver 1.34.

extension CostEstimator {
  /// The longest regular expression that a named format is assumed to have.
  private static let formatPatternLength: Double = 128

  private static func reading(_ characters: Double, times: Double = 1) -> Double {
    (characters * (times * 0.1)).rounded(.up)
  }

  private static func matching(_ characters: Double, patternLength: Double) -> Double {
    product(reading(characters), (patternLength * 0.25).rounded(.up))
  }

  // MARK: Operators

  func estimate(_ operation: Operation, _ operands: [Estimate]) -> Estimate {
    let (left, right) = (operands[max(operands.count - 2, 0)], operands[operands.count - 1])
    let areTexts = left.type.mayBeText && right.type.mayBeText
    let comparison = Self.reading(min(left.maxSize, right.maxSize))
    let elementSize = left.elementSize.flatMap { one in right.elementSize.map { max(one, $0) } }
    switch operation {
    case .and, .or: return Estimate(cost: 0)
    case .conditional: return Estimate(cost: 0, size: max(left.maxSize, right.maxSize), elementSize: elementSize)
    case .equal where left.type.isHost && left.size == nil: return Estimate(cost: 1)
    case .equal, .notEqual: return Estimate(cost: comparison)
    case .less, .lessOrEqual, .greater, .greaterOrEqual: return Estimate(cost: areTexts ? comparison : 1)
    case .add where areTexts:
      return Estimate(cost: Self.reading(left.maxSize + right.maxSize), size: left.maxSize + right.maxSize)
    case .add where left.type.isList || right.type.isList:
      return Estimate(cost: 1, size: left.maxSize + right.maxSize, elementSize: elementSize)
    case .contained: return Estimate(cost: right.type.isList || right.type.isDynamic ? right.maxSize : 1)
    case .index:
      if case .optional = left.type { return Estimate(cost: 1) }
      return Estimate(cost: 1, size: left.elementSize, path: left.path + [.element])
    default: return Estimate(cost: 1)
    }
  }

  // MARK: Functions

  /// - Parameter arguments: the target comes first where there is one.
  func estimate(call name: String, _ arguments: [Estimate], isMember: Bool) -> Estimate {
    guard let first = arguments.first, let last = arguments.last else { return Estimate(cost: 1) }
    let size = first.maxSize
    let second = arguments.count > 1 ? arguments[1].maxSize : 0
    switch name {
    case "dyn": return Estimate(cost: 1, size: first.size, elementSize: first.elementSize)
    case "bytes" where first.type != .bytes: return Estimate(cost: Self.reading(size), size: 4 * size)
    case "string" where first.type == .bytes || first.type.isDynamic:
      return Estimate(cost: Self.reading(size), size: size)
    case "strings.quote": return Estimate(cost: Self.reading(size), size: 2 * size + 2)
    case "lowerAscii", "upperAscii", "substring", "trim", "url": return Estimate(cost: Self.reading(size), size: size)
    case "format", "isIP", "cidr", "isCIDR", "quantity", "isQuantity", "semver", "isSemver":
      return Estimate(cost: Self.reading(size))
    case "ip" where !isMember: return Estimate(cost: Self.reading(size))
    case "ip.isCanonical": return Estimate(cost: Self.reading(size, times: 2))
    case "containsIP", "containsCIDR":
      let comparison: Double = name == "containsIP" ? 4 : 7
      return Estimate(cost: comparison + (last.type.mayBeText ? Self.reading(second) : 0))
    case "startsWith", "endsWith": return Estimate(cost: Self.reading(second))
    case "contains": return Estimate(cost: Self.product(Self.reading(size), Self.reading(second)))
    case "matches" where isMember: return Estimate(cost: Self.matching(size + 1, patternLength: second))
    case "find", "findAll": return Estimate(cost: Self.matching(size + 1, patternLength: second), size: size)
    case "validate": return Estimate(cost: Self.matching(second, patternLength: Self.formatPatternLength))
    case "replace":
      return Estimate(cost: Self.reading(size, times: 2), size: Self.size(of: size, arguments[1], by: arguments[2]))
    case "split":
      let pieces = last.literal?.int.flatMap { $0 >= 0 ? Double($0) : nil }
      return Estimate(cost: Self.reading(size, times: 2), size: pieces ?? size)
    case "join":
      let joined = Self.product(size, elementSize(of: first)) + Self.product(max(size - 1, 0), second)
      return Estimate(cost: Self.reading(joined), size: joined)
    case "isSorted", "sum", "min", "max", "indexOf", "lastIndexOf":
      guard case .list(let element) = first.type else { return Estimate(cost: Self.reading(size)) }
      let reading = element == .string || element == .bytes ? Self.reading(elementSize(of: first)) : 0
      return Estimate(cost: Self.product(size, 1 + reading))
    case "sets.contains", "sets.intersects": return Estimate(cost: 1 + Self.product(size, second))
    case "sets.equivalent": return Estimate(cost: 1 + 2 * Self.product(size, second))
    // kube-apiserver 1.34 accepts none of these functions in a new rule, so there is no estimate to match. Count one
    // pass over the list.
    case "distinct", "sort", "reverse", "slice", "flatten": return Estimate(cost: size, size: size, path: first.path)
    case "lists.range":
      let count = first.literal?.int.map { Double(max($0, 0)) } ?? Self.unbounded
      return Estimate(cost: count, size: count)
    default: return Estimate(cost: 1)
    }
  }

  private func elementSize(of list: Estimate) -> Double {
    guard list.type.isList else { return 0 }
    return (list.path.isEmpty ? nil : size(at: list.path + [.element])) ?? Self.unbounded
  }

  /// The greatest size of a text in which one text is replaced by another.
  private static func size(of text: Double, _ old: Estimate, by new: Estimate) -> Double {
    // A field may be empty, and the empty string matches around every character. Other search strings are assumed to
    // have their maximum length.
    let shortest: Double = if case .field? = old.path.first { 0 } else { old.maxSize }
    if shortest == 0 { return text + product(text + 1, new.maxSize) }
    return new.maxSize <= shortest ? text : product((text / shortest).rounded(.up), new.maxSize)
  }
}

extension DataType {
  fileprivate var mayBeText: Bool { self == .string || self == .bytes || isDynamic }

  fileprivate var isHost: Bool {
    if case .host = self { true } else { false }
  }
}
