import KubeAPI
import KubeSchema

/// A pod template as Kubernetes 1.34 writes it after reading it into its Go types, with sorted keys.
///
/// Templates that mean the same are equal in this form, whichever server or controller stored them.
enum CanonicalTemplate {
  /// By type, the optional field that Go writes as null when it isn't set.
  private static let nulls: [String: String] = [
    "core.v1.ProjectedVolumeSource": "sources", "core.v1.TypedLocalObjectReference": "apiGroup",
    "core.v1.TypedObjectReference": "apiGroup",
  ]

  /// - Parameter format: one for all quantities, so that `1Ki` equals `1024`. Go keeps each quantity's own.
  static func of(_ template: Value, quantitiesAs format: Quantity.Format? = nil) -> Value {
    canonical(Schema.podTemplate.current(template), as: .object(Schema.podTemplate.id), format)
  }

  private static func canonical(_ value: Value, as type: FieldType, _ format: Quantity.Format?) -> Value {
    if value.isNull { return value }
    switch type {
    case .quantity:
      return value.quantity.map { Value(Quantity(nanoUnits: $0.nanoUnits, format: format ?? $0.format)) } ?? value
    case .array(let element): return .array(value.elements.map { canonical($0, as: element, format) })
    case .map(let element): return sorted(value, format) { _ in element }
    case .object(let id):
      let schema = SchemaCatalog.kubernetes[id]
      var value = value
      for field in schema.fields where field.isRequired && !field.omitsZero && !value.has(field.name) {
        switch field.type {
        case .string: value[field.name] = ""
        case .int32, .int64: value[field.name] = 0
        case .object: value[field.name] = [:]
        default: break
        }
      }
      if let name = nulls[schema.name], !value.has(name) { value.set(name, to: .null) }
      return sorted(value, format) { schema.field($0)?.type ?? .any }
    default: return value
    }
  }

  private static func sorted(_ object: Value, _ format: Quantity.Format?, type: (String) -> FieldType) -> Value {
    let members = object.members.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
    return .object(Value.Object(members.map { ($0.key, canonical($0.value, as: type($0.key), format)) }))
  }
}
