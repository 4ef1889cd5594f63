import KubeAPI
import Synchronization

/// The versions of one CustomResourceDefinition, and what their schemas do to an object between store and client.
///
/// An object stays in the store as it was written, while its definition changes. So every read fits it to the definition
/// of today, and every write stores what a read would find:
///
///     read    stored object ─▶ prune and default in its own version ─▶ convert ─▶ prune in the requested version
///     write   client's object ─▶ convert ─▶ prune in the storage version
///
/// A conversion without a webhook changes only `apiVersion`. `ObjectConverter` asks a webhook.
///
/// An object is *stranded* if it is stored in a version that the definition no longer has. No schema says what its
/// fields mean, so it is neither pruned, nor defaulted, nor sent to a webhook. Writes keep it in that version until it
/// fits the schema as it is. Source: Kubernetes, "Versions in CustomResourceDefinitions", which can't read such objects.
public final class CustomVersions: Sendable {
  private static let lastID: Atomic<UInt64> = Atomic(0)

  /// No other instance has this number, so a result can be remembered by it.
  public let id: UInt64 = lastID.add(1, ordering: .relaxed).newValue
  /// Whether requests are decoded without pruning and defaults, as writes to a stranded object need it.
  public let isForStrandedObjects: Bool
  /// The definition, without the parts of its metadata that can be large.
  private let definition: Value
  /// By `apiVersion`, also for the versions that aren't served.
  private let schemas: [String: StructuralSchema]
  private let storageVersion: String
  private let hasWebhook: Bool
  /// The served versions for stranded objects. They are built on first use, since few clusters have such objects.
  private let strandedResources: Mutex<[ResourceDefinition]?> = Mutex(nil)

  init(_ view: CustomResourceDefinitionView, isForStrandedObjects: Bool) {
    var definition: Value = view.object
    for name in ["annotations", "managedFields"] { definition["metadata"].remove(name) }
    self.definition = definition
    self.isForStrandedObjects = isForStrandedObjects
    // Only definitions from before Kubernetes 1.22 have this flag.
    let keepsUnknown: Bool = definition["spec"]["preserveUnknownFields"] == true
    var schemas: [String: StructuralSchema] = [:]
    for version in view.versions {
      schemas["\(view.group)/\(version["name"].string ?? "")"] = StructuralSchema(
        version["schema"]["openAPIV3Schema"], keepsUnknownEverywhere: keepsUnknown)
    }
    self.schemas = schemas
    storageVersion = "\(view.group)/\(view.storageVersion)"
    hasWebhook = definition["spec"]["conversion"]["strategy"] == "Webhook"
  }

  public var definitionName: String { definition["metadata"]["name"].string ?? "" }
  /// The resourceVersion of the definition that these versions were read from.
  public var definitionRevision: String { definition["metadata"]["resourceVersion"].string ?? "" }

  /// Whether a definition serves its objects exactly as this one does.
  public func isDescribed(by other: Value) -> Bool {
    other["metadata"]["uid"] == definition["metadata"]["uid"] && other["spec"] == definition["spec"]
      && other["status"]["acceptedNames"] == definition["status"]["acceptedNames"]
  }

  public func has(_ apiVersion: String) -> Bool { schemas[apiVersion] != nil }

  func schema(of apiVersion: String) -> StructuralSchema? { schemas[apiVersion] }

  /// The resource that takes writes to a stranded object in a served version.
  public func resourceForStrandedObjects(in apiVersion: String) -> ResourceDefinition? {
    strandedResources.withLock { known -> ResourceDefinition? in
      let resources: [ResourceDefinition] =
        known ?? CustomResource.resources(of: definition, isForStrandedObjects: true)
      known = resources
      return resources.first { $0.apiVersion == apiVersion }
    }
  }

  // MARK: Reading

  /// A stored object, pruned and defaulted in its own version. A stranded object keeps its content.
  public func normalized(_ object: Value) -> Value {
    var pruned: Value = object
    // Early versions of Kubernetes stored custom resources without a generation.
    if !pruned["metadata"]["uid"].isNull { pruned["metadata"].setDefault("generation", to: 1) }
    guard let schema: StructuralSchema = schemas[object["apiVersion"].string ?? ""] else { return pruned }
    schema.dropUnknown(&pruned)
    // An object that a later default would make too large is served without defaults, so it can still be deleted.
    var defaulted: Value = pruned
    return schema.applyDefaults(&defaulted) ? defaulted : pruned
  }

  /// A stored object as a version serves it. An object that a webhook must convert stays in its own version.
  func read(_ object: Value, as apiVersion: String) -> Value {
    let own: String = object["apiVersion"].string ?? ""
    var result: Value = normalized(object)
    if own == apiVersion || (hasWebhook && has(own)) { return result }
    result["apiVersion"] = Value(apiVersion)
    if has(own) { schemas[apiVersion]?.dropUnknown(&result) }
    return result
  }

  // MARK: Writing

  /// An object in the storage version, for a definition without a webhook.
  public func stored(_ object: Value) -> Value {
    if object["apiVersion"].string == storageVersion { return object }
    var result: Value = object
    result["apiVersion"] = Value(storageVersion)
    schemas[storageVersion]?.dropUnknown(&result)
    return result
  }

  /// Whether an object would neither lose nor gain a field on its way to the store and back.
  public func fits(_ object: Value) -> Bool {
    guard normalized(object) == object else { return false }
    return hasWebhook || read(stored(object), as: object["apiVersion"].string ?? "") == object
  }
}

extension ResourceDefinition {
  /// An object from the store as this version serves it, except for what a conversion webhook must do.
  public func read(_ stored: Value) -> Value {
    guard let versions: CustomVersions = storage.versions else { return storage.served(stored) }
    return versions.read(stored, as: apiVersion)
  }
}
