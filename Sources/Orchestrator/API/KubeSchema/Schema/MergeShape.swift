import KubeAPI

/// A position in an object as server-side apply sees it: whether the value is atomic, or has parts that are owned
/// separately.
///
/// It is a cursor over the schema of a built-in kind or a custom resource, and allocates nothing. Source: Kubernetes,
/// "Server-Side Apply", merge strategy.
public struct MergeShape: Sendable {
  /// The type that a non-null value at this position must have.
  public enum Form: Sendable {
    case string, number, bool
    /// A string, a number or a boolean.
    case scalar
    case map, list
    case any
  }

  private enum Source: Sendable {
    case builtIn(FieldType, FieldSchema?)
    /// `isResource`: it has `apiVersion`, `kind` and `metadata`. `isOpen`: it or a parent preserves unknown fields.
    case custom(StructuralSchema, isResource: Bool, isOpen: Bool)
    /// No schema applies: maps are granular and lists are atomic.
    case unknown
  }

  private let source: Source
  /// The parent's schema names this member. Keys of maps, unknown fields and list elements aren't declared.
  public let isDeclared: Bool
  /// Decides which fields built-in types have.
  private let version: KubernetesVersion

  private init(_ source: Source, isDeclared: Bool = false, at version: KubernetesVersion = .newest) {
    self.version = version
    self.source = source
    self.isDeclared = isDeclared
  }

  /// - Parameter schema: a type of the built-in catalog.
  public init(_ schema: Schema) { self.init(.builtIn(.object(schema.id), nil)) }

  public init(_ resource: ResourceDefinition) {
    guard let structure = resource.structure else {
      self.init(.builtIn(.object(resource.schema.id), nil), at: resource.version)
      return
    }
    self.init(.custom(structure, isResource: true, isOpen: structure.keepsUnknown))
  }

  public var form: Form {
    switch source {
    case .unknown: .any
    case .builtIn(let type, _):
      switch type {
      case .string, .bytes: .string
      case .int32, .int64, .double: .number
      case .bool: .bool
      case .time, .microTime, .quantity, .intOrString: .scalar
      case .object, .map: .map
      case .array: .list
      case .any: .any
      }
    case .custom(let schema, _, _):
      switch schema.form {
      case .string: .string
      case .integer, .number: .number
      case .boolean: .bool
      case .object: .map
      case .array: .list
      case .intOrString, .any: .any
      }
    }
  }

  // MARK: Maps

  /// Whether the members of a map in this place are merged and owned one by one.
  public var isGranular: Bool {
    switch source {
    case .unknown: true
    case .builtIn(.map, let field): field?.isAtomic != true
    case .builtIn(.object(let id), let field):
      // A volume's claimRef is the one field that overrides its atomic type.
      SchemaCatalog.kubernetes[id].isAtomic ? field?.name == "claimRef" : field?.isAtomic != true
    case .builtIn: false
    case .custom(let schema, _, _): schema.source["x-kubernetes-map-type"] != "atomic"
    }
  }

  /// The shape of a map's member; nil if the schema doesn't allow that member.
  public func member(_ name: String) -> MergeShape? {
    switch source {
    case .unknown: return undeclared
    case .builtIn(.map(let element), _): return MergeShape(.builtIn(element, nil), at: version)
    case .builtIn(.object(let id), _):
      guard let field = SchemaCatalog.kubernetes[id].field(name), field.exists(in: version) else { return nil }
      return MergeShape(.builtIn(field.type, field), isDeclared: true, at: version)
    case .builtIn: return nil
    case .custom(let schema, let isResource, let isOpen):
      if isResource, StructuralSchema.identity.contains(name) {
        return MergeShape(.builtIn(name == "metadata" ? Self.metadata : .string, nil), isDeclared: true)
      }
      if let property = schema.property(name) { return Self.nested(property, isOpen: isOpen, isDeclared: true) }
      if let additional = schema.additional { return Self.nested(additional, isOpen: isOpen) }
      return isOpen || schema.properties.isEmpty ? undeclared : nil
    }
  }

