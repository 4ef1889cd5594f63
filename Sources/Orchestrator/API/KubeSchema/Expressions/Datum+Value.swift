import CEL
import KubeAPI

extension Datum {
  /// A value of which nothing is known: lists and objects are looked at where they lie.
  public init(_ value: Value) {
    switch value {
    case .null: self = .null
    case .bool(let flag): self = .bool(flag)
    case .integer(let number): self = .int(number)
    case .double(let number): self = .double(number)
    case .string(let text): self = .string(text)
    case .array(let elements): self = .list(ValueList(values: elements))
    case .object(let object): self = .map(ValueMap(object: object))
    }
  }
}

extension Datum {
  /// How long a message that an expression makes up may be.
  private static let messageBytes = 5 * 1024

  /// What an expression says instead of a message; nil where that is none, or can't be shown in a line.
  var message: String? {
    guard let text = string?.trimmed, !text.isEmpty, text.utf8.count <= Self.messageBytes,
      !text.contains(where: \.isNewline)
    else { return nil }
    return text
  }
}

private struct ValueList: DatumList {
  let values: [Value]

  var count: Int { values.count }
  func element(at index: Int) -> Datum { Datum(values[index]) }
}

private struct ValueMap: DatumMap {
  let object: Value.Object

  var count: Int { object.count }
  var keys: [Datum] { object.members.map { .string($0.key) } }

  func find(_ key: Datum) throws(EvaluationError) -> Datum? {
    key.string.flatMap { object.find($0) }.map(Datum.init)
  }

  func isEqual(to other: any DatumMap) -> Bool? {
    // Numbers may be equal where their texts aren't.
    (other as? ValueMap)?.object == object ? true : nil
  }
}
