import KubeAPI
import KubeClient

/// One attempt to make the cluster match one file: list the file's objects in its record, apply them, then prune.
struct ManifestSync: Sendable {
  /// An object as it was right after it was applied.
  struct Applied: Sendable {
    var type: ResourceType
    var resourceVersion: Value
    /// The object without its status, resourceVersion, kind and apiVersion.
    var content: Value

    init(_ object: Value, of type: ResourceType) {
      self.type = type
      resourceVersion = object["metadata"]["resourceVersion"]
      content = object
      for field in ["status", "kind", "apiVersion"] { content.remove(field) }
      content["metadata"].remove("resourceVersion")
    }

    /// Whether the object is unchanged since it was applied.
    func isCurrent(_ object: Value) -> Bool {
      object["metadata"]["resourceVersion"] == resourceVersion || Applied(object, of: type).content == content
    }
  }

  /// Another machine has written the record since this attempt read it.
  struct Superseded: Error {}

  private let client: APIClient
  private let file: String
  private let manifest: Manifest
  private let written: Int64
  private var record: ManifestRecord
  /// The record as the API server has it; null where there is none yet.
  private(set) var stored: Value
  /// The discovery results by API version, cached within an attempt.
  private var resources: [String: [Value]] = [:]
  /// Objects that aren't applied again while they stay as they are.
  private(set) var applied: [ManifestReference: Applied]
  /// Messages about the objects that couldn't be applied or pruned.
  private(set) var failures: [String] = []
  /// Objects that another file has, too.
  private(set) var conflicts: [String] = []
  /// How many objects were made or changed.
  private(set) var changed = 0
  private(set) var pruned = 0
  /// Messages about the objects that left the file, and stay for good.
  private(set) var kept: [String] = []
  /// Messages about the objects that left the file, and stay while another machine's file of this name has them.
  private(set) var held: [String] = []

  /// Reads the file's record. It writes nothing yet.
  init(
    _ manifest: Manifest, file: String, written: Int64, applied: [ManifestReference: Applied], client: APIClient
  ) async throws {
    self.client = client
    self.file = file
    self.manifest = manifest
    self.written = written
    self.applied = applied
    let found = try await Self.findRecord(ManifestRecord.name(ofFile: file), client)
    stored = found ?? .null
    record = found.map { ManifestRecord($0) } ?? ManifestRecord(file: file)
  }

  // MARK: The record

  /// The checksum of the content that is in effect in the cluster.
  var recordedChecksum: String { record.checksum }
  /// Whether objects that the file had are yet to be pruned.
  var hasLeftovers: Bool { !record.leftovers.isEmpty }

  /// - Returns: false if another machine's file of the same name takes precedence.
  mutating func claim(isEdited: Bool) async throws -> Bool {
    guard let adopted = record.adopting(manifest, written: written, isEdited: isEdited) else { return false }
    try await save(adopted)
    return true
  }

  private mutating func save(_ new: ManifestRecord) async throws {
    guard new != record else { return }
    var configMap = new.configMap
    do {
      if stored.isNull {
        stored = try await client.create(.configMaps, namespace: ManifestRecord.namespace, configMap)
      } else {
        configMap["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"]
        stored = try await client.update(.configMaps, configMap)
      }
    } catch let error as StatusError where error.code == 409 {
      throw Superseded()
    }
    record = new
  }

  /// Checks before each write that the record still has this file's checksum. An attempt may take long, and must not
  /// undo what a newer file has done meanwhile.
  private func checkRecord() async throws {
    let current = try await Self.findRecord(ManifestRecord.name(ofFile: file), client)
    guard current?["data"]["checksum"].string == manifest.checksum else { throw Superseded() }
  }

  private static func findRecord(_ name: String, _ client: APIClient) async throws -> Value? {
    try await find(.configMaps, namespace: ManifestRecord.namespace, name: name, client)
  }

  private static func find(
    _ type: ResourceType, namespace: String, name: String, _ client: APIClient
  ) async throws -> Value? {
    // A record may list an object that was refused for its name, which must not block the pruning of the others.
    guard (try? type.url(namespace: namespace, name: name).target()) != nil else { return nil }
    return try await client.find(type, namespace: namespace, name: name)
  }

