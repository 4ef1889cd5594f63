import KubeAPI
import KubeSchema

/// What OpenAPI documents show of a custom kind: its schema as the definition gives it, and what all objects have.
/// Source: OpenAPI Specification 2.0 and 3.0; Kubernetes, "CustomResourceDefinitions", "Publish Validation Schema in
/// OpenAPI".
extension StructuralSchema {
  enum OpenAPIVersion {
    /// It can't tell alternatives nor what may be null, and its clients refuse what isn't among the properties.
    case second
    case third
  }

  /// The definition of a kind.
  ///
  /// - Parameter metadata: the property of that name, which refers to another definition.
  func published(
    of kind: GroupVersionKind, in version: OpenAPIVersion, metadata: Value
  ) -> Value {
    var value: Value = ["type": "object"]
    if case .object = source, !(version == .second && keepsFields) {
      value = shape(in: version, metadata)
      Self.addIdentity(to: &value, metadata)
    }
    value["x-kubernetes-group-version-kind"] = [OpenAPISchemas.kindExtension(kind)]
    return value
  }

  /// As the definition says it; a schema without a type isn't meant.
  private var keepsFields: Bool { source["x-kubernetes-preserve-unknown-fields"] == true }

  private func shape(in version: OpenAPIVersion, _ metadata: Value) -> Value {
    var value = Value.object(
      Value.Object(source.members.filter(Self.isPublished).map { ($0.key, $0.value) }))
    if value.has("properties") {
      value["properties"] = .object(
        Value.Object(properties.map { ($0.name, $0.schema.shape(in: version, metadata)) }))
    }
    value["items"] = items?.shape(in: version, metadata) ?? .null
    if value["additionalProperties"].object != nil {
      value["additionalProperties"] = additional?.shape(in: version, metadata) ?? .null
    }
    switch version {
    case .second: reduce(&value)
    case .third:
      if form == .intOrString, value["anyOf"].isNull, value["allOf"].isNull {
        value["anyOf"] = [["type": "integer"], ["type": "string"]]
      }
    }
    if isEmbedded, !(version == .second && keepsFields) {
      Self.addIdentity(to: &value, metadata)
      let required = value["required"].strings
      value["required"] = Value(required + ["kind", "apiVersion"].filter { !required.contains($0) })
    }
    return value
  }

  /// Whether a member is one of schemas that definitions may have, and well formed. Clients read the documents as a
  /// whole: one that they can't read would take all kinds from them.
  private static func isPublished(_ member: Value.Object.Member) -> Bool {
    isWellFormed(member) ?? member.key.hasPrefix("x-kubernetes-")
  }

  /// Whether one of OpenAPI's keywords has a value of its type; nil for other members.
  package static func isWellFormed(_ member: Value.Object.Member) -> Bool? {
    let value = member.value
    switch member.key {
    case "type", "title", "description", "format", "pattern": return value.string != nil
    case "nullable", "uniqueItems", "exclusiveMaximum", "exclusiveMinimum": return value.bool != nil
    case "maximum", "minimum", "multipleOf": return value.double != nil
    case "maxLength", "minLength", "maxItems", "minItems", "maxProperties", "minProperties":
      return value.integer != nil
    case "required": return value.array?.allSatisfy { $0.string != nil } ?? false
    case "enum", "allOf", "anyOf", "oneOf": return value.array != nil
    case "properties", "items", "not": return value.object != nil
    case "additionalProperties": return value.object != nil || value.bool != nil
    case "default": return true
    default: return nil
    }
  }

  /// Leaves out what version 2 can't say, and the fields of objects that may have others.
  private func reduce(_ value: inout Value) {
    for key in ["allOf", "anyOf", "oneOf", "not", "nullable"] { value.remove(key) }
    // Clients that validate by v2 refuse unknown fields in whatever has a type.
    if isNullable || keepsFields {
      value.remove("type")
      value.remove("items")
      value.remove("properties")
    }
  }

  private static func addIdentity(to value: inout Value, _ metadata: Value) {
    for name in ["apiVersion", "kind"] {
      value["properties"][name] = ["description": Descriptions.ofObject(name), "type": "string"]
    }
    value["properties"]["metadata"] = metadata
  }
}
