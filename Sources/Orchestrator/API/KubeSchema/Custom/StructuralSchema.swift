import KubeAPI

/// What the objects of a custom kind look like: a structural schema, which is a part of OpenAPI v3.
///
/// It says which fields there are (others are dropped), what fills missing ones, and which values are valid; what it
/// can't say is left to rules (`SchemaRules`). Source: Kubernetes, "Extend the Kubernetes API with
/// CustomResourceDefinitions".
public final class StructuralSchema: Sendable {
  package enum Form: String, Sendable {
    case object, array, string, integer, number, boolean
    case intOrString
    /// Nothing is said.
    case any
  }

  package let form: Form
  /// In the schema's order.
  package let properties: [(name: String, schema: StructuralSchema)]
  private let byName: [String: StructuralSchema]
  /// Of the members that aren't properties; nil where there may be none.
  package let additional: StructuralSchema?
  package let items: StructuralSchema?
  /// Schemas that only judge values: they say nothing of their own about fields and types.
  let allOf: [StructuralSchema]
  let anyOf: [StructuralSchema]
  let oneOf: [StructuralSchema]
  let not: StructuralSchema?
  /// Fields that the schema doesn't know stay. An array says it of its elements.
  let keepsUnknown: Bool
  /// A whole object of some kind: it has `apiVersion`, `kind` and `metadata` besides its properties.
  package let isEmbedded: Bool
  package let isNullable: Bool
  /// What a missing value is replaced by; null for nothing.
  let preset: Value
  /// What filling in `preset` adds to the JSON, at least.
  private let presetBytes: Int
  /// The properties that have a default.
  private let defaulted: [(name: String, schema: StructuralSchema)]
  /// The schema as it was written, for what validation asks: `minimum`, `pattern` and so on.
  package let source: Value

  /// `Value.Limits.nestingDepth` bounds the recursion, here and in every walk over the schema.
  ///
  /// - Parameter keepsUnknownEverywhere: no level of an object is pruned, whatever the schema says.
  public init(_ source: Value, keepsUnknownEverywhere: Bool = false) {
    self.source = source
    func nested(_ value: Value) -> StructuralSchema? {
      guard case .object = value else { return nil }
      return StructuralSchema(value, keepsUnknownEverywhere: keepsUnknownEverywhere)
    }
    let isIntOrString = source["x-kubernetes-int-or-string"] == true
    form = isIntOrString ? .intOrString : source["type"].string.flatMap(Form.init) ?? .any
    properties = source["properties"].members.compactMap { member in
      nested(member.value).map { (name: member.key, schema: $0) }
    }
    byName = Dictionary(
      properties.map { ($0.name, $0.schema) }, uniquingKeysWith: { first, _ in first })
    additional = nested(source["additionalProperties"])
    items = nested(source["items"])
    allOf = source["allOf"].elements.compactMap(nested)
    anyOf = source["anyOf"].elements.compactMap(nested)
    oneOf = source["oneOf"].elements.compactMap(nested)
    not = nested(source["not"])
    // Without a type there is nothing to measure fields by.
    keepsUnknown =
      keepsUnknownEverywhere || source["x-kubernetes-preserve-unknown-fields"] == true
      || source["additionalProperties"] == true || form == .any
    isEmbedded = source["x-kubernetes-embedded-resource"] == true
    isNullable = source["nullable"] == true
    preset = source["default"]
    presetBytes = preset.jsonLength(upTo: Value.Limits.requestBytes)
    defaulted = properties.filter { !$0.schema.preset.isNull }
  }

  func property(_ name: String) -> StructuralSchema? { byName[name] }

  var forbidsUnknown: Bool { source["additionalProperties"] == false }

  /// The integer that a number is, where floating point holds it exactly.
  static func integer(_ number: Double) -> Int64? { number.magnitude < 0x1p53 ? Int64(exactly: number) : nil }

  // MARK: Decoding

  package static let identity: Set<String> = ["apiVersion", "kind", "metadata"]

  /// Brings an object of the kind into its form: drops and lists what the schema doesn't know.
  ///
  /// - Throws: `SchemaError` where its metadata are none.
  func decode(_ object: Value) throws(SchemaError) -> Schema.Decoded {
    var object = object
    var unknown: [String] = []
    if !object["metadata"].isNull,
      let schema = SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta")
    {
      let metadata = try schema.decode(object["metadata"])
      object["metadata"] = metadata.value
      unknown = metadata.unknownFields.map { "metadata.\($0)" }
    }
    var pruned: [String] = []
    prune(&object, .root, &pruned, isObject: true)
    unknown += pruned.sorted()
    return Schema.Decoded(
      value: object, unknownFields: Array(unknown.prefix(Value.Limits.strictErrors)))
  }

  /// Drops from an object of the kind what the schema doesn't know.
  func dropUnknown(_ object: inout Value) {
    var unknown: [String] = []
    prune(&object, .root, &unknown, isObject: true)
  }