  // MARK: Applying

  /// Applies either the Namespaces and CustomResourceDefinitions, or all other objects. A rejected object doesn't keep
  /// the others from being applied.
  mutating func apply(prerequisites: Bool) async throws {
    // Other files may have defined kinds since.
    resources = [:]
    for object in manifest.objects where object.reference.isPrerequisite == prerequisites {
      do {
        try await apply(object)
      } catch let error as StatusError {
        applied[object.reference] = nil
        failures.append("\(file):\(object.line): \(object.reference): \(object.hidingSecrets(in: error.message))")
      }
    }
  }

  private mutating func apply(_ object: Manifest.Object) async throws {
    let reference = object.reference
    guard let type = try await resourceType(of: reference.kind) else {
      throw StatusError(
        code: 404, reason: .notFound,
        message: "the API has no such kind in \(reference.kind.apiVersion); is its CRD missing?")
    }
    let live = try await Self.find(type, namespace: reference.namespace, name: reference.name, client)
    if let live, applied[reference]?.isCurrent(live) == true { return }
    applied[reference] = nil
    if let live, let other = try await rival(for: reference, live, type) {
      guard written > other.written else {
        return conflicts.append("\(file):\(object.line): \(reference) is managed by \(other.file), which is newer")
      }
      // Raise the record's timestamp, or the other file would take the object back.
      var raised = record
      raised.written = max(record.written, written)
      try await save(raised)
    }
    try await checkRecord()
    var value = object.value
    value["metadata"]["labels"][ManifestRecord.label] = Value(ManifestRecord.name(ofFile: file))
    if !type.isNamespaced { value["metadata"].remove("namespace") }
    // A file that was exported from a cluster has the origin of another object.
    if value["metadata"]["annotations"].has(PruneRule.originKey) {
      value["metadata"]["annotations"].remove(PruneRule.originKey)
    }
    var result = try await client.apply(
      type, namespace: reference.namespace, name: reference.name, value, manager: PruneRule.fieldManager)
    if let origin = PruneRule.origin(of: result, before: live) {
      let metadata: Value = ["uid": result["metadata"]["uid"], "annotations": [PruneRule.originKey: Value(origin)]]
      result = try await client.patch(
        type, namespace: reference.namespace, name: reference.name, .merge, ["metadata": metadata])
    }
    applied[reference] = Applied(result, of: type)
    if result["metadata"]["resourceVersion"] != live?["metadata"]["resourceVersion"] { changed += 1 }
  }

  /// The record of another file that has this object.
  private func rival(
    for reference: ManifestReference, _ live: Value, _ type: ResourceType
  ) async throws -> ManifestRecord? {
    guard let owner = live["metadata"]["labels"][ManifestRecord.label].string, !owner.isEmpty,
      owner != ManifestRecord.name(ofFile: file), let found = try await Self.findRecord(owner, client)
    else { return nil }
    let other = ManifestRecord(found)
    return other.objects.contains { $0.isSame(as: reference, isNamespaced: type.isNamespaced) } ? other : nil
  }

  /// - Returns: nil where the API server doesn't serve the kind.
  private mutating func resourceType(of kind: GroupVersionKind) async throws -> ResourceType? {
    if resources[kind.apiVersion] == nil {
      let (status, text) = try await client.text(URLPath(kind.groupVersion).target())
      guard status == 200 || status == 404 else {
        throw StatusError(code: status, reason: .unknown, message: "discovery of \(kind.apiVersion) answers \(status)")
      }
      resources[kind.apiVersion] = (try? Value(json: text))?["resources"].elements ?? []
    }
    for resource in resources[kind.apiVersion] ?? [] where resource["kind"].string == kind.kind {
      guard let plural = resource["name"].string, !plural.contains("/") else { continue }
      return ResourceType(kind, plural: plural, isNamespaced: resource["namespaced"].bool == true)
    }
    return nil
  }

  // MARK: Pruning

