import KubeAPI

/// Why a value can't be what its schema says, in the words of Go's JSON decoder, which clients of
/// Kubernetes know: `json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas
/// of type int32`.
public struct SchemaError: Error, Equatable, Sendable, CustomStringConvertible {
  public let message: String
  /// The same of an object that a strategic merge patch made. Kubernetes reads it without JSON in between, and says
  /// it in other words: `cannot restore map from string`.
  public let patchMessage: String

  public init(message: String, patchMessage: String? = nil) {
    self.message = message
    self.patchMessage = patchMessage ?? message
  }
  public var description: String { message }
}

extension Schema {
  /// A value that has the schema's form.
  public struct Decoded: Sendable {
    public var value: Value
    /// Paths of fields that the schema doesn't know; they were pruned. At most
    /// `Value.Limits.strictErrors` are listed.
    public var unknownFields: [String]
  }

  /// Brings what a client sent into the schema's form, as decoding into a struct and encoding again
  /// would:
  ///
  /// - Unknown fields are pruned and listed.
  /// - Members that are null, and optional lists and maps that are empty, are dropped; so are zeros that mean no more
  ///   than a missing field, except in a status.
  /// - Times become UTC, the quantities of resource maps canonical (rounded up to thousandths),
  ///   numbers in place of quantities text. Base64 loses its line ends.
  ///
  /// - Throws: `SchemaError` at the first value of a wrong type.
  public func decode(_ value: Value, at version: KubernetesVersion = .newest) throws(SchemaError) -> Decoded {
    var decoder = SchemaDecoder(catalog: catalog, version: version)
    let changed = try decoder.decode(value, as: .object(id), in: type)
    return Decoded(value: changed ?? value, unknownFields: decoder.unknownFields)
  }
}

/// Its functions return `.none` for a value that has the schema's form already. Most of a patched object has, and keeps
/// its storage: later steps then compare it with the old object by address.
private struct SchemaDecoder {
  let catalog: SchemaCatalog
  let version: KubernetesVersion
  private var keepsZeros = false
  var unknownFields: [String] = []
  private var path: [Step] = []

  private enum Step {
    case field(String)
    case key(String)
    case index(Int)
  }

  init(catalog: SchemaCatalog, version: KubernetesVersion) { (self.catalog, self.version) = (catalog, version) }

  /// - Parameter owner: the type whose field this is, for messages.
  mutating func decode(
    _ value: Value, as type: FieldType, in owner: TypeSchema
  ) throws(SchemaError) -> Value? {
    switch type {
    case .any: break
    case .string:
      guard case .string = value else { throw mismatch(value, "string", owner) }
    case .bool:
      guard case .bool = value else { throw mismatch(value, "bool", owner) }
    case .int32:
      guard case .integer(let number) = value, Int32(exactly: number) != nil else {
        throw mismatch(value, "int32", owner, showsNumber: true)
      }
    case .int64:
      guard case .integer = value else { throw mismatch(value, "int64", owner, showsNumber: true) }
    case .double:
      guard value.double != nil else { throw mismatch(value, "float64", owner) }
    case .bytes:
      guard case .string(let text) = value else { throw mismatch(value, "[]uint8", owner) }
      guard let bytes = Base64.decode(text) else {
        throw SchemaError(message: "illegal base64 data at input byte \(Base64.firstInvalidByte(of: text) ?? 0)")
      }
      // Line ends are no part of the data, and not every client skips them.
      if text.utf8.count != (bytes.count + 2) / 3 * 4 { return .string(Base64.encode(bytes)) }
    case .time, .microTime:
      guard case .string(let text) = value else {
        throw SchemaError(
          message: "json: cannot unmarshal \(kind(of: value)) into Go value of type string")
      }
      do {
        let time = try Timestamp(text)
        // A time of its form's length in UTC is in that form: writing it anew would take longer than reading it.
        let length = type == .time ? 20 : 27
        if text.utf8.count == length, text.utf8.last == UInt8(ascii: "Z") { return .none }
        return .string(type == .time ? time.description : time.microDescription)
      } catch {
        throw SchemaError(message: error.message)
      }
    case .quantity:
      let text = Value.string(try quantityText(value))
      if text != value { return .some(text) }
    case .intOrString:
      switch value {
      case .string: break
      case .integer(let number) where Int32(exactly: number) != nil: break
      default:
        throw SchemaError(
          message: "json: cannot unmarshal \(kind(of: value, showsNumber: true)) into Go value of "
            + "type int32")
      }
    case .array(let element):
      guard case .array(var elements) = value else { throw mismatch(value, goName(of: type), owner) }
      var isChanged = false
      for index in elements.indices {
        path.append(.index(index))
        if let changed = try decodeElement(elements[index], as: element, in: owner) {
          elements[index] = changed
          isChanged = true
        }
        path.removeLast()
      }
      if isChanged { return .array(elements) }
    case .map(let element): return try decodeMap(value, of: element, in: owner)
    case .object(let id): return try decodeObject(value, as: catalog[id], in: owner)
    }
    return .none
  }