  private var undeclared: MergeShape { MergeShape(.unknown) }

  private static func nested(_ schema: StructuralSchema, isOpen: Bool, isDeclared: Bool = false) -> MergeShape {
    MergeShape(
      .custom(schema, isResource: schema.isEmbedded, isOpen: isOpen || schema.keepsUnknown), isDeclared: isDeclared)
  }

  private static let metadata: FieldType =
    SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta").map { .object($0.id) } ?? .any

  // MARK: Lists

  public var listType: FieldSchema.ListType {
    switch source {
    case .unknown: .atomic
    case .builtIn(_, let field): field?.listType ?? .atomic
    case .custom(let schema, _, _):
      switch schema.source["x-kubernetes-list-type"].string {
      case "map": .map
      case "set": .set
      default: .atomic
      }
    }
  }

  public var element: MergeShape {
    switch source {
    case .builtIn(.array(let element), _): MergeShape(.builtIn(element, nil), at: version)
    case .custom(let schema, _, let isOpen): schema.items.map { Self.nested($0, isOpen: isOpen) } ?? undeclared
    default: undeclared
    }
  }

  /// The fields that identify an element of a list of type map.
  public var keys: [String] {
    switch source {
    case .unknown: []
    case .builtIn(_, let field): field?.mapKeys ?? []
    case .custom(let schema, _, _): schema.source["x-kubernetes-list-map-keys"].strings
    }
  }

  /// A key field with a longer default counts as having none.
  private static let keyDefaultBytes: Int = 256

  /// The value assumed for a list element's key field when the field is omitted; null if there is none.
  public func defaultKey(_ name: String) -> Value {
    switch source {
    case .custom(let schema, _, _):
      // The default is copied into the name of each element, before anything bounds the object's growth.
      let preset = schema.property(name)?.preset ?? .null
      return preset.isLonger(than: Self.keyDefaultBytes) ? .null : preset
    case .builtIn(.object(let id), _):
      if let constant = SchemaDefaults.kubernetes.constant(name, of: id) { return constant }
      guard let field = SchemaCatalog.kubernetes[id].field(name), field.isRequired || field.omitsZero
      else { return .null }
      return Self.zero(of: field.type)
    default: return .null
    }
  }

  // MARK: Missing values

  /// The value that an omitted member has in Kubernetes' Go types; nil if it is absent there too. A field manager
  /// doesn't come to own such a member just by being the first to write its parent.
  public func implied(_ name: String) -> Value? {
    guard case .builtIn(.object(let id), _) = source else { return nil }
    let type = SchemaCatalog.kubernetes[id]
    guard let field = type.field(name) else { return nil }
    if field.isRequired { return .some(Self.zero(of: field.type)) }
    guard case .object = field.type, Self.structs.contains(name), !Self.pointers.contains(type.name) else { return nil }
    return .some([:])
  }

  /// Optional fields that are structs in Go, not pointers to them, except in the types `pointers`. The published
  /// OpenAPI v3 gives them the default `{}`.
  private static let structs: Set<String> = [
    "metadata", "spec", "status", "template", "resources", "strategy", "updateStrategy", "loadBalancer", "source",
    "daemonEndpoints", "kubeletEndpoint", "nodeInfo", "acceptedNames", "deprecatedSource", "regarding",
    "limitResponse", "port", "podSelector", "devices",
  ]
  private static let pointers = ["core.v1.PodSpec", "core.v1.PodStatus", "core.v1.ReplicationControllerSpec"]

  private static func zero(of type: FieldType) -> Value {
    switch type {
    case .string: ""
    case .int32, .int64: 0
    case .bool: false
    case .object: [:]
    default: .null
    }
  }

  /// Whether a zero here means the same as a missing field.
  public var omitsZero: Bool {
    if case .builtIn(_, let field?) = source { field.omitsZero } else { false }
  }

  /// Whether a null here is an error: a custom resource's schema neither allows it nor has a default for it.
  public var refusesNull: Bool {
    guard case .custom(let schema, _, _) = source else { return false }
    return !schema.isNullable && schema.preset.isNull && schema.form != .any
  }
}
