import Archive
import KubeAPI

/// The list of what was deleted, from the archived changes in order. Pure.
///
/// The list has the deletions that `martlet undelete` finds. It leaves out what controllers delete and recreate all the
/// time, and counts the contents of a namespace or a CustomResourceDefinition with their container. Each object is
/// reduced to its `outline` as it comes in, so neither the list nor its memory holds a Secret's data.
struct DeletedObjects: Sendable {
  enum Limits {
    /// The newest rows that are listed. As many further rows stay if they lead to a volume, which a trash may hold.
    static let rows: Int = 1_000
  }

  /// What has the deleted object's name now.
  enum State: String, Sendable {
    case gone, terminating, exists
  }

  struct Row: Sendable {
    let deletion: Deletions.Deletion
    let state: State
    /// False for a claim whose name was deleted again later, with another volume.
    var isLast: Bool = true
    /// The objects that went with a container and are still gone, counted by kind.
    var contents: [String: Int] = [:]
    /// The volumes of the claim, or of the claims among `contents`.
    var volumes: [String] = []
    /// The containers that must come back first.
    var needs: [String] = []
  }

  /// The cluster makes and removes these objects for its own bookkeeping.
  private static let bookkeeping: Set<String> = [
    "certificatesigningrequests", "csinodes", "ipaddresses", "volumeattachments",
  ]

  private var deletions: Deletions = Deletions()
  /// The objects that exist after the newest change, by their keys, each with its volume if it is a claim.
  private var present: [String: (state: State, volume: String?)] = [:]
  /// The revision at which the last deletion of each container ended.
  private var ends: [String: Int64] = [:]

  static func isWanted(key: String) -> Bool {
    ObjectKeyName(key).map { !$0.isPassing && !bookkeeping.contains($0.resource) } ?? false
  }

  mutating func add(_ change: ClusterPast.Change) {
    let key: String = change.key
    if let object = change.object {
      let isUninstalled: Bool = HelmRecord(object)?.isUninstalled == true
      present[key] = (
        AnyObjectView(object).isBeingDeleted ? .terminating : isUninstalled ? .gone : .exists, Self.volume(of: object)
      )
      if Self.isManaged(object) { return }
    } else {
      present[key] = nil
    }
    deletions.add(
      ClusterPast.Change(
        key: key, object: change.object.map(Self.outline), revision: change.revision, time: change.time,
        isExact: change.isExact))
    if change.object == nil, deletions.last[key]?.object.isContainer == true { ends[key] = change.revision }
  }

  /// Newest first.
  var rows: [Row] {
    var rows: [String: Row] = deletions.last.mapValues { row(for: $0) }
    var earlier: [Row] = []
    for (key, deletion) in deletions.last {
      let volume: String? = Self.volume(of: deletion.object)
      var seen: Set<String?> = [volume, present[key]?.volume]
      for other in (deletions.claims[key] ?? []).reversed() where seen.insert(Self.volume(of: other.object)).inserted {
        earlier.append(row(for: other))
        earlier[earlier.count - 1].isLast = false
      }
      guard let container = Self.containers(of: key).first(where: { hasTaken($0, deletion) }) else { continue }
      if let now = present[key], now.state == .exists {
        // A claim that was recreated with another volume keeps its own row, which leads to the former data.
        if now.volume == volume { rows[key] = nil }
      } else {
        rows[key] = nil
        rows[container]?.contents[deletion.object["kind"].string ?? "", default: 0] += 1
        rows[container]?.volumes += [volume].compactMap(\.self)
      }
    }
    return (Array(rows.values) + earlier).sorted {
      ($1.deletion.revision, $0.deletion.past.key) < ($0.deletion.revision, $1.deletion.past.key)
    }
  }

  private func row(for deletion: Deletions.Deletion) -> Row {
    let (key, volume): (String, String?) = (deletion.past.key, Self.volume(of: deletion.object))
    return Row(
      deletion: deletion, state: present[key]?.state ?? .gone,
      volumes: [volume].compactMap(\.self).filter { $0 != present[key]?.volume },
      needs: Self.containers(of: key).filter { present[$0]?.state != .exists }.compactMap {
        deletions.last[$0]?.object.title
      })
  }

