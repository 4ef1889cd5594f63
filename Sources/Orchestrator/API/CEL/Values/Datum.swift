/// What expressions compute with.
///
/// Lists and maps are looked at through small protocols, so that an expression over a large object reads the few
/// members that it names where they lie, and copies nothing.
public enum Datum: Sendable {
  case null
  case bool(Bool)
  case int(Int64)
  case uint(UInt64)
  case double(Double)
  case string(String)
  case bytes([UInt8])
  case duration(nanoseconds: Int64)
  case timestamp(Moment)
  case list(any DatumList)
  case map(any DatumMap)
  /// A value that may be missing.
  indirect case optional(Datum?)
  /// A type as a value, by its name.
  case type(String)
  /// Something that only the host's functions can do something with.
  case host(any HostDatum)

  /// A duration as Go writes it, `1h30m`; nil for what is none.
  public static func duration(_ text: String) -> Datum? {
    Span.parse(text).map { .duration(nanoseconds: $0) }
  }

  public static func list(of elements: [Datum]) -> Datum { .list(PlainList(elements)) }
  public static func strings(_ texts: some Sequence<String>) -> Datum {
    .list(of: texts.map(Datum.string))
  }
}

/// The elements of a list.
public protocol DatumList: Sendable {
  var count: Int { get }
  /// - Parameter index: less than `count`.
  func element(at index: Int) -> Datum
  /// This list and another one behind it, where that isn't one after the other; nil where it is.
  func joined(with other: any DatumList) -> (any DatumList)?
  /// Whether the lists are equal, where that isn't element by element; nil where it is.
  func isEqual(to other: any DatumList) throws(EvaluationError) -> Bool?
}

extension DatumList {
  public func joined(with other: any DatumList) -> (any DatumList)? { nil }
  public func isEqual(to other: any DatumList) throws(EvaluationError) -> Bool? { nil }

  /// All elements.
  public var elements: [Datum] { (0..<count).map(element) }
}

/// The members of a map or an object.
public protocol DatumMap: Sendable {
  var count: Int { get }
  var keys: [Datum] { get }
  /// - Returns: nil where there is no such member.
  /// - Throws: where the member has to be computed first, and can't be.
  func find(_ key: Datum) throws(EvaluationError) -> Datum?
  /// For `in`. A map that finds a default for every key contains only its own.
  func contains(_ key: Datum) throws(EvaluationError) -> Bool
  /// Whether the maps are equal, where that can be told without looking at each member; nil where it can't.
  func isEqual(to other: any DatumMap) -> Bool?
}

extension DatumMap {
  public func contains(_ key: Datum) throws(EvaluationError) -> Bool { try find(key) != nil }
  public func isEqual(to other: any DatumMap) -> Bool? { nil }
}

/// A value of the host's own.
public protocol HostDatum: Sendable {
  /// The type's name, as `type()` tells it.
  static var name: String { get }
  func isEqual(to other: any HostDatum) -> Bool
}

extension HostDatum {
  fileprivate var typeName: String { Self.name }
}

/// Why an expression has no value. The texts are those that cel-go has.
public struct EvaluationError: Error, Sendable, Equatable, CustomStringConvertible {
  public let message: String
  /// The work that was granted is used up: nothing makes good for this one, not even `||`.
  public let isOverBudget: Bool
  /// No overload of a function takes the arguments' types.
  public private(set) var isMissingOverload: Bool = false

  public init(_ message: String) {
    self.message = message
    isOverBudget = false
  }

  private init(overBudget message: String) {
    self.message = message
    isOverBudget = true
  }

  public var description: String { message }

  static let overBudget = EvaluationError(
    overBudget: "operation cancelled: actual cost limit exceeded")

  static func noSuchKey(_ key: Datum) -> EvaluationError {
    EvaluationError("no such key: \(key.plainText)")
  }
  static func noSuchOverload(_ function: String, _ arguments: [Datum]) -> EvaluationError {
    let types = arguments.map(\.typeName).joined(separator: ", ")
    return noSuchOverload(": \(function)(\(types))")
  }
  static func noSuchOverload(_ detail: String = "") -> EvaluationError {
    var error = EvaluationError("no such overload" + detail)
    error.isMissingOverload = true
    return error
  }
  static func conversion(from datum: Datum, to type: String) -> EvaluationError {
    EvaluationError("type conversion error from '\(datum.typeName)' to '\(type)'")
  }
  static let integerOverflow = EvaluationError("integer overflow")
  static let unsignedOverflow = EvaluationError("unsigned integer overflow")
}

extension Datum {
  /// The name of the value's type, as `type()` tells it.
  public var typeName: String {
    switch self {
    case .null: "null_type"
    case .bool: "bool"
    case .int: "int"
    case .uint: "uint"
    case .double: "double"
    case .string: "string"
    case .bytes: "bytes"
    case .duration: TypeNames.duration
    case .timestamp: TypeNames.timestamp
    case .list: "list"
    case .map: "map"
    case .optional: TypeNames.optional
    case .type: "type"
    case .host(let datum): datum.typeName
    }
  }

  public var string: String? {
    if case .string(let text) = self { text } else { nil }
  }
  public var int: Int64? {
    if case .int(let number) = self { number } else { nil }
  }
  public var bool: Bool? {
    if case .bool(let flag) = self { flag } else { nil }
  }
  public var list: (any DatumList)? {
    if case .list(let list) = self { list } else { nil }
  }

  /// How much there is of it: characters, bytes, elements, members; 1 of everything else.
  var size: Int {
    switch self {
    case .string(let text): text.unicodeScalars.count
    case .bytes(let bytes): bytes.count
    case .list(let list): list.count
    case .map(let map): map.count
    default: 1
    }
  }

  /// False, zero, empty or missing.
  var isZero: Bool {
    switch self {
    case .null: true
    case .bool(let flag): !flag
    case .int(let number): number == 0
    case .uint(let number): number == 0
    case .double(let number): number == 0
    case .duration(let nanoseconds): nanoseconds == 0
    case .timestamp(let moment): moment == Moment.zero
    case .string, .bytes, .list, .map: size == 0
    case .optional(let inner): inner.map(\.isZero) ?? true
    case .type, .host: false
    }
  }
}

enum TypeNames {
  static let duration = "google.protobuf.Duration"
  static let timestamp = "google.protobuf.Timestamp"
  static let optional = "optional_type"
}
