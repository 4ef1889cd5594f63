import KubeAPI

// Who has had a volume
// ====================
//
// The problem. A PersistentVolume names only its present claim, and none once it is offered again. Its files are those
// of whoever had the storage last, by this PersistentVolume or by another one for the same place.
//
// The design. The history keeps every version of every PersistentVolume, in the order of real time. A restore takes no
// disk back, so the versions that it has dropped stay, and the restored ones follow them. Each change is one step; a
// whole state, as after a gap or a restore, is one step too.
//
//     step      1            2          3       4               5          6
//     disk-1    shop/data    released   free    payroll/data    released   free
//
// At step 6 nothing in the cluster shows that shop's files are gone, but `trace` finds payroll's use at step 4.
//
// What is left out: pods that mount a path without a claim, and people who change files by hand.

/// The versions of a cluster's PersistentVolumes. Pure; see the essay above.
public struct VolumeHistory: Sendable {
  /// `martlet undelete` gives this annotation a new value when it returns a volume to a claim. That distinguishes the
  /// returned claim, which has a new UID, from a stranger of the same name.
  static let returnKey: String = "martlet.io/undeleted-after"
  /// With this finalizer, a PersistentVolume outlasts the erasure of its storage.
  private static let erasureFinalizer: String = "external-provisioner.volume.kubernetes.io/finalizer"

  /// What precedes a whole state.
  enum Break: Sendable {
    /// Changes are missing.
    case gap
    case restore
  }

  /// One version of a PersistentVolume, or its absence.
  struct Version: Sendable {
    let step: Int
    var exists: Bool = true
    var claim: String?
    var claimUID: String?
    var isClaimed: Bool = false
    /// The value of `returnKey`.
    var mark: String?
    var revision: Int64 = 0
  }

  /// One PersistentVolume, by its name and UID.
  struct Record: Sendable {
    var newest: VolumeView
    var storage: VolumeStorage
    /// In the order of their steps.
    var versions: [Version] = []
    /// Whether it had `erasureFinalizer` until its deletion began.
    var awaitsErasure: Bool = false
    /// Whether it went before its provisioner could see it released: by a restore, or by hand while it was bound.
    var wasDropped: Bool = false

    var exists: Bool { versions.last?.exists == true }
  }

  private(set) var records: [Record] = []
  /// The steps before which changes are missing. What came before the first step is always unknown.
  private(set) var gaps: [Int] = [1]
  /// Where the archived changes end. The time counts microseconds since 1970.
  var end: (revision: Int64, time: Int64) = (0, 0)
  private var step: Int = 0
  private var restoreStep: Int?

  /// Indexes of `records`: by name and UID, the existing ones by name, and by the UIDs of their claims.
  private var known: [String: Int] = [:]
  private var existing: [String: Int] = [:]
  private(set) var claimed: [String: Set<Int>] = [:]
  /// The records at each `VolumeStorage.path`, and those at it or below it.
  private var atPath: [[String]: Set<Int>] = [:]
  private var belowPath: [[String]: Set<Int>] = [:]

  public init() {}

  func volume(named name: String) -> VolumeView? { existing[name].map { records[$0].newest } }

  /// The records of all PersistentVolumes whose places overlap with a volume's, oldest first.
  func records(overlapping storage: VolumeStorage) -> [Int] {
    storage.path.indices.reduce(belowPath[storage.path] ?? []) { found, count in
      found.union(atPath[Array(storage.path.prefix(count))] ?? [])
    }.filter { records[$0].storage.overlaps(storage) }.sorted()
  }

  // MARK: Adding

  /// Begins a step, whose changes are all inexact.
  mutating func begin(after cause: Break?) {
    step += 1
    if cause == .gap, step > 1 { gaps.append(step) }
    if cause == .restore { restoreStep = step }
  }

  mutating func add(_ change: ClusterPast.Change) {
    if change.isExact { step += 1 }
    set(String(change.key.dropFirst(PastState.volumesPrefix.count)), to: change.object.map(VolumeView.init))
  }

  /// Adds all volumes of one moment.
  mutating func add(state: [VolumeView], after cause: Break?) {
    begin(after: cause)
    for name in Set(existing.keys).subtracting(state.map(\.name)) { set(name, to: nil) }
    for next in state where volume(named: next.name)?.object != next.object { set(next.name, to: next) }
  }

  /// Adds the volumes of a snapshot if the archive lacks that moment.
  mutating func recall(_ state: [VolumeView], at revision: Int64) {
    guard revision <= end.revision else { return add(state: state, after: .gap) }
    let isMissing: Bool = state.contains { volume in
      guard volume.isClaimed else { return false }
      let versions: [Version] = known[volume.name + "/" + volume.uid].map { records[$0].versions } ?? []
      return !versions.contains { $0.isClaimed && $0.claimUID == volume.claimUID }
    }
    guard isMissing else { return }
    for volume in state {
      let index: Int = record(for: volume)
      if records[index].versions.isEmpty { records[index].versions = [Version(step: 1, exists: false)] }
      records[index].versions.insert(Self.version(of: volume, step: 0), at: 0)
    }
  }

  private mutating func set(_ name: String, to volume: VolumeView?) {
    let next: Int? = volume.map { record(for: $0) }
    if let old = existing[name], old != next {
      records[old].versions.append(Version(step: step, exists: false))
      if step == restoreStep { records[old].wasDropped = true }
    }
    existing[name] = next
    guard let volume, let next else { return }
    if !volume.isBeingDeleted {
      records[next].awaitsErasure = volume.finalizers.contains(Self.erasureFinalizer)
      records[next].wasDropped = false
    } else if volume.isClaimed, !records[next].awaitsErasure {
      records[next].wasDropped = true
    }
    (records[next].newest, records[next].storage) = (volume, VolumeStorage(volume))
    records[next].versions.append(Self.version(of: volume, step: step))
  }

  /// Finds or makes a volume's record, and enters this version's place and claim in the indexes.
  private mutating func record(for volume: VolumeView) -> Int {
    let (id, storage): (String, VolumeStorage) = (volume.name + "/" + volume.uid, VolumeStorage(volume))
    let index: Int = known[id] ?? records.count
    if index == records.count { records.append(Record(newest: volume, storage: storage)) }
    known[id] = index
    if let uid = volume.claimUID { claimed[uid, default: []].insert(index) }
    if atPath[storage.path, default: []].insert(index).inserted {
      for last in storage.path.indices { belowPath[Array(storage.path[...last]), default: []].insert(index) }
    }
    return index
  }

  private static func version(of volume: VolumeView, step: Int) -> Version {
    Version(
      step: step, claim: volume.claimKey, claimUID: volume.claimUID, isClaimed: volume.isClaimed,
      mark: volume.annotations[returnKey].string, revision: Int64(volume.resourceVersion) ?? 0)
  }
}