  /// Whether an object was deleted in the course of its container's last deletion.
  private func hasTaken(_ container: String, _ deletion: Deletions.Deletion) -> Bool {
    guard let start = deletions.last[container]?.revision, start <= deletion.revision else { return false }
    // An end before the start belongs to an earlier deletion, and the last one is still under way.
    return ends[container].map { $0 < start || deletion.revision <= $0 } ?? true
  }

  /// The keys of an object's namespace and definition.
  private static func containers(of key: String) -> [String] {
    guard let name = ObjectKeyName(key) else { return [] }
    return (name.namespace.isEmpty ? [] : [PastState.namespacesPrefix + name.namespace])
      + (name.isCustom ? [PastState.definitionsPrefix + name.resource] : [])
  }

  private static func volume(of object: Value) -> String? {
    guard object.isClaim, case let name = VolumeClaimView(object).volumeName, !name.isEmpty else { return nil }
    return name
  }

  /// Whether the cluster makes an object for the sake of another, with which it comes back.
  private static func isManaged(_ object: Value) -> Bool {
    let view: AnyObjectView = AnyObjectView(object)
    if object.isClaim { return view.controller?.kind == "Pod" }
    if object.isKind("Secret") { return false }
    if object.isKind("PersistentVolume") { return (VolumeView(object).trashNode ?? VolumeView(object).eraser) != nil }
    return view.controller != nil || view.labels.has("endpoints.kubernetes.io/managed-by")
      || view.annotations.has("endpoints.kubernetes.io/last-change-trigger-time")
      || view.labels.has("kube-aggregator.kubernetes.io/automanaged")
      || object.isKind("ServiceAccount") && view.name == "default"
      || object.isKind("ConfigMap") && view.name == "kube-root-ca.crt" || object.isIssuedByCluster
  }

  /// What `Deletions` reads of an object. Annotations are left out, because they may hold a copy of a Secret.
  private static func outline(_ object: Value) -> Value {
    var outline: Value = ["apiVersion": object["apiVersion"], "kind": object["kind"]]
    for key in ["name", "namespace", "uid", "labels", "deletionTimestamp"] {
      outline["metadata"][key] = object["metadata"][key]
    }
    if let volume = volume(of: object) { outline["spec"]["volumeName"] = Value(volume) }
    return outline
  }

  var value: Value {
    let all: [Row] = rows
    let older: [Row] = all.dropFirst(Limits.rows).filter { !$0.volumes.isEmpty }
    let listed: [Row] = Array(all.prefix(Limits.rows)) + Array(older.prefix(Limits.rows))
    return ["items": .array(listed.map(\.value)), "omitted": Value(all.count - listed.count)]
  }
}

extension DeletedObjects.Row {
  fileprivate var value: Value {
    let view: AnyObjectView = AnyObjectView(deletion.object)
    var counts: Value = [:]
    for (kind, count) in contents.sorted(by: { $0.key < $1.key }) { counts[kind] = Value(count) }
    return [
      "apiVersion": deletion.object["apiVersion"], "kind": deletion.object["kind"], "namespace": Value(view.namespace),
      "name": Value(view.name), "time": Value(deletion.time?.archiveTimeText), "exact": Value(deletion.isExact),
      // The revision is text, as a resourceVersion is, since JavaScript rounds large numbers.
      "lastRevision": Value(String(deletion.revision - 1)), "state": Value(state.rawValue), "last": Value(isLast),
      "contents": counts, "volumes": Value(volumes.sorted()), "needs": Value(needs),
    ]
  }
}

extension ClusterPast {
  /// The list of `DeletedObjects`, with the times that the archive covers, and a warning for each damaged file.
  public func deletedObjects(in archive: ClusterArchive) async throws -> Value {
    let isWanted: @Sendable (String) -> Bool = { DeletedObjects.isWanted(key: $0) }
    let (found, warnings): (DeletedObjects, [String]) = try await reduce(
      [(PastState.root, isWanted)], in: archive, into: DeletedObjects()
    ) { $0.add($1) }
    var value: Value = found.value
    value["from"] = Value(archive.lineage.first?.spans.first?.startTime.archiveTimeText)
    value["to"] = Value(archive.lineage.last?.spans.last?.endTime.archiveTimeText)
    value["warnings"] = Value(warnings)
    return value
  }
}
