/// What operators take and give. Source: the CEL specification, "List of Standard Definitions".
struct Signature {
  let parameters: [DataType]
  let result: DataType

  init(_ parameters: DataType..., gives result: DataType) {
    self.parameters = parameters
    self.result = result
  }

  static func of(_ operation: Operation) -> [Signature] { all[operation] ?? [] }

  private static let (a, b) = (DataType.parameter(0), DataType.parameter(1))

  private static let numbers: [DataType] = [.int, .uint, .double]

  private static func same(_ types: [DataType]) -> [Signature] {
    types.map { Signature($0, $0, gives: $0) }
  }

  private static let orders =
    numbers.flatMap { left in numbers.map { Signature(left, $0, gives: .bool) } }
    + [.bool, .string, .bytes, .timestamp, .duration].map { Signature($0, $0, gives: .bool) }

  private static let all: [Operation: [Signature]] = [
    .add: same([.int, .uint, .double, .string, .bytes, .duration, .list(a)]) + [
      Signature(.timestamp, .duration, gives: .timestamp),
      Signature(.duration, .timestamp, gives: .timestamp),
    ],
    .subtract: same([.int, .uint, .double, .duration]) + [
      Signature(.timestamp, .duration, gives: .timestamp),
      Signature(.timestamp, .timestamp, gives: .duration),
    ],
    .multiply: same(numbers), .divide: same(numbers), .remainder: same([.int, .uint]),
    .negate: [Signature(.int, gives: .int), Signature(.double, gives: .double)],
    .not: [Signature(.bool, gives: .bool)],
    .conditional: [Signature(.bool, a, a, gives: a)],
    .equal: [Signature(a, a, gives: .bool)], .notEqual: [Signature(a, a, gives: .bool)],
    .less: orders, .lessOrEqual: orders, .greater: orders, .greaterOrEqual: orders,
    .contained: [Signature(a, .list(a), gives: .bool), Signature(a, .map(a, b), gives: .bool)],
    .index: [
      Signature(.list(a), .int, gives: a), Signature(.map(a, b), a, gives: b),
      Signature(.optional(.list(a)), .int, gives: .optional(a)),
      Signature(.optional(.map(a, b)), a, gives: .optional(b)),
    ],
    .optionalIndex: [
      Signature(.list(a), .int, gives: .optional(a)), Signature(.map(a, b), a, gives: .optional(b)),
      Signature(.optional(.list(a)), .int, gives: .optional(a)),
      Signature(.optional(.map(a, b)), a, gives: .optional(b)),
    ],
  ]
}
