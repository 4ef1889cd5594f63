import KubeAPI

/// One resource of the API, declared: what it is called, where it is stored, how it behaves.
///
/// A kind is one declaration. Routing, discovery, OpenAPI, storage keys, printing and the write
/// pipeline all read it and have no switch over kinds of their own.
///
/// It is a class because every step of a request hands it on: a struct would count twenty references for each copy.
public final class ResourceDefinition: Sendable {
  /// The version served here.
  public let kind: GroupVersionKind
  /// That of `kind`. Made once, as `keyPrefix` is.
  public let apiVersion: String
  /// What lists are.
  public let listKind: String
  /// The plural, as in URLs.
  public let plural: String
  public let singular: String
  public let shortNames: [String]
  /// `all` makes `kubectl get all` list it.
  public let categories: [String]
  public let isNamespaced: Bool
  /// The place below `/registry/`; differs from the plural for historical reasons in places
  /// (`minions`, `services/specs`).
  public let storagePrefix: String
  /// Made once: a request asks for it several times.
  private let keyPrefix: String
  /// The form in which objects are stored: `kind` for most, v1 for events.k8s.io's Event.
  public let storage: StorageForm
  public let verbs: [String]
  public let subresources: [Subresource]
  /// How objects look through the subresource `scale`, where there is one.
  public let scale: Scale
  public let schema: Schema
  /// The fields that field selectors may name besides `metadata.name` and `metadata.namespace`.
  public let selectableFields: [SelectableField]
  public let printer: TablePrinter
  public let strategy: any ResourceStrategy
  /// False for kinds that are only questions to the server.
  public let isStored: Bool
  /// Of a custom kind: the schema that its definition gives. It takes the place of `schema` where objects come in.
  public let structure: StructuralSchema?
  /// What every client of this version is told, where it is on its way out.
  public let deprecation: String?
  /// The change that brings `deprecation`; nil if every version has it.
  private let deprecatedBy: Feature?
  /// Whether these are the built-in pods: the objects that come by the thousand from one template.
  public let isPod: Bool
  /// Of a built-in kind: the version of Kubernetes whose fields and rules it has.
  public let version: KubernetesVersion
  let gated: GatedFields?

  public init(
    kind: GroupVersionKind, plural: String, singular: String? = nil, shortNames: [String] = [],
    categories: [String] = [], isNamespaced: Bool, storagePrefix: String? = nil,
    storage: StorageForm? = nil, verbs: [String] = ResourceDefinition.allVerbs,
    subresources: [Subresource] = [], schema: Schema, selectableFields: [SelectableField] = [],
    printer: TablePrinter = .standard, strategy: any ResourceStrategy = StandardStrategy(),
    isStored: Bool = true, listKind: String? = nil, scale: Scale = Scale(), structure: StructuralSchema? = nil,
    deprecation: String? = nil, deprecatedBy: Feature? = nil
  ) {
    self.kind = kind
    apiVersion = kind.apiVersion
    self.listKind = listKind ?? kind.kind + "List"
    self.plural = plural
    self.singular = singular ?? kind.kind.lowercased()
    self.shortNames = shortNames
    self.categories = categories
    self.isNamespaced = isNamespaced
    self.storagePrefix = storagePrefix ?? plural
    keyPrefix = "/registry/\(storagePrefix ?? plural)/"
    self.storage = storage ?? StorageForm(kind: kind)
    self.verbs = verbs
    self.subresources = subresources
    self.schema = schema
    self.selectableFields = selectableFields
    self.printer = printer
    self.strategy = strategy
    self.isStored = isStored
    self.scale = scale
    self.structure = structure
    (self.deprecation, self.deprecatedBy) = (deprecation, deprecatedBy)
    isPod = kind.group.isEmpty && plural == "pods"
    (version, gated) = (.oldest, nil)
  }