  /// Decodes an element of a list or map, where null stands for zero.
  private mutating func decodeElement(
    _ value: Value, as type: FieldType, in owner: TypeSchema
  ) throws(SchemaError) -> Value? {
    guard value.isNull else { return try decode(value, as: type, in: owner) }
    let zero = zero(of: type)
    return .some(try decode(zero, as: type, in: owner) ?? zero)
  }

  private mutating func decodeMap(
    _ value: Value, of element: FieldType, in owner: TypeSchema
  ) throws(SchemaError) -> Value? {
    guard case .object(var object) = value else { throw mismatch(value, goName(of: .map(element)), owner) }
    var isChanged = false
    for position in 0..<object.count {
      let member = object.members[position]
      path.append(.key(member.key))
      var changed = try decodeElement(member.value, as: element, in: owner)
      path.removeLast()
      if case .quantity = element, let quantity = (changed ?? member.value).quantity {
        let canonical = Value(quantity.roundedUpToMilli())
        changed = canonical == member.value ? .none : .some(canonical)
      }
      guard let changed else { continue }
      object.replaceValue(at: position, by: changed)
      isChanged = true
    }
    return isChanged ? .some(.object(object)) : .none
  }

  private mutating func decodeObject(
    _ value: Value, as type: TypeSchema, in owner: TypeSchema
  ) throws(SchemaError) -> Value? {
    guard case .object(var object) = value else { throw mismatch(value, "v1.\(type.goName)", owner) }
    var (isChanged, hasDropped) = (false, false)
    for position in 0..<object.count {
      guard let changed = try decodeMember(object.members[position], of: type) else { continue }
      object.replaceValue(at: position, by: changed)
      isChanged = true
      if changed.isNull { hasDropped = true }
    }
    if hasDropped { object.removeAll { $0.value.isNull } }
    return isChanged ? .some(.object(object)) : .none
  }

  /// - Returns: null for a member that is to be dropped.
  private mutating func decodeMember(_ member: Value.Object.Member, of type: TypeSchema) throws(SchemaError) -> Value? {
    guard let field = type.field(member.key), field.exists(in: version) else {
      noteUnknown(member.key)
      return .some(.null)
    }
    if member.value.isNull { return .some(.null) }
    var changed = Value?.none
    if case .string = field.type, case .string = member.value {
      // Half of all members, and nothing to check.
    } else {
      // Statuses stay as they are told: who tells them compares them with the next one.
      let isStatus = path.isEmpty && member.key == "status"
      if isStatus { keepsZeros = true }
      path.append(.field(member.key))
      changed = try decode(member.value, as: field.type, in: type)
      path.removeLast()
      if isStatus { keepsZeros = false }
    }
    switch field.type {
    case .array, .map: if !field.isRequired, (changed ?? member.value).isEmpty { return .some(.null) }
    default: if field.omitsZero, !keepsZeros, (changed ?? member.value).isZero { return .some(.null) }
    }
    return changed
  }

