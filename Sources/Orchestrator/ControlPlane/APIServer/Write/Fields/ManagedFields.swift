import KubeAPI

/// The list `metadata.managedFields`: its order, its bound, and what clients may put there. `FieldManager` fills it.
enum ManagedFields {
  enum Limits {
    /// Entries of writes other than server-side apply, per object; the oldest of more are put together.
    static let updates = 10
  }

  /// What tells entries apart. A manager that updates has an entry for each version, one that applies has one for all.
  static func identity(of entry: Value) -> [String] {
    let version = entry["operation"] == "Update" ? entry["apiVersion"] : .null
    return [entry["manager"], entry["operation"], version, entry["subresource"]].map { $0.string ?? "" }
  }

  // MARK: Order

  /// The entries that say anything, in Kubernetes' order: those of server-side apply first, older ones before newer.
  /// Null for none.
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

  /// Puts the oldest of too many updates together, one entry a version. Entries of server-side apply stay: the next
  /// apply must know what the last one set.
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

  /// The entries that a write begins with: the stored ones, unless the client sends valid others. One empty entry
  /// forgets all. Source: Kubernetes, "Server-Side Apply", clearing managedFields.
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

  /// Whether two lists of entries say the same, whenever they were written.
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
