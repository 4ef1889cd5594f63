import KubeAPI

/// Makes resources of the definitions that users give: the kinds behind a CustomResourceDefinition.
public enum CustomResource {
  /// The resources of several definitions in the order of discovery: by group, then by name. Of several kinds with one
  /// short name, clients take the first.
  ///
  /// - Parameter kinds: the resources of each definition.
  public static func inDiscoveryOrder(_ kinds: [[ResourceDefinition]]) -> [ResourceDefinition] {
    func place(_ versions: [ResourceDefinition]) -> (String, String) {
      (versions.first?.kind.group ?? "", versions.first?.plural ?? "")
    }
    return kinds.sorted { place($0) < place($1) }.flatMap { $0 }
  }

  /// A custom kind in the version in which its objects are stored, whether that is served or not; nil where another kind
  /// has its names.
  public static func stored(by definition: Value) -> ResourceDefinition? {
    let view = CustomResourceDefinitionView(definition)
    guard view.condition("Established")?["status"] != "False",
      let version = view.versions.first(where: { $0["storage"] == true })
    else { return nil }
    return resource(view, version, CustomVersions(view, isForStrandedObjects: false))
  }

  /// The resources of a definition, one for each version that is served, in the order of preference; none where another
  /// kind has its names.
  public static func resources(of definition: Value) -> [ResourceDefinition] {
    resources(of: definition, isForStrandedObjects: false)
  }

  static func resources(of definition: Value, isForStrandedObjects: Bool) -> [ResourceDefinition] {
    let view = CustomResourceDefinitionView(definition)
    if view.condition("Established")?["status"] == "False" { return [] }
    let versions: CustomVersions = CustomVersions(view, isForStrandedObjects: isForStrandedObjects)
    return view.versions.filter { $0["served"] == true }
      .sorted { isPreferred($0["name"].string ?? "", to: $1["name"].string ?? "") }
      .map { resource(view, $0, versions) }
  }

  private static func resource(
    _ view: CustomResourceDefinitionView, _ version: Value, _ versions: CustomVersions
  ) -> ResourceDefinition {
    let name = version["name"].string ?? ""
    let kind = GroupVersionKind(group: view.group, version: name, kind: view.kind)
    let declared: StructuralSchema = versions.schema(of: kind.apiVersion) ?? StructuralSchema(.null)
    let structure: StructuralSchema =
      versions.isForStrandedObjects ? StructuralSchema(declared.source, keepsUnknownEverywhere: true) : declared
    let names = view.names
    let hasStatus = !version["subresources"]["status"].isNull
    let catalog = structure.catalog(of: kind, listKind: view.listKind)
    guard let schema = catalog.schema(for: kind) else {
      return ResourceDefinition(
        kind: kind, plural: view.plural, isNamespaced: view.isNamespaced,
        schema: Schema(catalog: catalog, id: TypeID(index: 0)))
    }
    let verbs = ["get", "patch", "update"]
    var subresources: [Subresource] = []
    if hasStatus { subresources.append(Subresource(name: "status", kind: kind, verbs: verbs)) }
    let scale = version["subresources"]["scale"]
    if !scale.isNull { subresources.append(Subresource(name: "scale", kind: Scale.kind, verbs: verbs)) }
    // Nothing new comes while all goes. What holds objects can still be taken out.
    let served = ResourceDefinition.allVerbs.filter { $0 != "create" || !view.isBeingDeleted }
    return ResourceDefinition(
      kind: kind, plural: view.plural, singular: names["singular"].string,
      shortNames: names["shortNames"].strings, categories: names["categories"].strings,
      isNamespaced: view.isNamespaced, storagePrefix: view.storagePrefix,
      storage: storage(view, kind, versions), verbs: served, subresources: subresources, schema: schema,
      selectableFields: version["selectableFields"].elements.compactMap(selectableField),
      printer: printer(version["additionalPrinterColumns"].elements),
      strategy: CustomResourceStrategy(
        structure: structure, hasStatus: hasStatus, scale: scale, hasDefaults: !versions.isForStrandedObjects),
      listKind: view.listKind, scale: Scale(scale), structure: structure, deprecation: deprecation(of: version, view))
  }

  /// What clients of a deprecated version are told; nil for other versions.
  private static func deprecation(of version: Value, _ view: CustomResourceDefinitionView) -> String? {
    guard version["deprecated"] == true else { return nil }
    if let text = version["deprecationWarning"].string { return text }
    func title(_ name: String) -> String { "\(view.group)/\(name) \(view.kind)" }
    let name = version["name"].string ?? ""
    let better = view.versions.filter { $0["served"] == true && $0["deprecated"] != true }
      .compactMap { $0["name"].string }.filter { isPreferred($0, to: name) }
      .min { isPreferred($0, to: $1) }
    return "\(title(name)) is deprecated" + (better.map { "; use \(title($0))" } ?? "")
  }

