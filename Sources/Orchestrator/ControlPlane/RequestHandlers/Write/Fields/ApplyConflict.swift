import KubeAPI

/// Fields that an apply would change and another manager owns.
struct ApplyConflict {
  /// The maximum number of fields that the error response lists.
  fileprivate static let listed: Int = 1_000

  /// That manager's entry in `managedFields`.
  let entry: Value
  let fields: FieldSet

  /// The sort key. Kubernetes lists a manager's entry for a subresource before its entry for the object.
  fileprivate var rank: [String] { ManagedFields.identity(of: entry).map { $0.isEmpty ? "~" : $0 } }

  /// The manager as messages name it.
  fileprivate var owner: String {
    var text = quoted(entry["manager"].string ?? "")
    if let subresource = entry["subresource"].string, !subresource.isEmpty {
      text += " with subresource \(quoted(subresource))"
    }
    return entry["operation"] == "Update" ? "\(text) using \(entry["apiVersion"].string ?? "")" : text
  }
}

extension StatusError {
  /// The 409 that names each field and its owner; nil where there is no field.
  init?(_ conflicts: [ApplyConflict]) {
    var lines: [String] = []
    var causes: [Cause] = []
    let sorted = conflicts.sorted { $0.rank.lexicographicallyPrecedes($1.rank) }
    for conflict in sorted where !conflict.fields.isEmpty && causes.count < ApplyConflict.listed {
      let owner = conflict.owner.abbreviatedPath
      let paths = conflict.fields.paths(atMost: ApplyConflict.listed - causes.count)
      lines += ["conflicts with \(owner):"] + paths.map { "- \($0)" }
      causes += paths.map { Cause(reason: "FieldManagerConflict", message: "conflict with \(owner)", field: $0) }
    }
    guard let first = causes.first else { return nil }
    let count = conflicts.reduce(0) { $0 + $1.fields.count }
    let text =
      count == 1
      ? "1 conflict: \(first.message): \(first.field)" : "\(count) conflicts: \(lines.joined(separator: "\n"))"
    self.init(code: 409, reason: .conflict, message: "Apply failed with \(text)", details: Details(causes: causes))
  }
}
