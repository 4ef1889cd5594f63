import KubeAPI

/// What the Node and its CSINode must say about the drivers. Pure.
///
/// Entries of drivers that haven't registered with this agent are kept: after an agent restart they are about to
/// register again.
struct NodeAdvertisement {
  var drivers: [String: Csi_NodeInfo]
  /// The drivers that have deregistered.
  var withdrawn: Set<String>
  /// Whether the API lets an entry's volume limit change in place.
  var isLimitMutable: Bool = false

  private static let idsKey: String = "csi.volume.kubernetes.io/nodeid"

  /// Rejects a driver whose topology contradicts a Node label, because volumes were placed by the label's current
  /// value.
  static func checkTopology(_ info: Csi_NodeInfo, on node: Value) throws {
    for (key, value) in info.topology.segments {
      guard let label = node["metadata"]["labels"][key].string, label != value else { continue }
      throw MountError("detected topology value collision: the driver reports \(key)=\(value), the node has \(label)")
    }
  }

  /// A merge patch; nil if the Node is right.
  func patch(for node: Value) -> Value? {
    let annotations = node["metadata"]["annotations"]
    var change: Value = [:]
    if annotations[VolumeManager.managedKey] != "true" { change["annotations"][VolumeManager.managedKey] = "true" }
    let known = (try? Value(json: annotations[Self.idsKey].string ?? "{}"))?.texts ?? [:]
    let ids = known.filter { !withdrawn.contains($0.key) }.merging(drivers.mapValues(\.nodeID)) { $1 }
    if ids != known {
      var object: Value = [:]
      for name in ids.keys.sorted() { object[name] = Value(ids[name]) }
      change["annotations"].set(Self.idsKey, to: ids.isEmpty ? .null : Value(object.jsonString))
    }
    for (key, value) in drivers.values.flatMap(\.topology.segments) where !node["metadata"]["labels"].has(key) {
      change["labels"][key] = Value(value)
    }
    return change.isEmpty ? nil : ["metadata": change]
  }

  /// The next `spec.drivers` of the CSINode; nil if it is right. A change of an immutable field takes two steps.
  func entries(after known: [Value]) -> [Value]? {
    let kept = known.flatMap { (entry: Value) -> [Value] in
      let name = entry["name"].string ?? ""
      guard let info = drivers[name] else { return withdrawn.contains(name) ? [] : [entry] }
      let wanted = Self.entry(name, info)
      guard entry["nodeID"] == wanted["nodeID"],
        entry["topologyKeys"].strings.sorted() == wanted["topologyKeys"].strings
      else { return [] }
      var changed: Value = entry
      changed["allocatable"] = wanted["allocatable"]
      return changed == entry || isLimitMutable ? [changed] : []
    }
    if kept != known { return kept }
    let missing = drivers.filter { driver in !known.contains { $0["name"].string == driver.key } }
    return missing.isEmpty ? nil : known + missing.sorted { $0.key < $1.key }.map { Self.entry($0.key, $0.value) }
  }

  private static func entry(_ name: String, _ info: Csi_NodeInfo) -> Value {
    var entry: Value = ["name": Value(name), "nodeID": Value(info.nodeID)]
    if !info.topology.segments.isEmpty { entry["topologyKeys"] = Value(info.topology.segments.keys.sorted()) }
    if info.maxVolumes > 0 { entry["allocatable"] = ["count": Value(Int32(clamping: info.maxVolumes))] }
    return entry
  }
}
