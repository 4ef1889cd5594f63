/// A checked expression, ready to be evaluated.
indirect enum Step: Sendable {
  case constant(Datum)
  /// The value in a place that the checker has chosen.
  case variable(Int, String)
  case select(Step, String, isOptional: Bool)
  case presence(Step, String)
  case index(Step, Step, isOptional: Bool)
  case unary(Operation, Step)
  case binary(Operation, Step, Step)
  /// True where all are; errors don't matter where one is false.
  case all([Step])
  case any([Step])
  case conditional(Step, Step, Step)
  /// The first of some functions of a name that takes the arguments.
  case call([Function], [Step])
  /// Another value where an optional one is missing; `isValue` for `orValue`.
  case fallback(Step, Step, isValue: Bool)
  case list([Element])
  case map([Entry])
  case object(ObjectType, [Entry])
  case fold(Fold)

  struct Element: Sendable {
    let value: Step
    let isOptional: Bool
  }

  struct Entry: Sendable {
    let key: Step
    let value: Step
    let isOptional: Bool
  }

  struct Fold: Sendable {
    let kind: Node.Fold.Kind
    let range: Step
    /// The number of names, whose values have the next places.
    let names: Int
    let condition: Step?
    let body: Step
  }

  var constant: Datum? {
    if case .constant(let datum) = self { datum } else { nil }
  }
}
