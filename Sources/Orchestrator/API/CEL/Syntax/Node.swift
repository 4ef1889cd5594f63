/// An expression as it was written.
struct Node: Sendable {
  /// Where errors point to, in characters: an operator's or a bracket's place rather than that of what it begins with.
  let offset: Int
  let kind: Kind
  /// How deep it is nested, so that walking it can't exhaust a stack.
  let depth: Int

  indirect enum Kind: Sendable {
    case literal(Datum)
    /// With a dot in front where it was written so.
    case name(String)
    case select(Node, String, isOptional: Bool)
    /// `has(a.b)`.
    case presence(Node, String)
    case call(String, of: Node?, [Node])
    case operation(Operation, [Node])
    case list([Element])
    case map([Entry])
    /// `Point{x: 1}`; the keys are the fields' names as literals.
    case message(String, [Entry])
    case fold(Fold)
  }

  struct Element: Sendable {
    let value: Node
    /// Left out where it has no value: `[?a]`.
    let isOptional: Bool
  }

  struct Entry: Sendable {
    let key: Node
    let value: Node
    let isOptional: Bool
  }

  /// What macros stand for: something is done with each element of a list or a map.
  struct Fold: Sendable {
    enum Kind: Sendable {
      case all, exists, existsOne, filter, map, transformMap, transformMapEntry, sortBy
      /// With the value of an optional one.
      case optionalMap, optionalFlatMap
    }

    let kind: Kind
    let range: Node
    /// One, or two for the key or number and the element.
    let names: [String]
    /// Which elements count; nil for all.
    let condition: Node?
    let body: Node
  }

  init(_ offset: Int, _ kind: Kind) {
    self.offset = offset
    self.kind = kind
    depth = 1 + kind.parts.reduce(0) { max($0, $1.depth) }
  }

  /// `a.b.c` as a text; nil for what is no such name.
  var qualifiedName: String? {
    switch kind {
    case .name(let name): name
    case .select(let operand, let field, isOptional: false):
      operand.qualifiedName.map { "\($0).\(field)" }
    default: nil
    }
  }
}

extension Node.Kind {
  var parts: [Node] {
    switch self {
    case .literal, .name: []
    case .select(let operand, _, _), .presence(let operand, _): [operand]
    case .call(_, let target, let arguments): (target.map { [$0] } ?? []) + arguments
    case .operation(_, let operands): operands
    case .list(let elements): elements.map(\.value)
    case .map(let entries), .message(_, let entries): entries.flatMap { [$0.key, $0.value] }
    case .fold(let fold): [fold.range, fold.body] + (fold.condition.map { [$0] } ?? [])
    }
  }
}

/// Operators, by the names that they have in errors.
enum Operation: String, Sendable {
  case add = "_+_"
  case subtract = "_-_"
  case multiply = "_*_"
  case divide = "_/_"
  case remainder = "_%_"
  case negate = "-_"
  case not = "!_"
  case and = "_&&_"
  case or = "_||_"
  case conditional = "_?_:_"
  case equal = "_==_"
  case notEqual = "_!=_"
  case less = "_<_"
  case lessOrEqual = "_<=_"
  case greater = "_>_"
  case greaterOrEqual = "_>=_"
  case contained = "@in"
  case index = "_[_]"
  case optionalIndex = "_[?_]"
}
