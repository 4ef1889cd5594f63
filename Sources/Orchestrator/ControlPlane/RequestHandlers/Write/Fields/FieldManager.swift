import KubeAPI
import KubeSchema

/// Keeps `metadata.managedFields` for one write: which manager last set which field.
///
/// A write gives its manager the fields that it changed and takes them from the others. Fields that are gone belong to
/// nobody. It runs before admission, so what plugins, webhooks and allocators add has no owner.
///
/// Server-side apply is in `FieldManager+Apply.swift`.
struct FieldManager: Sendable {
  let manager: String
  let apiVersion: String
  let subresource: String
  let shape: MergeShape
  let unowned: UnownedFields
  /// Nil where there is only one version.
  let versions: KindVersions?
  let now: Timestamp
  var isOfPods = false

  /// The `fieldsV1` of new pods.
  private static let createdPods = RecentTemplates<Value, Value>()

  /// Records a create, an update or a patch.
  ///
  /// - Parameters:
  ///   - new: the object as the client wants it, with its defaults.
  ///   - old: the stored object, or null for a new one.
  /// - Returns: the new `managedFields`.
  func recordUpdate(from old: Value, to new: Value) async -> Value {
    var entries = ManagedFields.base(
      given: subresource.isEmpty ? new["metadata"]["managedFields"] : .null, stored: old["metadata"]["managedFields"])
    // An object without managedFields gets none until the first server-side apply.
    if entries.isEmpty, !old.isNull { return .null }
    if entries.isEmpty, isOfPods {
      let fields = Self.createdPods.result(for: new, bytes: new.jsonLength(upTo:)) {
        FieldChanges(from: old, to: new, shape, without: unowned).changed.value
      }
      return ManagedFields.arranged([entry(of: manager, "Update", published: fields)])
    }
    let changes = FieldChanges(from: old, to: new, shape, without: unowned)
    var foreign: [String: FieldChanges] = [:]
    if entries.contains(where: isOfOtherVersion) {
      // A conversion webhook that fails must not fail a write that doesn't need it.
      foreign = (try? await changesInOtherVersions(from: old, to: new, &entries, isApplied: false)) ?? [:]
    }
    var isRecorded = changes.changed.isEmpty
    for index in entries.indices {
      let entry = entries[index]
      let known = entry["fieldsV1"]
      let changes = foreign.isEmpty ? changes : foreign[entry["apiVersion"].string ?? ""] ?? changes
      if !isRecorded, isOwn(entry, "Update"), !isOfOtherVersion(entry) {
        isRecorded = true
        entries[index]["time"] = Value(now.description)
        if changes.changed.isSubset(of: known), !changes.removed.overlaps(known) { continue }
        var set = FieldSet(known).subtracting(changes.removed)
        set.formUnion(changes.changed)
        entries[index]["fieldsV1"] = set.value
      } else if changes.changed.overlaps(known) || changes.removed.overlaps(known) {
        entries[index]["fieldsV1"] = FieldSet(known).subtracting(changes.changed).subtracting(changes.removed).value
      }
    }
    if !isRecorded { entries.append(entry(of: manager, "Update", changes.changed)) }
    return ManagedFields.arranged(entries)
  }

  func isOwn(_ entry: Value, _ operation: String) -> Bool {
    entry["manager"].string == manager && entry["operation"].string == operation
      && (entry["subresource"].string ?? "") == subresource
  }

  private func isOfOtherVersion(_ entry: Value) -> Bool { entry["apiVersion"].string != apiVersion }

  func entry(of manager: String, _ operation: String, _ fields: FieldSet) -> Value {
    entry(of: manager, operation, published: fields.value)
  }

  private func entry(of manager: String, _ operation: String, published fields: Value) -> Value {
    var entry: Value = [
      "manager": Value(manager), "operation": Value(operation), "apiVersion": Value(apiVersion),
      "time": Value(now.description), "fieldsType": "FieldsV1", "fieldsV1": fields,
    ]
    if !subresource.isEmpty { entry["subresource"] = Value(subresource) }
    return entry
  }

  // MARK: Other versions

  func version(of entry: Value) -> KindVersions.Version {
    guard let versions, isOfOtherVersion(entry) else { return .alike }
    return versions.version(entry["apiVersion"].string ?? "")
  }

  /// The changes as seen in each API version that an entry uses and that needs conversion. Also drops the entries of
  /// versions that are no longer served.
  func changesInOtherVersions(
    from old: Value, to new: Value, _ entries: inout [Value], isApplied: Bool
  ) async throws(StatusError) -> [String: FieldChanges] {
    guard let versions else { return [:] }
    entries.removeAll { if case .gone = version(of: $0) { true } else { false } }
    var found: [String: FieldChanges] = [:]
    for entry in entries {
      guard case .converted(let other) = version(of: entry), found[other.kind.apiVersion] == nil else { continue }
      found[other.kind.apiVersion] = FieldChanges(
        from: try await versions.convert(old, to: other), to: try await versions.convert(new, to: other),
        MergeShape(other), without: unowned, isApplied: isApplied)
    }
    return found
  }
}

extension FieldManager {
  init(of resource: ResourceDefinition, subresource: String, manager: String, reader: ObjectReader, now: Timestamp) {
    self.init(
      manager: manager, apiVersion: resource.apiVersion, subresource: subresource, shape: MergeShape(resource),
      unowned: UnownedFields(of: resource, subresource: subresource),
      versions: KindVersions(resource: resource, reader: reader), now: now, isOfPods: resource.isPod)
  }
}
