import Primitives

/// A list that an expression made.
struct PlainList: DatumList {
  let all: [Datum]

  init(_ elements: [Datum]) { all = elements }

  var count: Int { all.count }
  var elements: [Datum] { all }
  func element(at index: Int) -> Datum { all[index] }
}

/// A map that an expression made, in the order in which it was written.
struct PlainMap: DatumMap {
  private(set) var entries: [(key: Datum, value: Datum)] = []
  private var places: [MapKey: Int] = [:]

  var count: Int { entries.count }
  var keys: [Datum] { entries.map(\.key) }

  func find(_ key: Datum) throws(EvaluationError) -> Datum? {
    MapKey(key).flatMap { places[$0] }.map { entries[$0].value }
  }

  /// - Throws: where the key is there already, or can't be one.
  mutating func insert(_ key: Datum, _ value: Datum) throws(EvaluationError) {
    guard let own = MapKey(key) else {
      throw EvaluationError("unsupported key type: \(key.typeName)")
    }
    guard places.updateValue(entries.count, forKey: own) == nil else {
      throw EvaluationError("Failed with repeated key")
    }
    entries.append((key, value))
  }
}

/// An object that an expression wrote down: `Point{x: 1}`.
public struct ObjectLiteral: DatumMap {
  public let typeName: String
  public private(set) var keys: [Datum] = []
  private var fields: [String: Datum] = [:]

  init(typeName: String) { self.typeName = typeName }

  public var count: Int { keys.count }
  public func find(_ key: Datum) throws(EvaluationError) -> Datum? { key.string.flatMap { fields[$0] } }

  /// Of a field that comes twice the last value counts.
  mutating func set(_ name: String, to value: Datum) {
    if fields.updateValue(value, forKey: name) == nil { keys.append(.string(name)) }
  }
}

/// What maps find members by: numbers of different types are the same key where they are equal.
private enum MapKey: Hashable {
  case bool(Bool)
  case string(ExactString)
  case int(Int64)
  case uint(UInt64)

  init?(_ datum: Datum) {
    switch datum {
    case .bool(let flag): self = .bool(flag)
    case .string(let text): self = .string(ExactString(text))
    case .int(let number): self = .int(number)
    case .uint(let number): self = Int64(exactly: number).map(Self.int) ?? .uint(number)
    case .double(let number):
      if let whole = Int64(exactly: number) {
        self = .int(whole)
      } else if let whole = UInt64(exactly: number) {
        self = .uint(whole)
      } else {
        return nil
      }
    default: return nil
    }
  }
}