  /// Without a webhook, a conversion changes nothing but the version's name. `CustomVersions` prunes and defaults.
  private static func storage(
    _ view: CustomResourceDefinitionView, _ kind: GroupVersionKind, _ versions: CustomVersions
  ) -> StorageForm {
    let stored = GroupVersionKind(group: kind.group, version: view.storageVersion, kind: kind.kind)
    let webhook: ConversionWebhook? = ConversionWebhook(view, storage: versions.schema(of: stored.apiVersion))
    if webhook != nil || view.versions.count == 1 {
      return StorageForm(kind: stored, webhook: webhook, versions: versions)
    }
    func rename(to apiVersion: String) -> @Sendable (Value) -> Value {
      return { (object: Value) -> Value in
        var object: Value = object
        object["apiVersion"] = Value(apiVersion)
        return object
      }
    }
    return StorageForm(
      kind: stored, encode: rename(to: stored.apiVersion), decode: rename(to: kind.apiVersion), versions: versions)
  }

  private static func selectableField(_ field: Value) -> SelectableField? {
    guard let text = field["jsonPath"].string, let path = JSONPath(text) else { return nil }
    return SelectableField(String(text.drop { $0 == "." })) { object in
      let value = path.first(in: object)
      return value.string ?? (value.isNull ? "" : value.jsonString)
    }
  }

  // MARK: Tables

  private static func printer(_ columns: [Value]) -> TablePrinter {
    let age: Value = ["name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"]
    let shown = columns.isEmpty ? [age] : columns
    let paths = shown.map { JSONPath($0["jsonPath"].string ?? "") }
    let types = shown.map { $0["type"].string ?? "string" }
    let own = shown.map { column in
      TablePrinter.Column(
        column["name"].string ?? "", type: column["type"].string ?? "string",
        format: column["format"].string ?? "", isWide: column["priority"].integer ?? 0 > 0,
        description: column["description"].string
          ?? "Custom resource definition column (in JSONPath format): \(column["jsonPath"].string ?? "")")
    }
    return TablePrinter(columns: [TablePrinter.Column.name] + own) { object, now in
      var cells = [Cell.name(object)]
      // Any number of columns may show the same large field.
      var budget = Value.Limits.requestBytes
      for (path, type) in zip(paths, types) {
        let value = budget < 0 ? Value.null : path?.first(in: object) ?? .null
        budget -= value.jsonLength(upTo: budget)
        cells.append(budget < 0 ? .null : cell(value, type, now))
      }
      return cells
    }
  }

  static func cell(_ value: Value, _ type: String, _ now: Timestamp) -> Value {
    if value.isNull { return .null }
    switch type {
    case "string": return .string(value.string ?? value.jsonString)
    // Clients rely on a column's type, so a value of another type leaves the cell empty.
    case "integer":
      return (value.integer ?? value.double.flatMap { Int64(exactly: $0.rounded(.towardZero)) }).map(Value.integer)
        ?? .null
    case "number": return value.double == nil ? .null : value
    case "boolean": return value.bool == nil ? .null : value
    default:
      guard let text: String = value.string else { return .null }
      return text.isEmpty || value.timestamp != nil ? Cell.since(value, now) : "<invalid>"
    }
  }

  // MARK: Versions

  /// Stable versions before beta ones before alpha ones, newer before older, others last, by name.
  package static func isPreferred(_ left: String, to right: String) -> Bool {
    switch (rank(left), rank(right)) {
    case (let left?, let right?): return right.lexicographicallyPrecedes(left)
    case (nil, nil): return left < right
    case (let left, _): return left != nil
    }
  }

  /// `v1beta2` as 2, 1, 2: stability, major and minor number; nil for names of another form.
  private static func rank(_ name: String) -> [Int]? {
    guard name.first == "v" else { return nil }
    let rest = name.dropFirst()
    let major = rest.prefix { $0.isNumber }
    guard let number = Int(major) else { return nil }
    let tail = rest.dropFirst(major.count)
    if tail.isEmpty { return [3, number, 0] }
    for (word, stability) in [("beta", 2), ("alpha", 1)] where tail.hasPrefix(word) {
      return Int(tail.dropFirst(word.count)).map { [stability, number, $0] }
    }
    return nil
  }
}
