import CEL
import KubeAPI

// What rules see of an object: its fields as far as the schema knows them, in the types that it gives them. Source:
// Kubernetes, "Extend the Kubernetes API with CustomResourceDefinitions", "Validation functions" and "Type system".

extension StructuralSchema {
  /// The version of Kubernetes whose semantics the rules have while this task validates a custom resource. Schemas
  /// can't hold it, because they outlive a raise of the version.
  @TaskLocal package static var ruleVersion: KubernetesVersion = .oldest

  /// What every object has, declared or not.
  private static let everyObject = StructuralSchema([
    "type": "object",
    "properties": [
      "apiVersion": ["type": "string"], "kind": ["type": "string"],
      "metadata": [
        "type": "object",
        "properties": ["name": ["type": "string"], "generateName": ["type": "string"]],
      ],
    ],
  ])

  /// The schema of a field that rules can see.
  ///
  /// - Parameter isObject: this is a whole object, with a name of its own.
  func visible(_ field: String, isObject: Bool) -> StructuralSchema? {
    if isObject, let own = Self.everyObject.property(field) { return own }
    return property(field)
  }

  // MARK: Types

  /// The type of values, for expressions; nil for what they don't see.
  ///
  /// - Parameter name: how errors call it.
  package func dataType(_ name: String, isObject: Bool = false) -> DataType? {
    switch form {
    case .intOrString: return .dynamic
    case .boolean: return .bool
    case .integer: return .int
    case .number: return .double
    case .any: return isObject || isEmbedded ? objectType(name, isObject: true) : nil
    case .array:
      return items?.dataType("\(name).@idx", isObject: items?.isEmbedded ?? false).map(
        DataType.list)
    case .string:
      switch source["format"].string {
      case "byte": return .bytes
      case "duration": return .duration
      case "date", "date-time": return .timestamp
      default: return .string
      }
    case .object:
      if let additional {
        return additional.dataType("\(name).@elem", isObject: additional.isEmbedded)
          .map { .map(.string, $0) }
      }
      return objectType(name, isObject: isObject || isEmbedded)
    }
  }

  /// - Parameter metadata: the type of that field, for expressions that see more than the names in it.
  package func objectType(_ name: String, isObject: Bool, metadata: DataType? = nil) -> DataType {
    .object(
      ObjectType(name) { [self] field in
        if field == "metadata", let metadata { return metadata }
        let own = FieldEscape.unescape(field)
        guard FieldEscape.escape(own) == field || FieldEscape.words.contains(field),
          let schema = visible(own, isObject: isObject)
        else { return nil }
        return schema.dataType("\(name).\(field)", isObject: schema.isEmbedded)
      })
  }

  // MARK: Values

  /// A value as rules see it.
  func datum(_ value: Value, isObject: Bool = false) -> Datum {
    switch (form, value) {
    case (.number, .integer(let number)): return .double(Double(number))
    case (.integer, .double(let number)): return .int(Int64(exactly: number) ?? 0)
    case (.array, .array(let elements)):
      guard let items else { return Datum(value) }
      return .list(SchemaList(.values(elements, items), self))
    case (_, .object(let object)):
      return .map(SchemaObject(object: object, schema: self, isObject: isObject || isEmbedded))
    case (.string, .string(let text)):
      return Self.text(text, source["format"].string) ?? Datum(value)
    default: return Datum(value)
    }
  }

  private static func text(_ text: String, _ format: String?) -> Datum? {
    switch format {
    case "byte": Base64.decode(text).map(Datum.bytes)
    case "duration": Datum.duration(text)
    case "date": Moment("\(text)T00:00:00Z").map(Datum.timestamp)
    case "date-time": Moment(text).map(Datum.timestamp)
    default: nil
    }
  }
}

/// An object or a map, whose members are found where they lie.
private struct SchemaObject: DatumMap {
  let object: Value.Object
  let schema: StructuralSchema
  let isObject: Bool

  var count: Int { object.count }

