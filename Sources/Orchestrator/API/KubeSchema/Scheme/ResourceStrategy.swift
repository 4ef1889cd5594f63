import KubeAPI

/// How objects of one kind behave in the write pipeline, apart from what is the same for all
/// (metadata, schema, storage).
///
/// The pipeline calls, for a create: schema decoding, `applyDefaults`, `prepareForCreate`,
/// `validate`; for an update: decoding, `applyDefaults`, `prepareForUpdate`, `validateUpdate`. A
/// write of the status subresource calls `prepareForStatusUpdate` and `validateStatusUpdate`
/// instead. Hooks are pure: time, identifiers and other objects come from elsewhere.
public protocol ResourceStrategy: Sendable {
  /// The object counts changes of its specification in `metadata.generation`.
  var hasGeneration: Bool { get }
  /// The kind has a status that only the status subresource may write.
  var hasStatus: Bool { get }
  /// PUT makes an object that doesn't exist yet.
  var allowsCreateOnUpdate: Bool { get }
  /// An update without a resourceVersion overwrites whatever is there.
  var allowsUnconditionalUpdate: Bool { get }

  /// The metadata that writes of the status leave as it is. Kubernetes' older kinds let them change nearly all of it.
  var metadataFixedInStatus: [String] { get }

  /// A DELETE that is done answers with the object that there was, not with a Status: clients with types rely on it.
  var answersDeletedObject: Bool { get }

  /// Fills in documented defaults that depend on other fields; constant ones are in
  /// `SchemaDefaults`.
  func applyDefaults(_ object: inout Value)
  /// Fills in the defaults that are the time of the write. `old` is null for a new object.
  func fillTimes(_ object: inout Value, from old: Value, now: Timestamp)
  func prepareForCreate(_ object: inout Value) throws(StatusError)
  func prepareForUpdate(_ object: inout Value, from old: Value)
  func prepareForStatusUpdate(_ object: inout Value, from old: Value)
  /// A write through a subresource of the kind's own, neither `status` nor `scale`.
  func prepareForUpdate(_ object: inout Value, from old: Value, subresource: String)
  /// Whether an update counts as a new generation.
  func changesGeneration(_ object: Value, from old: Value) -> Bool
  /// What is wrong with a new object, metadata apart.
  func validate(_ object: Value) -> [FieldError]
  /// What is wrong with a changed object, metadata apart.
  func validateUpdate(_ object: Value, from old: Value) -> [FieldError]
  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError]
  /// The rule for `metadata.name`; answers what is wrong with a name, or nothing.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String]
  /// The strategy with the rules of a version of Kubernetes.
  func at(_ version: KubernetesVersion) -> Self
}

/// A strategy whose rules differ between versions of Kubernetes. The rules of a gated field need none: a version that
/// lacks the field drops it first.
package protocol VersionedStrategy: ResourceStrategy {
  var version: KubernetesVersion { get set }
}

extension VersionedStrategy {
  package func at(_ version: KubernetesVersion) -> Self {
    var strategy: Self = self
    strategy.version = version
    return strategy
  }
}

extension ResourceStrategy {
  public func at(_ version: KubernetesVersion) -> Self { self }
  public var hasGeneration: Bool { false }
  public var hasStatus: Bool { false }
  public var allowsCreateOnUpdate: Bool { false }
  public var allowsUnconditionalUpdate: Bool { true }
  public var metadataFixedInStatus: [String] { [] }
  public var answersDeletedObject: Bool { false }

  /// The metadata that the subresources of most newer kinds leave as it is.
  public static var ownMetadata: [String] {
    ["labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp"]
  }
  /// All metadata that an update can carry, besides the object's identity.
  package static var allMetadata: [String] { ownMetadata + ["generateName", "deletionGracePeriodSeconds"] }

  public func applyDefaults(_ object: inout Value) {}
  public func fillTimes(_ object: inout Value, from old: Value, now: Timestamp) {}
  public func prepareForCreate(_ object: inout Value) { standardPrepareForCreate(&object) }
  public func prepareForUpdate(_ object: inout Value, from old: Value) {
    standardPrepareForUpdate(&object, from: old)
  }
  public func prepareForStatusUpdate(_ object: inout Value, from old: Value) {
    standardPrepareForStatusUpdate(&object, from: old)
  }
  public func prepareForUpdate(_ object: inout Value, from old: Value, subresource: String) {
    standardPrepareForStatusUpdate(&object, from: old)
  }
  public func changesGeneration(_ object: Value, from old: Value) -> Bool {
    object["spec"] != old["spec"]
  }
  public func validate(_ object: Value) -> [FieldError] { [] }
  public func validateUpdate(_ object: Value, from old: Value) -> [FieldError] { validate(object) }
  public func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] { [] }
  public func nameProblems(_ name: String, isPrefix: Bool) -> [String] {
    Names.subdomainProblems(name, isPrefix: isPrefix)
  }

  /// Clients don't set status when they create, nor generation.
  package func standardPrepareForCreate(_ object: inout Value) {
    if hasStatus { object.set("status", to: [:]) }
    if hasGeneration { object["metadata"]["generation"] = 1 }
  }

  /// The main resource can't change status; a changed specification is a new generation.
  package func standardPrepareForUpdate(_ object: inout Value, from old: Value) {
    if hasStatus { object["status"] = old["status"] }
    if hasGeneration { countGeneration(&object, from: old) }
  }

  /// An object that was stored without a generation gets one with its first change.
  package func countGeneration(_ object: inout Value, from old: Value) {
    guard changesGeneration(object, from: old) else { return }
    object["metadata"]["generation"] = .integer((old["metadata"]["generation"].integer ?? 0) &+ 1)
  }

  /// The status subresource changes nothing but status, and some metadata.
  package func standardPrepareForStatusUpdate(_ object: inout Value, from old: Value) {
    for member in old.members where member.key != "status" && member.key != "metadata" {
      object[member.key] = member.value
    }
    for member in object.members
    where member.key != "status" && member.key != "metadata" && !old.has(member.key) {
      object.remove(member.key)
    }
    for key in metadataFixedInStatus { object["metadata"][key] = old["metadata"][key] }
  }
}

/// For kinds with nothing special about them.
public struct StandardStrategy: ResourceStrategy {
  public let hasGeneration: Bool
  public let hasStatus: Bool

  public init(hasGeneration: Bool = false, hasStatus: Bool = false) {
    self.hasGeneration = hasGeneration
    self.hasStatus = hasStatus
  }
}
