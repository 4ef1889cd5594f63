import HTTP1Client
import KubeAPI
import LocalVolumeRules
import RequestHandlers

/// Asks the nodes about their local volumes. Their answers are parsed and written again, as the doctor's are.
extension PageEndpoints {
  private enum NodeLimits {
    static let concurrency: Int = 32
    /// A node that takes longer counts as silent.
    static let timeout: Duration = .seconds(5)
    /// The newest volumes of all trashes that are listed.
    static let trashed: Int = 1_000
  }

  /// The disk space of each local volume, by the volume's name. It is null where the node hasn't reported it.
  ///
  /// - Parameters:
  ///   - namespace: selects the volumes that are bound to its claims; empty for all volumes.
  ///   - name: selects one volume; empty for all.
  func volumeSizes(named name: String, in namespace: String, by user: UserInfo) async throws(StatusError) -> Value {
    let seesAll: Bool = namespace.isEmpty ? (try? await list("persistentvolumes", by: user)) != nil : false
    if !seesAll { _ = try await list("persistentvolumeclaims", in: namespace, by: user) }
    let volumes: [VolumeView] = cached("persistentvolumes").map(VolumeView.init).filter { volume in
      volume.localNode != nil && (name.isEmpty || volume.name == name)
        && (seesAll || volume.object["status"]["phase"] == "Bound")
        && (namespace.isEmpty || volume.claim["namespace"].string == namespace)
    }
    let answers: [String: Value] = await documents("/stats/volumes", of: Set(volumes.compactMap(\.localNode)))
    let items: [Value] = volumes.map { volume in
      let node: String = volume.localNode ?? ""
      var item: Value = [
        "name": Value(volume.name), "node": Value(node), "answered": Value(answers.keys.contains(node)),
      ]
      if let bytes = answers[node]?[volume.name].integer { item["bytes"] = Value(bytes) }
      return item
    }
    return ["items": .array(items)]
  }

  /// The volumes in the nodes' trashes, newest first, and the nodes that have some but don't list them.
  func trashedVolumes(by user: UserInfo) async throws(StatusError) -> Value {
    try await requireAdministrator(user)
    let keepers: [(name: String, inventory: VolumeInventory)] = cached("nodes").map(NodeView.init).compactMap { node in
      guard let inventory = VolumeInventory(of: node), inventory.trashCount > 0 else { return nil }
      return (node.name, inventory)
    }
    let answers: [String: Value] = await documents("/stats/trash", of: Set(keepers.map(\.name)))
    var (items, silent): ([Value], [Value]) = ([], [])
    for (node, inventory) in keepers {
      guard let entries = answers[node]?["items"].array else {
        silent.append(["node": Value(node), "count": Value(inventory.trashCount), "bytes": Value(inventory.trashBytes)])
        continue
      }
      for entry in entries {
        var item: Value = ["node": Value(node)]
        for key in ["name", "claim", "deleted", "expires"] {
          item[key] = Value((entry[key].string ?? "").abbreviated(to: 512))
        }
        if let bytes = entry["bytes"].integer { item["bytes"] = Value(bytes) }
        items.append(item)
      }
    }
    items.sort { $0["deleted"].string ?? "" > $1["deleted"].string ?? "" }
    return [
      "items": .array(Array(items.prefix(NodeLimits.trashed))), "silent": .array(silent),
      "omitted": Value(max(items.count - NodeLimits.trashed, 0)),
    ]
  }

  /// The documents of the nodes that answer, by their names.
  private func documents(_ path: String, of names: Set<String>) async -> [String: Value] {
    await withTaskGroup(of: (name: String, bytes: [UInt8]?).self) { group in
      var answers: [String: Value] = [:]
      func take(_ answer: (name: String, bytes: [UInt8]?)) {
        if let bytes = answer.bytes, let document = try? Value(json: bytes) { answers[answer.name] = document }
      }
      var asked: Int = 0
      for name in names.sorted() {
        // Each node that is down would hold a place for the whole timeout.
        guard let node = reader.node(named: name), NodeView(node).condition("Ready")?["status"] != "Unknown",
          let address = nodes.address(of: node)
        else { continue }
        asked += 1
        if asked > NodeLimits.concurrency, let answer = await group.next() { take(answer) }
        group.addTask { [nodes] in
          let bytes: [UInt8]?? = await within(NodeLimits.timeout) { try? await nodes.document(path, from: address) }
          return (name, bytes.flatMap(\.self))
        }
      }
      while let answer = await group.next() { take(answer) }
      return answers
    }
  }
}