  var keys: [Datum] {
    object.members.compactMap { member in
      if schema.additional != nil { return .string(member.key) }
      if member.value.isNull || schema.visible(member.key, isObject: isObject) == nil { return nil }
      return FieldEscape.escape(member.key).map(Datum.string)
    }
  }

  func find(_ key: Datum) throws(EvaluationError) -> Datum? {
    guard let name = key.string else { return nil }
    if let additional = schema.additional {
      return object.find(name).map { additional.datum($0, isObject: additional.isEmbedded) }
    }
    // A field that is null is none.
    let own = FieldEscape.unescape(name)
    guard let value = object.find(own), !value.isNull,
      let schema = schema.visible(own, isObject: isObject)
    else { return nil }
    return schema.datum(value)
  }

  /// Fields that rules don't see make objects different, too.
  func isEqual(to other: any DatumMap) -> Bool? {
    guard let other = other as? SchemaObject else { return nil }
    if object == other.object { return true }
    return schema.keepsUnknown ? false : nil
  }
}

/// A list. Where its elements have an identity (`x-kubernetes-list-type`), their order doesn't matter, and none is
/// there twice.
private struct SchemaList: DatumList {
  enum Elements {
    /// As they lie in the object.
    case values([Value], StructuralSchema)
    /// As an expression put them together.
    case data([Datum])
  }

  private let all: Elements
  /// The fields that make an element's identity; none for a set, where the element is it. Nil for an ordinary list.
  private let keys: [String]?

  private init(_ all: Elements, keys: [String]?) {
    self.all = all
    self.keys = keys
  }

  init(_ all: Elements, _ schema: StructuralSchema) {
    let keys = schema.source["x-kubernetes-list-map-keys"].strings
    switch schema.source["x-kubernetes-list-type"] {
    case "map": self.init(all, keys: keys.compactMap(FieldEscape.escape))
    case "set": self.init(all, keys: [])
    default: self.init(all, keys: nil)
    }
  }

  var count: Int {
    switch all {
    case .values(let values, _): values.count
    case .data(let data): data.count
    }
  }

  func element(at index: Int) -> Datum {
    switch all {
    case .values(let values, let schema): schema.datum(values[index], isObject: schema.isEmbedded)
    case .data(let data): data[index]
    }
  }

  private static func identity(of element: Datum, _ keys: [String]) -> [String] {
    guard case .map(let map) = element, !keys.isEmpty else { return [element.identity] }
    return keys.map { (try? map.find(.string($0)))?.identity ?? "" }
  }

  func isEqual(to other: any DatumList) throws(EvaluationError) -> Bool? {
    guard let keys else { return nil }
    var own: [[String]: Datum] = [:]
    for element in elements { own[Self.identity(of: element, keys)] = element }
    for element in other.elements {
      guard let found = own[Self.identity(of: element, keys)], try found.isEqual(to: element) else {
        return false
      }
    }
    // Before 1.37, the set [1, 2] equals [1, 1].
    guard StructuralSchema.ruleVersion.has(.exactUnorderedListEquality) else { return true }
    return Set(other.elements.map { Self.identity(of: $0, keys) }).count == own.count
  }

  /// Elements that are in both are those of the other list, in this one's places.
  func joined(with other: any DatumList) -> (any DatumList)? {
    guard let keys else { return nil }
    var places: [[String]: Int] = [:]
    var all: [Datum] = []
    for element in elements + other.elements {
      let identity = Self.identity(of: element, keys)
      if let place = places[identity] {
        all[place] = element
      } else {
        places[identity] = all.count
        all.append(element)
      }
    }
    return SchemaList(.data(all), keys: keys)
  }
}

extension Datum {
  /// A text that simple values have in common only where they are equal.
  fileprivate var identity: String {
    switch self {
    case .string(let text): "\"\(text)"
    case .int(let number): "\(number)"
    case .double(let number): Int64(exactly: number).map { "\($0)" } ?? "\(number)"
    case .bool(let flag): "\(flag)"
    default: "\(self)"
    }
  }
}