  /// Deletes the objects that were removed from the file, as far as `PruneRule` allows. After any failure it deletes
  /// nothing, because the rejected object may be the replacement for a removed one.
  ///
  /// - Parameters:
  ///   - wanted: the objects of all local files, including this one. An object that moved to another file stays.
  ///   - isDeleted: whether the file is gone from this machine.
  mutating func prune(except wanted: [ManifestReference], inventory: ManifestInventory, isDeleted: Bool) async throws {
    guard failures.isEmpty else { return }
    let others: [ManifestInventory.Entry] = hasLeftovers ? try await inventory.others() : []
    var pending: Set<ManifestReference> = []
    var staying: [ManifestReference] = wanted + others.flatMap(\.objects)
    // Namespaces and definitions come last, because they stay with any of their objects that stays.
    let leftovers: [ManifestReference] = record.leftovers.reversed()
    for reference in leftovers.filter({ !$0.isPrerequisite }) + leftovers.filter(\.isPrerequisite) {
      // An object that can't be pruned now may turn out to be one that stays.
      if reference.isPrerequisite, !failures.isEmpty {
        pending.insert(reference)
        continue
      }
      do {
        guard let type = try await resourceType(of: reference.kind) else { continue }
        let isSame: (ManifestReference) -> Bool = { $0.isSame(as: reference, isNamespaced: type.isNamespaced) }
        if wanted.contains(where: isSame) { continue }
        let holders: [ManifestInventory.Entry] = others.filter { $0.objects.contains(where: isSame) }
        // A file of this name shares this record, and finds the object there when it drops the object, too.
        if let twin = holders.first(where: { $0.file == file }) {
          pending.insert(reference)
          held.append(
            "\(file): \(reference) is not pruned while \(file) on \(twin.machine) has it. If that machine is gone, "
              + "run: kubectl -n \(ManifestRecord.namespace) delete configmap \(twin.name)")
        } else if holders.isEmpty, let reason = try await prune(reference, of: type, beside: staying) {
          kept.append("\(file): \(reference) is not pruned, because \(reason)")
          staying.append(reference)
        }
      } catch let error as StatusError {
        pending.insert(reference)
        failures.append("\(file): \(reference) can't be pruned: \(error.message)")
      }
    }
    var new = record
    new.leftovers.removeAll { !pending.contains($0) }
    if isDeleted { new.written = 0 }
    try await save(new)
  }

  /// - Parameter staying: the objects of all files on all machines, and those that this pruning keeps.
  /// - Returns: why the object stays; nil if it is gone, or isn't this file's any more.
  private mutating func prune(
    _ reference: ManifestReference, of type: ResourceType, beside staying: [ManifestReference]
  ) async throws -> String? {
    guard let live = try await Self.find(type, namespace: reference.namespace, name: reference.name, client),
      // A user may have recreated the object.
      let owner = live["metadata"]["labels"][ManifestRecord.label].string
    else { return nil }
    // A machine with an earlier release has no inventory, so only the label shows that its file has the object.
    if owner != ManifestRecord.name(ofFile: file), try await rival(for: reference, live, type) != nil {
      return "another file has it"
    }
    if let reason = PruneRule.reasonToKeep(live, as: reference, record: stored) { return reason }
    if let content = staying.first(where: { PruneRule.contains(live, as: reference, $0) }) {
      return "its \(content) stays"
    }
    // An earlier pruning may have kept a claim, and no file names those of a StatefulSet.
    if reference.isPrerequisite, reference.kind.group.isEmpty,
      let claim = try await client.listMetadata(.volumeClaims, namespace: reference.name).first(where: {
        !$0.isBeingDeleted
      })
    {
      return "its PersistentVolumeClaim \(quoted(claim.name)) stays"
    }
    try await checkRecord()
    do {
      try await client.delete(
        type, namespace: reference.namespace, name: reference.name,
        uid: live["metadata"]["uid"].string, propagation: "Background")
      pruned += 1
    } catch let error as StatusError where error.code == 404 {
      // Another machine with the same file has already deleted the object.
    }
    return nil
  }
}
