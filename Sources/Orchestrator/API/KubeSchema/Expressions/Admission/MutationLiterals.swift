import CEL
import KubeAPI

/// The object literals in mutation expressions, and their conversion to JSON.
///
/// A policy may be for many kinds, so `Object` and the types below it accept any fields. Their names follow the fields:
/// the value of `Object.spec`'s field `containers` is a list of `Object.spec.containers`.
struct MutationLiterals {
  private enum Limits {
    /// A short expression can repeat one large value very often. The result may be as large as a request.
    static let bytes = 3 << 20
  }

  static let object = ObjectType("Object") { _ in .dynamic }
  static let patch = ObjectType(
    "JSONPatch", fields: ["op": .string, "path": .string, "from": .string, "value": .dynamic])

  static func type(named name: String) -> ObjectType? {
    if name == patch.name { return patch }
    return name == object.name || name.hasPrefix("Object.") ? ObjectType(name) { _ in .dynamic } : nil
  }

  static let functions = FunctionTable(
    FunctionTable.kubernetesFunctions + [
      Function("jsonpatch.escapeKey", .string, gives: .string, cost: .reading(1)) { arguments, _ in
        .string(JSONPatch.escaped(arguments.text(0)))
      }
    ])

  private var bytes = 0

  /// - Parameter name: the name of the type that an object must have at this position; nil if it is unknown.
  mutating func value(of datum: Datum, expecting name: String?, depth: Int = 0) throws(MutatingPolicy.Failure) -> Value
  {
    try count(datum.string?.utf8.count ?? 0)
    guard depth < Value.Limits.objectDepth else { throw .init("the result is nested too deeply") }
    switch datum {
    case .null: return .null
    case .bool(let flag): return .bool(flag)
    case .int(let number): return .integer(number)
    case .uint(let number): return Value(number)
    case .double(let number) where number.isFinite: return Int64(exactly: number).map(Value.integer) ?? .double(number)
    case .string(let text): return .string(text)
    case .bytes(let data):
      try count(data.count)
      return .string(Base64.encode(data))
    case .duration, .timestamp: return .string(datum.plainText)
    case .list(let list):
      var elements: [Value] = []
      for index in 0..<list.count {
        elements.append(try value(of: list.element(at: index), expecting: name, depth: depth + 1))
      }
      return .array(elements)
    case .map(let map): return try value(of: map, expecting: name, depth: depth + 1)
    case .double, .optional, .type, .host: throw .init("a value of type \(datum.typeName) can't be part of an object")
    }
  }

  private mutating func value(
    of map: any DatumMap, expecting expected: String?, depth: Int
  ) throws(MutatingPolicy.Failure) -> Value {
    let own = (map as? ObjectLiteral)?.typeName
    if let own, let expected, own != expected {
      throw .init(
        "type mismatch: unexpected type name \(quoted(own)), expected \(quoted(expected)), which matches field name "
          + "path from root Object type")
    }
    // The value of a patch may be of any type.
    let name = (own ?? expected) == Self.patch.name ? nil : own ?? expected
    var object = Value.Object()
    for key in map.keys {
      guard let field = key.string else {
        throw .init("map key \(key.plainText) is of type \(key.typeName), not string")
      }
      try count(field.utf8.count)
      let member: Datum?
      do throws(EvaluationError) { member = try map.find(key) } catch { throw .init(error.message) }
      object.set(field, to: try value(of: member ?? .null, expecting: name.map { "\($0).\(field)" }, depth: depth))
    }
    return .object(object)
  }

  private mutating func count(_ length: Int) throws(MutatingPolicy.Failure) {
    bytes += length + 2
    if bytes > Limits.bytes { throw .init("the result is larger than \(Limits.bytes) bytes") }
  }
}
