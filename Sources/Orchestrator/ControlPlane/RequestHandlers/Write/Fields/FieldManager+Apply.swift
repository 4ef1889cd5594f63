import KubeAPI
import KubeSchema

// Server-side apply: merges what a manager wants into an object and keeps account of who owns which field.
//
// # How
//
// The configuration that a manager applies names the fields that it has an opinion about; these it owns. Applying
//
// 1. merges them into the object, lists by their keys (`StructuredMerge`),
// 2. prunes what the manager applied the last time and no longer does, unless somebody else owns it too,
// 3. refuses to change what others own (409, naming each field), unless it is forced: then they lose it.
//
// The configuration counts as it was written: `1024Mi` is another value than a stored `1Gi`. The caller brings the
// result into the schema's form afterwards.
//
// # Worked example
//
//     kubectl applies  spec.replicas 3, containers[name=web].image a      owns both
//     hpa updates      spec.replicas 5                                    takes replicas
//     kubectl applies  spec.replicas 3, containers[name=web].image b      409: conflict with "hpa": .spec.replicas
//     kubectl applies  containers[name=web].image b                       image b, replicas stay 5
//
// Source: Kubernetes, "Server-Side Apply".

extension FieldManager {
  /// An entry of `managedFields` with its parsed field set.
  private struct Owner {
    var entry: Value
    var fields: FieldSet
    /// The entry's API version, if its field paths differ from those of the request's version.
    var version: ResourceDefinition?
  }

  /// Merges a configuration into an object.
  ///
  /// - Parameters:
  ///   - configuration: it has no `StructuredMerge.problems`.
  ///   - object: null where there is none yet.
  /// - Returns: the object, with its new `managedFields`.
  /// - Throws: 409 where others own what would be changed.
  func apply(_ configuration: Value, to object: Value, isForced: Bool) async throws(StatusError) -> Value {
    var live = object
    var entries = live["metadata"].remove("managedFields")?.elements ?? []
    if entries.isEmpty, !live.isNull {
      // The object has no managedFields. Give its fields a placeholder owner, so that the first apply still gets a
      // conflict for the fields that it would overwrite.
      let present = FieldChanges(from: .null, to: live, shape, without: unowned).changed
      entries = [entry(of: "before-first-apply", "Update", present)]
    }
    var others = entries.compactMap(owner)
    let last = others.firstIndex { isOwn($0.entry, "Apply") }.map { others.remove(at: $0) }
    let wanted = unowned.removed(from: FieldSet(of: configuration, shape))
    var own = Owner(entry: entry(of: manager, "Apply", wanted), fields: wanted)

    var merged = StructuredMerge.merge(configuration, into: live, shape)
    if let last { merged = try await prune(merged, of: last, keeping: others + [own]) }
    if merged == live { own.entry["time"] = last?.entry["time"] ?? .null }

    let changes = FieldChanges(from: live, to: merged, shape, without: unowned, isApplied: true)
    entries = others.map(\.entry)
    let foreign = try await changesInOtherVersions(from: live, to: merged, &entries, isApplied: true)
    let upgrade = ClientSideApply(manager: manager, shape: shape)
    var conflicts: [ApplyConflict] = []
    entries = [own.entry]
    for var other in others {
      let changes = foreign[other.entry["apiVersion"].string ?? ""] ?? changes
      let taken = other.fields.intersection(changes.changed)
      if !isForced, !taken.isEmpty { conflicts.append(ApplyConflict(entry: other.entry, fields: taken)) }
      other.entry["fieldsV1"] = other.fields.subtracting(taken).subtracting(changes.removed).value
      entries.append(other.entry)
    }
    if !conflicts.isEmpty {
      let excused = upgrade?.unchangedFields(of: live) ?? FieldSet()
      conflicts = conflicts.map { ApplyConflict(entry: $0.entry, fields: $0.fields.subtracting(excused)) }
      if let refusal = StatusError(conflicts) { throw refusal }
    }
    upgrade?.record(configuration, in: &merged)
    merged["metadata"]["managedFields"] = ManagedFields.arranged(entries)
    return merged
  }

  /// Nil for an entry that owns nothing.
  private func owner(of entry: Value) -> Owner? {
    if entry["fieldsV1"].isEmpty { return nil }
    let fields = FieldSet(entry["fieldsV1"])
    switch version(of: entry) {
    case .gone: return nil
    case .alike: return Owner(entry: entry, fields: fields.reconciled(with: shape))
    case .converted(let other):
      return Owner(entry: entry, fields: fields.reconciled(with: MergeShape(other)), version: other)
    }
  }

  // MARK: Pruning

  /// Removes the fields that `last` applied and that no manager in `owners` owns now.
  ///
  /// A manager that owns a field inside a struct, map or list also counts as an owner of that container. So a probe
  /// that no manager applies any more is removed entirely, with its defaults. A list element is owned only by the
  /// managers that added or applied it: it is removed even if another manager has changed one of its fields.
  private func prune(_ merged: Value, of last: Owner, keeping owners: [Owner]) async throws(StatusError) -> Value {
    if last.version == nil, let own = owners.last, last.fields.subtracting(own.fields).isEmpty { return merged }
    let identity = UnownedFields()
    func shape(in version: ResourceDefinition?) -> MergeShape { version.map { MergeShape($0) } ?? self.shape }
    func fields(of object: Value, _ shape: MergeShape) -> FieldSet {
      identity.removed(from: FieldSet(of: object, shape).withParents(shape))
    }
    func claim(of owner: Owner) -> FieldSet {
      // An earlier release left undeclared parents out of applied sets.
      let isApplied = owner.entry["operation"] == "Apply"
      return identity.removed(from: owner.fields.withParents(shape(in: owner.version), includesUndeclared: isApplied))
    }
    func convert(
      _ object: Value, from source: ResourceDefinition?, to target: ResourceDefinition?
    ) async throws(StatusError) -> Value {
      try await versions?.convert(object, from: source, to: target) ?? object
    }

    // Remove all previously applied fields. Then, for each API version, restore the fields that have an owner in it.
    let whole = try await convert(merged, from: nil, to: last.version)
    let given = claim(of: last)
    var rest = given.removed(from: whole, shape(in: last.version))
    var current = last.version
    var done: [GroupVersionKind?] = []
    for version in [last.version] + owners.map(\.version) where !done.contains(version?.kind) {
      done.append(version?.kind)
      let shape = shape(in: version)
      let all = version?.kind == last.version?.kind ? whole : try await convert(merged, from: nil, to: version)
      var kept = fields(of: try await convert(rest, from: current, to: version), shape)
      for owner in owners where owner.version?.kind == version?.kind { kept.formUnion(claim(of: owner)) }
      rest = fields(of: all, shape).subtracting(kept).removed(from: all, shape)
      current = version
    }
    // Of the fields that weren't restored, prune only those that this manager had applied. Defaults next to a remaining
    // field are kept.
    let home = shape(in: last.version)
    let left = fields(of: try await convert(rest, from: current, to: last.version), home)
    let gone = fields(of: whole, home).subtracting(left).intersection(given)
    if gone.isEmpty { return merged }
    return try await convert(gone.removed(from: whole, home), from: last.version, to: nil)
  }
}