  /// - Parameters:
  ///   - isObject: this has `apiVersion`, `kind` and `metadata`, which aren't the schema's affair.
  ///   - isKept: this is an element of an array that preserves unknown fields.
  ///   - keepsMetadata: the metadata of embedded objects stays as it is.
  private func prune(
    _ value: inout Value, _ path: FieldPath, _ unknown: inout [String], isObject: Bool = false, isKept: Bool = false,
    keepsMetadata: Bool = false
  ) {
    let isKept = isKept || keepsUnknown
    switch value {
    case .object(let object):
      var kept = Value.Object()
      for member in object.members {
        let own = path.child(member.key)
        if isObject || isEmbedded, Self.identity.contains(member.key) {
          let isForeign = !isObject && !keepsMetadata && member.key == "metadata"
          kept.appendNew(member.key, isForeign ? Self.pruneMetadata(member.value, own, &unknown) : member.value)
          continue
        }
        guard let schema = property(member.key) ?? additional else {
          // Validation refuses what is forbidden, so it must see it.
          if isKept || forbidsUnknown {
            kept.appendNew(member.key, member.value)
          } else if unknown.count < FieldErrors.Limits.collected {
            unknown.append(own.description)
          }
          continue
        }
        var item = member.value
        // Null stands for a value only where the schema allows it. A map keeps its key for the default.
        if item.isNull, !schema.isNullable, schema.preset.isNull || schema !== additional { continue }
        schema.prune(&item, own, &unknown, keepsMetadata: keepsMetadata)
        kept.appendNew(member.key, item)
      }
      value = .object(kept)
    case .array(var elements):
      guard let items else { return }
      value = .null
      for index in elements.indices {
        items.prune(&elements[index], path.index(index), &unknown, isKept: isKept, keepsMetadata: keepsMetadata)
      }
      value = .array(elements)
    case .double(let number):
      // Go writes 1.0 as 1, and its clients can't read the former into an integer.
      if let integer = Self.integer(number) { value = .integer(integer) }
    default: return
    }
  }

  /// The metadata of an object in an object. What is none at all stays, for validation to refuse.
  private static func pruneMetadata(_ metadata: Value, _ path: FieldPath, _ unknown: inout [String]) -> Value {
    guard let schema = SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta"),
      let decoded = try? schema.decode(metadata.isNull ? [:] : metadata)
    else { return metadata }
    if unknown.count < FieldErrors.Limits.collected { unknown += decoded.unknownFields.map { "\(path).\($0)" } }
    return decoded.value
  }

  // MARK: Defaults

  /// What is wrong with the value that stands for a missing one: it must be what the schema wants of any other.
  package func presetProblems(_ path: FieldPath) -> [FieldError] {
    if preset.isNull { return [] }
    var value = preset
    var unknown: [String] = []
    // Embedded metadata may have fields of a later version of Kubernetes. They are dropped when the default is applied.
    prune(&value, path, &unknown, keepsMetadata: true)
    guard unknown.isEmpty else { return [.invalid(path, preset, "must not have unknown fields")] }
    return validate(preset, .root).map { $0.placed(below: path) }
  }

  /// Fills in what is missing, and what is null where it may not be.
  ///
  /// A default is added once for each element of a list, and may have lists with defaults in it.
  ///
  /// - Returns: false where it stopped because it had added more than `Value.Limits.requestBytes`.
  @discardableResult
  func applyDefaults(_ value: inout Value) -> Bool {
    var budget = Value.Limits.requestBytes
    applyDefaults(&value, &budget, isRoot: true)
    return budget >= 0
  }

  private func applyDefaults(_ value: inout Value, _ budget: inout Int, isRoot: Bool = false) {
    if budget < 0 { return }
    if value.isNull, !isNullable, !preset.isNull {
      value = preset
      budget -= presetBytes
    }
    switch value {
    case .object:
      for (name, schema) in defaulted where !value.has(name) {
        value[name] = schema.preset
        budget -= name.utf8.count + 3 + schema.presetBytes
      }
      guard case .object(var object) = value else { return }
      value = .null
      object.mutateValues { key, member in
        if let schema = property(key) ?? additional { schema.applyDefaults(&member, &budget) }
      }
      value = .object(object)
      if isEmbedded, !isRoot, value["metadata"].object != nil {
        var unknown: [String] = []
        value["metadata"] = Self.pruneMetadata(value["metadata"], .root, &unknown)
      }
    case .array(var elements):
      guard let items else { return }
      value = .null
      for index in elements.indices { items.applyDefaults(&elements[index], &budget) }
      value = .array(elements)
    default: return
    }
  }
}

extension FieldError {
  /// Gives the error of a value that was validated alone its path in the whole.
  func placed(below path: FieldPath) -> FieldError {
    let isWhole: Bool = field.isEmpty || field == FieldPath.missing.description
    let place: String = isWhole ? "\(path)" : "\(path)\(field.hasPrefix("[") ? "" : ".")\(field)"
    return FieldError(type: type, field: place, shown: shown, detail: detail)
  }
}
