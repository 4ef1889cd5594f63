import Archive
import KubeAPI
import Primitives
import StoreMember

/// Finds deleted objects in the past, and compares them with the running cluster.
public struct Undeletion: Sendable {
  /// The last deletion of each object, from its changes in order.
  struct Deletions: Sendable {
    struct Deletion: Sendable {
      /// As it was before the deletion began.
      let object: Value
      let revision: Int64
      let time: String
    }

    private var alive: [String: Value] = [:]
    private(set) var last: [String: Deletion] = [:]

    mutating func add(_ change: ClusterPast.Change) {
      if let object = change.object, !AnyObjectView(object).isBeingDeleted {
        alive[change.key] = object
      } else if let object = alive.removeValue(forKey: change.key) {
        let time: String = change.time.map { (change.isExact ? " at " : " before ") + $0.archiveTimeText } ?? ""
        last[change.key] = Deletion(object: object, revision: change.revision, time: time)
      }
    }
  }

  private var found: [(past: PastObject, isNamed: Bool)] = []
  /// By their keys.
  private var volumes: [String: Value] = [:]
  private var notes: [String] = []

  /// The objects that a query selects in a past state, with those that they contained.
  public init(_ query: ObjectQuery, in state: PastState) throws {
    for (selection, objects) in try state.find(query) {
      for past in objects {
        found.append((past, !selection.names.isEmpty || past.object.isContainer))
        if past.object.isContainer { try add(contentsOf: past.object, in: state) }
      }
    }
    try addVolumes(in: state)
  }

  /// The objects that a query selects, each as it was before its last deletion.
  public init(_ query: ObjectQuery, deletedIn catalog: ArchiveCatalog, of source: ArchiveSource, past: ClusterPast)
    async throws
  {
    let selections: [ObjectQuery.Selection] = try await past.resolve(query, in: catalog, of: source)
    let prefixes: [(text: String, isWanted: @Sendable (String) -> Bool)] =
      selections.map { selection in (selection.prefix, { @Sendable in selection.has(key: $0) }) }
      + [(PastState.volumesPrefix, { @Sendable _ in true })]
    let deletions: Deletions
    (deletions, notes) = try await past.reduce(prefixes, in: catalog, of: source, into: Deletions()) { $0.add($1) }
    for (key, deletion) in deletions.last.sorted(by: { $0.key < $1.key }) {
      let object: Value = deletion.object
      guard
        let selection = selections.first(where: { key.hasPrefix($0.prefix) && $0.has(key: key) && $0.matches(object) })
      else { continue }
      let isNamed: Bool = !selection.names.isEmpty || object.isContainer
      found.append((PastObject(key: key, object: object), isNamed))
      if isNamed { notes.append("\(object.title) was deleted\(deletion.time), in revision \(deletion.revision).") }
      guard object.isContainer else { continue }
      self = try await past.read(.revision(deletion.revision - 1), in: catalog, of: source) { [self] state in
        var next: Undeletion = self
        try next.add(contentsOf: object, in: state)
        try next.addVolumes(in: state)
        return next
      }
    }
    // A volume's policy at its own deletion decides what became of its data.
    for (key, deletion) in deletions.last where key.hasPrefix(PastState.volumesPrefix) {
      volumes[key] = deletion.object
    }
  }

  private mutating func add(contentsOf container: Value, in state: PastState) throws {
    found += try state.contents(of: container).map { ($0, false) }
  }

  private mutating func addVolumes(in state: PastState) throws {
    let wanted: Set<String> = Set(volumeNames.map { PastState.volumesPrefix + $0 })
    for volume in try state.objects(below: PastState.volumesPrefix, where: wanted.contains) {
      volumes[volume.key] = volume.object
    }
  }

  private var volumeNames: [String] {
    found.map(\.past.object).filter { $0.isKind("PersistentVolumeClaim") }.compactMap {
      $0["spec"]["volumeName"].string
    }
  }

  /// Leaves out what exists now, so that applying the manifests rolls nothing back.
  ///
  /// - Throws: while a deletion is still under way, whose outcome for the volumes is open.
  public func plan(beside live: LiveStore, past: ClusterPast) async throws -> UndeletePlan {
    func present(_ key: String) async throws -> Value? {
      try await live.get(key).flatMap { try past.values().object($0)?.object }
    }
    var candidates: [UndeletePlan.Candidate] = []
    var existing: Int = 0
    for (past, isNamed) in found {
      guard let object = try await present(past.key) else {
        candidates.append(UndeletePlan.Candidate(object: past.object, isNamed: isNamed))
        continue
      }
      guard !AnyObjectView(object).isBeingDeleted || !isNamed else {
        throw StartFailure("\(object.title) is still being deleted; try again once it is gone")
      }
      existing += 1
    }
    var states: [String: UndeletePlan.Volume] = [:]
    for name in volumeNames {
      let key: String = PastState.volumesPrefix + name
      states[name] = UndeletePlan.Volume(past: volumes[key], present: try await present(key))
    }
    var plan: UndeletePlan = UndeletePlan(candidates, volumes: states)
    plan.notes = notes + plan.notes + (existing == 0 ? [] : ["Left out, since they exist now: \(existing)."])
    return plan
  }
}
