import Archive
import KubeAPI
import KubeSchema
import MVCC
import Primitives
import StoreMember

/// Finds deleted objects in the past, with the objects that went with them.
public struct Undeletion: Sendable {
  /// By their keys.
  private(set) var found: [String: (object: Value, isNamed: Bool)] = [:]
  /// The PersistentVolumes of the moment that the user has named.
  private(set) var moment: (volumes: [VolumeView], revision: Int64)?
  private(set) var notes: [String] = []
  /// See `Deletions.claims`.
  private(set) var claimDeletions: [String: [Deletions.Deletion]] = [:]
  private(set) var earlier: [EarlierDeletions] = []

  init(_ objects: [PastObject], claimDeletions: [String: [Deletions.Deletion]] = [:]) {
    self.claimDeletions = claimDeletions
    add(objects)
  }

  /// The objects that a query selects in a past state, with those that they contained or owned.
  public init(_ query: ObjectQuery, in state: PastState) throws {
    var mayOwn: Bool = false
    for (selection, objects) in try state.find(query) {
      mayOwn = mayOwn || selection.mayOwnData
      for past in objects {
        found[past.key] = (past.object, !selection.names.isEmpty || past.object.isContainer)
        if past.object.isContainer { add(try state.contents(of: past.object)) }
      }
    }
    if mayOwn {
      addDependents(among: try state.objects(below: PastState.root) { ObjectKeyName($0)?.mayHoldData == true })
    }
    guard concernsVolumes else { return }
    let volumes: [PastObject] = try state.objects(below: PastState.volumesPrefix)
    moment = (volumes.map { VolumeView($0.object) }, state.view.revision.rawValue)
  }

  /// The objects that a query selects, each as it was before its last deletion.
  public init(_ query: ObjectQuery, deletedIn archive: ClusterArchive, past: ClusterPast) async throws {
    let selections: [ObjectQuery.Selection] = try await past.resolve(query, in: archive)
    let deletions: Deletions
    (deletions, notes) = try await past.reduce(Self.prefixes(for: selections), in: archive, into: Deletions()) {
      $0.add($1)
    }
    claimDeletions = deletions.claims
    var earliest: Int64 = .max
    for (key, deletion) in deletions.last.sorted(by: { $0.key < $1.key }) {
      let object: Value = deletion.object
      guard
        let selection = selections.first(where: { key.hasPrefix($0.prefix) && $0.has(key: key) && $0.matches(object) })
      else { continue }
      let isNamed: Bool = !selection.names.isEmpty || object.isContainer
      (found[key], earliest) = ((object, isNamed), min(earliest, deletion.revision))
      if isNamed { notes.append(Self.note(on: deletion)) }
      if isNamed, let former = EarlierDeletions(before: deletion, among: deletions) { earlier.append(former) }
      guard object.isContainer else { continue }
      let before: ArchiveTarget = .revision(deletion.revision - 1)
      let catalog: ArchiveCatalog = archive.lineage.last { $0.covers(before) } ?? archive.lineage[0]
      add(try await past.read(before, in: catalog, of: archive.source) { try $0.contents(of: object) })
      let preceding: [Deletions.Deletion] = deletions.preceding(deletion)
      add(preceding: preceding.map(\.past), container: object, deletions)
      earliest = preceding.reduce(earliest) { min($0, $1.revision) }
    }
    addDependents(among: deletions.last.values.filter { $0.revision >= earliest }.map(\.past))
  }

  /// The keys whose deletions matter: the selected objects, and what they may have contained or owned.
  private static func prefixes(for selections: [ObjectQuery.Selection]) -> [ClusterPast.Prefix] {
    let namespaces: [ObjectQuery.Selection] = selections.filter { $0.resource.storagePrefix == "namespaces" }
    let mayOwn: Bool = selections.contains(where: \.mayOwnData)
    guard mayOwn || !namespaces.isEmpty else {
      return selections.map { selection in (selection.prefix, { @Sendable in selection.has(key: $0) }) }
    }
    let isWanted: @Sendable (String) -> Bool = { key in
      if selections.contains(where: { key.hasPrefix($0.prefix) && $0.has(key: key) }) { return true }
      guard let name = ObjectKeyName(key), !name.isPassing else { return false }
      return name.resource == "customresourcedefinitions" || mayOwn && name.mayHoldData
        || !name.namespace.isEmpty && namespaces.contains { $0.has(key: name.namespace) }
    }
    return [(PastState.root, isWanted)]
  }

  private static func note(on deletion: Deletions.Deletion) -> String {
    let time: String = deletion.time.map { (deletion.isExact ? " at " : " before ") + $0.archiveTimeText } ?? ""
    guard deletion.isExact else { return "\(deletion.object.title) was deleted, or dropped by a restore,\(time)." }
    return "\(deletion.object.title) was deleted\(time), in revision \(deletion.revision). The last moment before that "
      + "is revision \(deletion.revision - 1)."
  }

  private mutating func add(_ contents: [PastObject]) {
    for past in contents where found[past.key] == nil { found[past.key] = (past.object, false) }
  }

  private mutating func add(preceding: [PastObject], container: Value, _ deletions: Deletions) {
    // An object that was on its way out when its container was deleted counts as it was before that.
    let added: [PastObject] = preceding.filter { past in
      found[past.key].map { AnyObjectView($0.object).isBeingDeleted || HelmRecord($0.object)?.isUninstalled == true }
        ?? true
    }
    for past in added {
      found[past.key] = (past.object, false)
      let definition: String = PastState.definitionsPrefix + (ObjectKeyName(past.key)?.resource ?? "")
      add([deletions.last[definition]?.past].compactMap(\.self))
    }
    let own: Int = added.count { AnyObjectView($0.object).controller == nil }
    if own > 0 {
      notes.append("Also looked at, since they were deleted in the minute before \(container.title): \(own).")
    }
  }

  /// Adds the objects that the found ones owned, directly or through others.
  private mutating func addDependents(among objects: [PastObject]) {
    var owners: Set<String> = Set(found.values.map { AnyObjectView($0.object).uid })
    while !owners.isEmpty {
      let owned: [PastObject] = objects.filter { past in
        found[past.key] == nil
          && past.object["metadata"]["ownerReferences"].elements.contains { owners.contains($0["uid"].string ?? "") }
      }
      add(owned)
      owners = Set(owned.map { AnyObjectView($0.object).uid })
    }
  }
}

extension ObjectQuery.Selection {
  /// Whether deleting the selected objects may delete claims or Secrets that they own.
  fileprivate var mayOwnData: Bool {
    ["statefulsets", "customresourcedefinitions"].contains(resource.plural)
      || ObjectKeyName(prefix + "x")?.isCustom == true
  }
}
