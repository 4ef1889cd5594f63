import Diagnostics
import KubeAPI
import KubeSchema
import LocalVolumeRules
import SnapshotStorage
import StoreMember

/// Says what a restore does to a cluster. Pure.
public struct RestorePreview {
  /// How many objects a sentence names; the rest are counted.
  private static let named: Int = 10
  /// Objects of these resources let somebody in.
  private static let granting: Set<String> = ["serviceaccounts", "rolebindings", "clusterrolebindings"]

  private let restored: ClusterOutline
  /// Nil if the machine has no store that can be read.
  private let present: ClusterOutline?

  public init(restoring restored: ClusterOutline, over present: ClusterOutline?) {
    (self.restored, self.present) = (restored, present)
  }

  /// The present state, if it is a state of the same cluster.
  private var later: ClusterOutline? { present?.identity == restored.identity ? present : nil }

  public var replacesAnotherCluster: Bool { present != nil && later == nil }

  private static func list(_ names: some Sequence<String>) -> String {
    let all: [String] = names.sorted()
    return all.prefix(named).joined(separator: ", ") + (all.count > named ? " and \(all.count - named) more" : "")
  }

  private static func titles(_ keys: some Sequence<String>) -> String {
    list(keys.compactMap { ObjectKeyName($0)?.title })
  }

  /// Which cluster and moment come back, and what they replace.
  public var summary: [String] {
    let nodes: [String] = restored.revisions.keys.filter { $0.hasPrefix(PastState.nodesPrefix) }
      .compactMap { ObjectKeyName($0)?.name }
    let cluster: String =
      "The backup is of the cluster \(restored.identity ?? "without an id"), "
      + (nodes.isEmpty ? "without nodes" : "with the nodes \(Self.list(nodes))")
      + ", at revision \(restored.revision)\(restored.time.map { " (\(TypedTime.text($0)))" } ?? "")."
    guard let present else { return [cluster] }
    let state: String = "at revision \(present.revision)\(present.time.map { " (\(TypedTime.text($0)))" } ?? "")"
    guard later != nil else {
      return [cluster, "IT REPLACES ANOTHER CLUSTER: \(present.identity ?? "one without an id"), \(state)."]
    }
    guard present.revision > restored.revision else { return [cluster, "It replaces this cluster's store \(state)."] }
    var leads: [String] = []
    if let (new, old) = present.time.flatMap({ new in restored.time.map { (new, $0) } }), new > old {
      leads.append(humanDuration(.microseconds(new - old)))
    }
    let revisions: Int64 = present.revision - restored.revision
    leads.append(revisions < RevisionBump.step / 2 ? "\(revisions) revisions" : "an earlier restore")
    let lead: String = leads.joined(separator: " and ")
    return [cluster, "It replaces this cluster's store \(state), which is newer by \(lead)."]
  }

  /// For each resource, how many objects come back, go and change; nil without a present state, or if none does.
  public var changes: String? {
    guard let present else { return nil }
    var counts: [String: [Int]] = [:]
    for key in Set(restored.revisions.keys).union(present.revisions.keys) {
      guard restored.revisions[key] != present.revisions[key], let resource = ObjectKeyName(key)?.resource else {
        continue
      }
      counts[resource, default: [0, 0, 0]][
        present.revisions[key] == nil ? 0 : restored.revisions[key] == nil ? 1 : 2] += 1
    }
    let rows: [[String]] = counts.sorted { $0.key < $1.key }.map { [$0.key] + $0.value.map(String.init) }
    return rows.isEmpty ? nil : TextTable(titles: ["resource", "come back", "go", "change"], rows: rows).text
  }

  /// What is wrong with the backup, though it can be restored.
  public var faults: [String] {
    restored.unreadable.map { ["some objects need keys that the backup lacks: \($0)"] } ?? []
  }

  /// What an operator may not expect of the restore, without a final stop.
  public var warnings: [String] {
    var found: [String] = []
    func add(_ text: String, _ keys: some Collection<String>) {
      if !keys.isEmpty { found.append("\(text): \(Self.titles(keys))") }
    }
    add("these deletions had begun, and will resume; to avoid that, restore an earlier moment", restored.deletions)
    guard let later else {
      add(
        "these may repeat work that was done after that moment", Array(restored.cronJobs.keys) + restored.unfinishedJobs
      )
      return found + ["tokens and permissions that were revoked after that moment are valid again"]
    }
    let repeated: [String] =
      restored.cronJobs.filter { key, last in later.cronJobs[key].map { $0 > last } ?? true }.map(\.key)
      + restored.unfinishedJobs.subtracting(later.unfinishedJobs)
    add("these will run again, although they have since run, or been suspended or deleted", repeated)
    let revived: [String] = restored.revisions.keys.filter { key in
      restored.revisions[key] != later.revisions[key]
        && (restored.tokens.contains(key) || Self.granting.contains(ObjectKeyName(key)?.resource ?? ""))
    }
    add("these have since been deleted or changed, and grant their former access again", revived)
    func add(_ text: String, volumes: some Collection<VolumeView>) {
      let names: [String] = volumes.map { volume in
        let claim: String? = volume.claim["name"].string.map { "\(volume.claim["namespace"].string ?? "")/\($0)" }
        return claim.map { "\($0) (\(volume.name)\(volume.trashNode.map { " on " + $0 } ?? ""))" } ?? volume.name
      }
      if !names.isEmpty { found.append("\(text): \(Self.list(names))") }
    }
    add(
      "these claims' volumes were made later; their data stays, and 'martlet undelete pvc NAME -n NAMESPACE --revision "
        + "\(later.revision)' puts it back",
      volumes: later.volumes.filter { restored.volumes[$0.key] == nil }.values)
    let deleted: [VolumeView] = restored.volumes.filter { later.volumes[$0.key] == nil }.values.filter {
      $0.trashNode != nil
    }
    func isErased(_ volume: VolumeView) -> Bool {
      volume.trashNode.flatMap { later.nodes[$0] }.flatMap { VolumeInventory.hasDirectory(of: volume, on: $0) } == false
    }
    // A node erases its trash also while the cluster is down, so the Node's inventory may be out of date.
    add(
      "these claims get their data back from their nodes' trash, unless a node has erased it since its last report",
      volumes: deleted.filter { !isErased($0) })
    add(
      "THE DATA OF THESE CLAIMS IS GONE, so their pods will wait until you delete them and their claims",
      volumes: deleted.filter(isErased))
    return found
  }
}
