import Archive
import Foundation
import KubeAPI
import Primitives
import RequestHandlers
import StoreMember

/// Carries the revocations of `martlet remove` and `martlet leave` from later states of a cluster into its backup.
public struct RemovedWorkers {
  public static let name: String = "martlet-removed-workers"
  static let key: String = PastState.prefix(of: "configmaps") + "kube-system/" + name
  /// How many histories of an archive are replayed, the newest first. Some may be other clusters'.
  private static let mostHistories: Int = 2

  private static var now: Timestamp { Timestamp(secondsSinceEpoch: Int64(Date().timeIntervalSince1970)) }

  private let restored: ClusterOutline
  /// The entries that revoke more than the backup's, by node name.
  public private(set) var added: [String: String] = [:]
  /// A line for each archive that couldn't be replayed.
  public private(set) var failures: [String] = []
  /// The revision of the newest state that was seen.
  private var revision: Int64

  public init(restoring restored: ClusterOutline) {
    self.restored = restored
    revision = restored.revision
  }

  /// For a restored cluster that runs, given its Namespace `kube-system` and its record, if it has one.
  public init(namespace: Value, record: Value?) {
    var outline: ClusterOutline = ClusterOutline()
    outline.identity = AnyObjectView(namespace).uid
    if let record { outline.take(record, at: Self.key) }
    self.init(restoring: outline)
  }

  /// Ignores another cluster's state.
  public mutating func add(_ later: ClusterOutline) {
    guard later.identity == restored.identity else { return }
    revision = max(revision, later.revision)
    for (node, time) in later.removedWorkers {
      // An entry that is no number revokes every certificate.
      let known: Int64 = (added[node] ?? restored.removedWorkers[node]).map { Int64($0) ?? .max } ?? .min
      if Int64(time) ?? .max > known { added[node] = time }
    }
  }

  /// Adds the end of an archive, if that is newer than all states so far. Damage there must not stop a restore.
  public mutating func add(_ archive: ArchiveSource, past: ClusterPast) async {
    for catalog in archive.catalogs.reversed().prefix(Self.mostHistories)
    where catalog.spans.last?.endRevision ?? 0 > revision {
      do { add(try await past.read(.latest, in: catalog, of: archive) { try ClusterOutline($0, time: nil) }) } catch {
        failures.append("cannot look for removed workers in \(archive.name): \(error)")
      }
    }
  }

  /// A record, or a new one, with the added entries.
  public func adding(to record: Value?) -> Value {
    let metadata: Value = ["name": Value(Self.name), "namespace": "kube-system"]
    var map: Value = record ?? ["apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata]
    for node in added.keys.sorted() { map["data"][node] = Value(added[node]) }
    return map
  }

  public func puts(into state: PastState) throws -> [(key: String, value: [UInt8])] {
    let prefix: String = PastState.prefix(of: "nodes")
    let nodes: [PastObject] = try state.objects(below: prefix) { added[String($0.dropFirst(prefix.count))] != nil }
    return try record(in: state)
      + state.puts(of: nodes.map { PastObject(key: $0.key, object: Self.notReady($0.object)) })
  }

  /// A ready Node would get new pods, and would keep its machine from joining again under the same name.
  static func notReady(_ node: Value) -> Value {
    var node: Value = node
    node["status"]["conditions"] = .array(
      node["status"]["conditions"].elements.map { stored in
        guard stored["type"] == "Ready" else { return stored }
        var condition: Value = stored
        condition["status"] = "Unknown"
        condition["reason"] = "NodeStatusUnknown"
        condition["message"] = "The node was removed after the backup."
        condition["lastTransitionTime"] = Value(now)
        return condition
      })
    return node
  }

  private func record(in state: PastState) throws -> [(key: String, value: [UInt8])] {
    let stored: PastObject? = try state.objects(below: Self.key, where: { $0 == Self.key }).first
    var map: Value = adding(to: stored?.object)
    guard stored == nil else { return try state.puts(of: [PastObject(key: Self.key, object: map)]) }
    map["metadata"]["uid"] = Value(UUID().uuidString.lowercased())
    map["metadata"]["creationTimestamp"] = Value(Self.now)
    return [(key: Self.key, value: try state.values.value(ofNew: map, at: Self.key))]
  }
}
