import KubeAPI
import KubeClient

/// What each machine's files contain, so that no machine prunes an object that another machine's file still has.
///
/// A `ManifestRecord` knows only the content that is in effect. The inventory has one ConfigMap in kube-system for each
/// file of each machine, also for a superseded one, and only that machine writes it. A machine removes an object from
/// its entry before it reads the others' entries. So of two machines that drop an object at once, at least one prunes.
struct ManifestInventory: Sendable {
  /// One file of one machine.
  struct Entry: Sendable {
    /// The name of the entry's ConfigMap.
    let name: String
    let machine: String
    let file: String
    let objects: [ManifestReference]
    /// Whether `machine` is the name of a Node, with whose deletion the entry stops counting.
    fileprivate let isNode: Bool
    fileprivate let stamp: String

    fileprivate init(_ configMap: Value) {
      let data: Value = configMap["data"]
      name = configMap["metadata"]["name"].string ?? ""
      machine = data["machine"].string ?? ""
      file = data["file"].string ?? ""
      objects = ManifestRecord.references(in: data["objects"])
      isNode = data["isNode"] == "true"
      stamp = data["stamp"].string ?? ""
    }
  }

  static let label: String = "martlet.io/manifest-inventory"

  /// The name of the machine's Node, or for a machine without one, its host name and its folder.
  let machine: String
  let isNode: Bool
  let client: APIClient

  /// Records what a file of this machine contains.
  func publish(_ manifest: Manifest, file: String, version: ManifestFolder.Version) async throws {
    let data: Value = [
      "machine": Value(machine), "isNode": Value(String(isNode)), "file": Value(file),
      "stamp": Value(Self.stamp(version)), "objects": ManifestRecord.text(of: manifest.objects.map(\.reference)),
    ]
    let name: String = name(ofFile: file)
    guard try await client.find(.configMaps, namespace: ManifestRecord.namespace, name: name)?["data"] != data else {
      return
    }
    let configMap: Value = [
      "apiVersion": "v1", "kind": "ConfigMap", "metadata": ["name": Value(name), "labels": [Self.label: ""]],
      "data": data,
    ]
    _ = try await client.apply(
      .configMaps, namespace: ManifestRecord.namespace, name: name, configMap, manager: PruneRule.fieldManager)
  }

  func withdraw(file: String) async throws { try await delete(name(ofFile: file)) }

  /// Removes this machine's entries of other files than these, and the entries that it wrote under a former name.
  func withdraw(allBut files: [String: ManifestFolder.Version]) async throws {
    for entry in try await entries() {
      let stamp: String? = files[entry.file].map(Self.stamp)
      if entry.machine == machine ? stamp == nil : stamp == entry.stamp { try await delete(entry.name) }
    }
  }

  /// The files of the other machines that are still in the cluster, whether they run or not.
  func others() async throws -> [Entry] {
    let entries: [Entry] = try await entries().filter { $0.machine != machine }
    var removed: Set<String> = []
    for node in Set(entries.filter(\.isNode).map(\.machine)) where try await client.find(.nodes, name: node) == nil {
      removed.insert(node)
    }
    return entries.filter { !removed.contains($0.machine) }
  }

  private func entries() async throws -> [Entry] {
    try await client.list(.configMaps, namespace: ManifestRecord.namespace, labelSelector: Self.label)["items"]
      .elements.map(Entry.init)
  }

  private func delete(_ name: String) async throws {
    do {
      _ = try await client.delete(.configMaps, namespace: ManifestRecord.namespace, name: name)
    } catch let error as StatusError where error.code == 404 {
      return
    }
  }

  private func name(ofFile file: String) -> String {
    "\(ManifestRecord.name(ofFile: file))-on-\(Manifest.hash(Array(machine.utf8)).prefix(10))"
  }

  /// Two machines' own files don't share an inode and a time to the microsecond.
  private static func stamp(_ version: ManifestFolder.Version) -> String { "\(version.inode)-\(version.written)" }
}
