/// What is known of a value before there is one.
public indirect enum DataType: Sendable {
  /// Nothing: it is looked at when the expression is evaluated.
  case dynamic
  case null, bool, int, uint, double, string, bytes, duration, timestamp
  case list(DataType)
  case map(DataType, DataType)
  case optional(DataType)
  /// A type as a value; nil for that of any type.
  case type(DataType?)
  case object(ObjectType)
  /// A host's value, by the name of its type.
  case host(String)
  /// What a call's arguments decide. Functions number theirs from 0; each call gets numbers of its own.
  case parameter(Int)
  /// That of an expression with an error that has been reported.
  case broken

  public static let strings = DataType.list(.string)
}

/// An object whose fields are declared.
public final class ObjectType: Sendable {
  /// As errors tell it.
  public let name: String
  private let lookUp: @Sendable (String) -> DataType?

  /// - Parameter field: the type of a field; nil where there is none of that name.
  public init(_ name: String, field: @escaping @Sendable (String) -> DataType?) {
    self.name = name
    lookUp = field
  }

  public convenience init(_ name: String, fields: [String: DataType]) {
    self.init(name) { fields[$0] }
  }

  func field(_ name: String) -> DataType? { lookUp(name) }
}

extension DataType: Equatable {
  public static func == (a: DataType, b: DataType) -> Bool {
    switch (a, b) {
    case (.dynamic, .dynamic), (.null, .null), (.bool, .bool), (.int, .int), (.uint, .uint),
      (.double, .double), (.string, .string), (.bytes, .bytes), (.duration, .duration),
      (.timestamp, .timestamp), (.broken, .broken):
      true
    case (.list(let a), .list(let b)), (.optional(let a), .optional(let b)): a == b
    case (.map(let a, let c), .map(let b, let d)): a == b && c == d
    case (.type(let a), .type(let b)): a == b
    case (.object(let a), .object(let b)): a.name == b.name
    case (.host(let a), .host(let b)): a == b
    case (.parameter(let a), .parameter(let b)): a == b
    default: false
    }
  }
}

extension DataType: CustomStringConvertible {
  /// As errors tell it: `map(string, list(int))`.
  public var description: String {
    switch self {
    case .dynamic: "dyn"
    case .null: "null"
    case .bool: "bool"
    case .int: "int"
    case .uint: "uint"
    case .double: "double"
    case .string: "string"
    case .bytes: "bytes"
    case .duration: "duration"
    case .timestamp: "timestamp"
    case .list(let element): "list(\(element))"
    case .map(let key, let value): "map(\(key), \(value))"
    case .optional(let inner): "\(TypeNames.optional)(\(inner))"
    case .type(let inner): inner.map { "type(\($0))" } ?? "type"
    case .object(let type): type.name
    case .host(let name): name
    case .parameter(let number): "_var\(number)"
    case .broken: "!error!"
    }
  }

  var isDynamic: Bool { self == .dynamic || self == .broken }

  /// The types that it is made of.
  var parts: [DataType] {
    switch self {
    case .list(let inner), .optional(let inner), .type(let inner?): [inner]
    case .map(let key, let value): [key, value]
    default: []
    }
  }

  /// The type with others in the place of its parameters.
  func replacingParameters(_ replacement: (Int) -> DataType) -> DataType {
    switch self {
    case .parameter(let number): replacement(number)
    case .list(let inner): .list(inner.replacingParameters(replacement))
    case .optional(let inner): .optional(inner.replacingParameters(replacement))
    case .type(let inner?): .type(inner.replacingParameters(replacement))
    case .map(let key, let value):
      .map(key.replacingParameters(replacement), value.replacingParameters(replacement))
    default: self
    }
  }

  func mentions(_ parameter: Int) -> Bool {
    self == .parameter(parameter) || parts.contains { $0.mentions(parameter) }
  }

  /// Whether a value can be of this type, as far as it can be told without looking into it.
  func admits(_ datum: Datum) -> Bool {
    switch (self, datum) {
    case (.dynamic, _), (.parameter, _), (.null, .null), (.bool, .bool), (.int, .int),
      (.uint, .uint),
      (.double, .double), (.string, .string), (.bytes, .bytes), (.duration, .duration),
      (.timestamp, .timestamp), (.list, .list), (.map, .map), (.object, .map),
      (.optional, .optional),
      (.type, .type):
      true
    case (.host(let name), .host): datum.typeName == name
    default: false
    }
  }
}
