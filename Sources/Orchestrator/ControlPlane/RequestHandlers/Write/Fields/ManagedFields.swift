import KubeAPI

/// The list `metadata.managedFields`: its order, its bound, and what clients may put there. `FieldManager` fills it.
enum ManagedFields {
  enum Limits {
    /// The maximum number of `Update` entries per object. Beyond it, the oldest entries are merged.
    static let updates = 10
  }

  /// The key that identifies an entry. A manager has one `Update` entry per API version, but one `Apply` entry for all
  /// versions.
  static func identity(of entry: Value) -> [String] {
    let version = entry["operation"] == "Update" ? entry["apiVersion"] : .null
    return [entry["manager"], entry["operation"], version, entry["subresource"]].map { $0.string ?? "" }
  }

  // MARK: Order

  /// The entries that own any field, in Kubernetes' order: `Apply` entries first, older before newer. Null if there are
  /// none.
  static func arranged(_ entries: [Value]) -> Value {
    var entries = entries.filter { !$0["fieldsV1"].isEmpty }
    if entries.count < 2 { return entries.isEmpty ? .null : .array(entries) }
    entries.sort(by: precedes)
    if entries.count > Limits.updates, joinOldest(&entries) { entries.sort(by: precedes) }
    return .array(entries)
  }

  private static func precedes(_ one: Value, _ other: Value) -> Bool {
    for field in ["operation", "time", "manager", "apiVersion", "subresource"] {
      let (left, right) = (one[field].string ?? "", other[field].string ?? "")
      if left != right { return left < right }
    }
    return false
  }

  /// Merges the oldest `Update` entries, into one per API version, if there are too many. `Apply` entries are never
  /// merged: the next apply must know which fields the last one set.
  ///
  /// - Returns: whether there were too many.
  private static func joinOldest(_ entries: inout [Value]) -> Bool {
    let updates = entries.indices.filter { entries[$0]["operation"] == "Update" }
    var surplus = updates.count - Limits.updates
    if surplus <= 0 { return false }
    var joint: [String: Int] = [:]
    var gone: Set<Int> = []
    for index in updates where surplus > 0 {
      let version = entries[index]["apiVersion"].string ?? ""
      guard let first = joint[version] else {
        joint[version] = index
        continue
      }
      var fields = FieldSet(entries[first]["fieldsV1"])
      fields.formUnion(FieldSet(entries[index]["fieldsV1"]))
      entries[first]["manager"] = "ancient-changes"
      entries[first]["subresource"] = .null
      entries[first]["time"] = entries[index]["time"]
      entries[first]["fieldsV1"] = fields.value
      gone.insert(index)
      surplus -= 1
    }
    entries = entries.indices.filter { !gone.contains($0) }.map { entries[$0] }
    return true
  }

  // MARK: From clients

  /// The entries that a write begins with: the stored ones, unless the client sends a different, valid list. A list of
  /// one empty entry clears managedFields. Source: Kubernetes, "Server-Side Apply", clearing managedFields.
  static func base(given: Value, stored: Value) -> [Value] {
    if given.isEmpty || given == stored { return stored.elements }
    if given == [[:]] { return [] }
    guard isValid(given) else { return stored.elements }
    var seen: Set<[String]> = []
    return given.elements.reversed().filter { seen.insert(identity(of: $0)).inserted && !$0["fieldsV1"].isEmpty }
  }

  static func isValid(_ list: Value) -> Bool {
    list.elements.allSatisfy { entry in
      ["Apply", "Update"].contains(entry["operation"].string) && entry["fieldsType"] == "FieldsV1"
        && !entry["apiVersion"].isEmpty && (entry["fieldsV1"].isNull || entry["fieldsV1"].object != nil)
    }
  }

  /// Whether two lists of entries are equal apart from their timestamps and order.
  static func areEqual(_ one: Value, _ other: Value) -> Bool {
    if one == other { return true }
    func timeless(_ list: Value) -> [Value] {
      list.elements.map { entry in
        var entry = entry
        entry["time"] = .null
        return entry
      }.sorted(by: precedes)
    }
    return timeless(one) == timeless(other)
  }
}