  // MARK: Scalars

  private func quantityText(_ value: Value) throws(SchemaError) -> String {
    let text: String
    switch value {
    case .string(let own): text = own
    case .integer(let number): return Quantity(number).description
    case .double(let number): text = number.description
    default: throw SchemaError(message: QuantityError.malformed.message)
    }
    do {
      let quantity = try Quantity(text)
      if case .string = value { return text }
      return quantity.description
    } catch {
      throw SchemaError(message: error.message)
    }
  }

  /// What Go makes of null inside a list or map.
  private func zero(of type: FieldType) -> Value {
    switch type {
    case .string, .bytes: ""
    case .bool: false
    case .int32, .int64, .intOrString: 0
    case .double: 0.0
    case .quantity: "0"
    case .array: []
    case .map, .object: [:]
    case .any, .time, .microTime: nil
    }
  }

  // MARK: Messages

  private mutating func noteUnknown(_ key: String) {
    guard unknownFields.count < Value.Limits.strictErrors else { return }
    var text = ""
    for step in path + [.field(key)] {
      switch step {
      case .field(let name), .key(let name): text += text.isEmpty ? name : ".\(name)"
      case .index(let index): text += "[\(index)]"
      }
    }
    unknownFields.append(text.abbreviatedPath)
  }

  private func kind(of value: Value, showsNumber: Bool = false) -> String {
    switch value {
    case .null: "null"
    case .bool: "bool"
    case .integer, .double: showsNumber ? "number \(value.jsonString)" : "number"
    case .string: "string"
    case .array: "array"
    case .object: "object"
    }
  }

  private func mismatch(
    _ value: Value, _ expected: String, _ owner: TypeSchema, showsNumber: Bool = false
  ) -> SchemaError {
    // Go's path names struct fields only, without indexes and map keys.
    let fields = path.compactMap { if case .field(let name) = $0 { name } else { nil } }
    let place =
      fields.isEmpty
      ? "value" : "struct field \(owner.goName).\(fields.joined(separator: "."))"
    return SchemaError(
      message: "json: cannot unmarshal \(kind(of: value, showsNumber: showsNumber)) into Go "
        + "\(place) of type \(expected)",
      patchMessage: restoration(of: value, expected))
  }

  /// - Returns: nil where there are no other words for it.
  private func restoration(of value: Value, _ expected: String) -> String? {
    let given: String
    switch value {
    case .null: return nil
    case .bool: given = "bool"
    case .integer: given = "int64"
    case .double: given = "float64"
    case .string: given = "string"
    case .array: given = "slice"
    case .object: given = "map"
    }
    if expected.hasPrefix("map[") { return "cannot restore map from \(given)" }
    if expected.hasPrefix("[]") { return "cannot restore slice from \(given)" }
    if expected.hasPrefix("v1.") { return "cannot restore struct from: \(given)" }
    switch (value, expected) {
    case (.integer, "string"), (.double, "int32"), (.double, "int64"):
      return "cannot convert \(given) to \(expected)"
    case (.integer, "int32"), (.integer, "int64"): return nil
    default: return "unrecognized type: \(expected)"
    }
  }

  private func goName(of type: FieldType) -> String {
    switch type {
    case .string: "string"
    case .bool: "bool"
    case .int32: "int32"
    case .int64: "int64"
    case .double: "float64"
    case .bytes: "[]uint8"
    case .time: "v1.Time"
    case .microTime: "v1.MicroTime"
    case .quantity: "resource.Quantity"
    case .intOrString: "intstr.IntOrString"
    case .any: "interface {}"
    case .object(let id): "v1.\(catalog[id].goName)"
    case .array(let element): "[]\(goName(of: element))"
    case .map(let element): "map[string]\(goName(of: element))"
    }
  }
}
