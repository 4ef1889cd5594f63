import KubeAPI

extension StructuralSchema {
  /// The types of a custom kind, for what walks objects beside their types: server-side apply. OpenAPI shows the schema
  /// itself (`published`), and takes the list from here.
  ///
  /// They stand behind the built-in ones, some of which they use.
  func catalog(of kind: GroupVersionKind, listKind: String) -> SchemaCatalog {
    var builder = CatalogBuilder()
    builder.add(self, kind, listKind: listKind)
    return SchemaCatalog(types: builder.types)
  }
}

private struct CatalogBuilder {
  var types = SchemaCatalog.kubernetes.types

  /// Adds a kind and its list. Names are the published ones: `com.example.stable.v1.CronTab`.
  mutating func add(_ schema: StructuralSchema, _ kind: GroupVersionKind, listKind: String) {
    let home = (kind.group.split(separator: ".").reversed() + [kind.version[...]]).joined(separator: ".")
    let name = "\(home).\(kind.kind)"
    let object = add(name, schema, kind: kind)
    let list = TypeSchema(
      name: "\(home).\(listKind)", kind: GroupVersionKind(kind.groupVersion, listKind),
      fields: identity("meta.v1.ListMeta") + [
        FieldSchema(name: "items", type: .array(.object(object)), isRequired: true)
      ])
    types.append(list)
  }

  private func identity(_ metadata: String) -> [FieldSchema] {
    let index = types.firstIndex { $0.name == metadata }
    return [
      FieldSchema(name: "apiVersion", type: .string), FieldSchema(name: "kind", type: .string),
      FieldSchema(name: "metadata", type: index.map { .object(TypeID(index: $0)) } ?? .any),
    ]
  }

  private mutating func add(
    _ name: String, _ schema: StructuralSchema, kind: GroupVersionKind? = nil
  ) -> TypeID {
    let required = Set(schema.source["required"].strings)
    var fields = kind == nil && !schema.isEmbedded ? [] : identity("meta.v1.ObjectMeta")
    let known = Set(fields.map(\.name))
    for (property, own) in schema.properties where !known.contains(property) {
      let isMap = own.source["x-kubernetes-list-type"] == "map"
      fields.append(
        FieldSchema(
          name: property, type: type("\(name).\(property)", own),
          isRequired: required.contains(property),
          listType: isMap ? .map : own.source["x-kubernetes-list-type"] == "set" ? .set : .atomic,
          mapKeys: isMap ? own.source["x-kubernetes-list-map-keys"].strings : [],
          isAtomic: own.source["x-kubernetes-map-type"] == "atomic"))
    }
    types.append(TypeSchema(name: name, kind: kind, fields: fields, keepsUnknown: schema.keepsUnknown))
    return TypeID(index: types.count - 1)
  }

  private mutating func type(_ name: String, _ schema: StructuralSchema) -> FieldType {
    switch schema.form {
    case .any: return .any
    case .string: return .string
    case .integer: return .int64
    case .number: return .double
    case .boolean: return .bool
    case .intOrString: return .intOrString
    case .array: return .array(schema.items.map { type(name, $0) } ?? .any)
    case .object:
      if schema.isEmbedded { return .object(add(name, schema)) }
      if schema.keepsUnknown, schema.properties.isEmpty { return .any }
      if let additional = schema.additional { return .map(type(name, additional)) }
      return .object(add(name, schema))
    }
  }
}