  /// A built-in kind as one version of Kubernetes serves it.
  init(_ other: ResourceDefinition, at version: KubernetesVersion, gated: GatedFields, printer: TablePrinter) {
    (self.version, self.gated) = (version, gated)
    strategy = other.strategy.at(version)
    self.printer = printer
    (kind, apiVersion, listKind, isPod) = (other.kind, other.apiVersion, other.listKind, other.isPod)
    (plural, singular, shortNames, categories) = (other.plural, other.singular, other.shortNames, other.categories)
    (storagePrefix, keyPrefix, storage) = (other.storagePrefix, other.keyPrefix, other.storage)
    (isNamespaced, isStored, deprecatedBy) = (other.isNamespaced, other.isStored, other.deprecatedBy)
    deprecation = other.deprecatedBy.map(version.has) == false ? nil : other.deprecation
    (verbs, subresources, scale) = (other.verbs, other.subresources, other.scale)
    (schema, structure, selectableFields) = (other.schema, other.structure, other.selectableFields)
  }

  /// In the order in which discovery lists them.
  public static let allVerbs = [
    "create", "delete", "deletecollection", "get", "list", "patch", "update", "watch",
  ]

  public var groupVersion: GroupVersion { kind.groupVersion }
  public var groupResource: GroupResource { GroupResource(group: kind.group, resource: plural) }

  /// The key of one object in the store.
  public func storageKey(namespace: String, name: String) -> String {
    var key = ""
    key.reserveCapacity(keyPrefix.utf8.count + namespace.utf8.count + 1 + name.utf8.count)
    key += keyPrefix
    if isNamespaced && !namespace.isEmpty {
      key += namespace
      key += "/"
    }
    key += name
    return key
  }

  /// The prefix of all keys of this resource, or of those in one namespace; it ends in `/`.
  public func storageKeyPrefix(namespace: String = "") -> String {
    namespace.isEmpty ? keyPrefix : storageKey(namespace: namespace, name: "")
  }

  public func subresource(_ name: String) -> Subresource? {
    subresources.first { $0.name == name }
  }

  public var hasStatus: Bool { subresource("status") != nil }
  /// Whether it is a custom kind that is being deleted: then there is nothing new of it.
  public var isEnding: Bool { structure != nil && !verbs.contains("create") }
}

/// A stored form and the way to it and back.
public struct StorageForm: Sendable {
  public let kind: GroupVersionKind
  /// From the served form to the stored one; nil where they are the same.
  let encode: (@Sendable (Value) -> Value)?
  let decode: (@Sendable (Value) -> Value)?
  /// Who converts what is in another version than is wanted. Whoever reads or writes such objects asks it first; the
  /// functions below then have nothing to do.
  public let webhook: ConversionWebhook?
  /// Of a custom resource. Its objects are also pruned and defaulted when they are read: see `ResourceDefinition.read`.
  public let versions: CustomVersions?

  public init(
    kind: GroupVersionKind, encode: (@Sendable (Value) -> Value)? = nil,
    decode: (@Sendable (Value) -> Value)? = nil, webhook: ConversionWebhook? = nil, versions: CustomVersions? = nil
  ) {
    self.kind = kind
    self.encode = encode
    self.decode = decode
    self.webhook = webhook
    self.versions = versions
  }

  public var isIdentity: Bool { encode == nil && decode == nil }
  /// The stored form of a served object.
  public func stored(_ object: Value) -> Value { encode?(object) ?? object }
  /// The served form of a stored object.
  public func served(_ object: Value) -> Value { decode?(object) ?? object }
}

/// A part of a resource with a URL of its own.
public struct Subresource: Sendable {
  public let name: String
  /// What its requests and answers are; nil for streams.
  public let kind: GroupVersionKind
  public let verbs: [String]

  public init(name: String, kind: GroupVersionKind, verbs: [String]) {
    self.name = name
    self.kind = kind
    self.verbs = verbs
  }
}

/// A field that a field selector may name.
public struct SelectableField: Sendable {
  public let name: String
  /// Versions before this feature refuse the selector. They still index the field, so that a raise needs no new cache.
  let feature: Feature?
  private let read: @Sendable (Value) -> String

  public init(_ name: String, read: @escaping @Sendable (Value) -> String) {
    (self.name, feature) = (name, nil)
    self.read = read
  }

  /// The field at the path that the name spells.
  public init(_ name: String, default: String = "", feature: Feature? = nil) {
    (self.name, self.feature) = (name, feature)
    let path = name.split(separator: ".").map(String.init)
    read = { object in
      switch object.find(path: path) {
      case .string(let text)?: text
      case .integer(let number)?: String(number)
      case .bool(let flag)?: flag ? "true" : "false"
      default: `default`
      }
    }
  }

  public func value(in object: Value) -> String { read(object) }
}
