import KubeAPI

/// JSON patch (RFC 6902): a list of operations, all or none of which take effect.
///
/// Paths are JSON pointers (RFC 6901). Kubernetes is more lenient than the RFC, and webhooks rely on it: a missing
/// member of an object reads as null, so it can be replaced, copied and tested; a missing `value` is null; a negative
/// index counts from the end. Only `replace` and `test` take the whole document.
///
/// Operations can copy parts of an object into each other and so make it grow exponentially in size
/// and depth; `Limits` bounds both.
public enum JSONPatch {
  public enum Limits {
    /// Operations in one patch.
    public static let operations = 10_000
    /// Bytes that all copies of one patch may add, as JSON: the greatest request.
    public static let copiedBytes = 3 * 1024 * 1024
  }

  /// - Throws: 400 for what is no list of operations.
  public static func operations(of patch: Value) throws(PatchError) -> [Value] {
    guard patch.isNull || patch.array != nil else {
      throw .malformed("json: cannot unmarshal \(patch.jsonTypeName) into Go value of type jsonpatch.Patch")
    }
    for operation in patch.elements where !operation.isNull {
      guard operation.object != nil else {
        throw .malformed("json: cannot unmarshal \(operation.jsonTypeName) into Go value of type jsonpatch.Operation")
      }
      for name in ["op", "path", "from"] where !operation[name].isNull && operation[name].string == nil {
        throw .malformed(
          "error decoding patch: json: cannot unmarshal \(operation[name].jsonTypeName) into Go struct field "
            + "jsonPatchOp.\(name) of type string")
      }
    }
    return patch.elements
  }

  /// - Throws: 400 for what is no patch, 422 for an operation that doesn't apply, 413 for too many.
  public static func apply(_ patch: Value, to original: Value) throws(PatchError) -> Value {
    let operations = try operations(of: patch)
    if operations.count > Limits.operations {
      throw PatchError(
        fault: .tooLarge,
        message: "The allowed maximum operations in a JSON patch is \(Limits.operations), got "
          + "\(operations.count)")
    }
    var document = original
    var copied = 0
    for operation in operations {
      try apply(operation, to: &document, copied: &copied)
    }
    return document
  }

  /// A key as a step of a pointer.
  static func escaped(_ key: String) -> String {
    key.unicodeScalars.map { $0 == "~" ? "~0" : $0 == "/" ? "~1" : String($0) }.joined()
  }

  private static func apply(_ operation: Value, to document: inout Value, copied: inout Int) throws(PatchError) {
    let name = operation["op"].string ?? "unknown"
    guard ["add", "remove", "replace", "move", "copy", "test"].contains(name) else {
      throw .doesNotApply("Unexpected kind: \(name)")
    }
    let (path, value) = (try Pointer(operation, "path"), operation["value"])
    switch name {
    case "add": try path.add(value, to: &document, "doc is missing path: \(quoted(path.text))")
    case "remove": _ = try path.remove(from: &document, "doc is missing path: \(path.text)")
    case "replace": try path.replace(by: value, in: &document)
    case "move":
      let from = try Pointer(operation, "from")
      let moved = try from.remove(from: &document, "doc is missing from path: \(from.text)")
      try path.add(moved, to: &document, "doc is missing destination path: \(path.text)")
    case "copy":
      let from = try Pointer(operation, "from")
      let source = try from.read(in: &document, "doc is missing from path: \(from.text)")
      copied += source.json.count
      if copied > Limits.copiedBytes {
        throw .doesNotApply(
          "Unable to complete the copy, the accumulated size increase of copy is \(copied), "
            + "exceeding the limit \(Limits.copiedBytes)")
      }
      try path.add(source, to: &document, "doc is missing destination path: \(path.text)")
    default:
      let found = try path.text.isEmpty ? document : path.read(in: &document, "is missing path: \(path.text)")
      if found != value {
        throw PatchError(fault: .testFailed, message: "testing value \(path.text) failed: test failed")
      }
    }
  }
}

/// The `path` or `from` of an operation. Its functions take what errors say where the way to its last step is missing.
private struct Pointer {
  let text: String
  private let operation: String
  private let steps: [String]

  init(_ source: Value, _ member: String) throws(PatchError) {
    let name = source["op"].string ?? ""
    guard let text = source[member].string else {
      throw .doesNotApply("\(name) operation failed to decode \(member): missing value")
    }
    self.text = text
    operation = name
    // What stands before the first slash is ignored.
    steps = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
      .dropFirst().map { Self.unescaped(Array($0)) }
    if steps.count > Value.Limits.nestingDepth { throw .malformed("exceeded max depth") }
  }

  // MARK: Operations

  func read(in document: inout Value, _ missing: String) throws(PatchError) -> Value {
    try edit(&document, steps[...], missing) { (node, step) throws(PatchError) in
      guard let count = node.array?.count else { return node[step] }
      return node[try index(step, count: count)]
    }
  }

  func add(_ new: Value, to document: inout Value, _ missing: String) throws(PatchError) {
    try checkDepth(new)
    _ = try edit(&document, steps[...], missing) { (node, step) throws(PatchError) in
      if let count = node.array?.count {
        // The end counts as a place, so -1 appends.
        node.insert(new, at: step == "-" ? count : try index(step, count: count + 1))
      } else {
        node.set(step, to: new)
      }
      return .null
    }
  }

  func remove(from document: inout Value, _ missing: String) throws(PatchError) -> Value {
    try edit(&document, steps[...], missing) { (node, step) throws(PatchError) in
      if let count = node.array?.count { return node.removeElement(at: try index(step, count: count)) ?? .null }
      guard let removed = node.remove(step) else {
        throw failure("Unable to remove nonexistent key: \(step): missing value")
      }
      return removed
    }
  }

  func replace(by new: Value, in document: inout Value) throws(PatchError) {
    try checkDepth(new)
    if text.isEmpty, new.object != nil || new.array != nil {
      document = new
      return
    }
    _ = try edit(&document, steps[...], "doc is missing path: \(text)") { (node, step) throws(PatchError) in
      if let count = node.array?.count {
        guard let index = try? index(step, count: count) else { throw absence("doc is missing key: \(text)") }
        node[index] = new
      } else {
        node.set(step, to: new)
      }
      return .null
    }
  }

  // MARK: Steps

  /// Walks to the object or array of the last step and lets `change` work there, in place: a patch of many
  /// operations must not copy the document for each.
  private func edit(
    _ node: inout Value, _ rest: ArraySlice<String>, _ missing: String,
    _ change: (inout Value, String) throws(PatchError) -> Value
  ) throws(PatchError) -> Value {
    // No binding of the container here: a second reference would make the change below a copy.
    let count = node.array?.count
    guard let step = rest.first, count != nil || node.object != nil else { throw absence(missing) }
    if rest.count == 1 { return try change(&node, step) }
    guard let count else { return try edit(&node[step], rest.dropFirst(), missing, change) }
    guard let index = try? index(step, count: count) else { throw absence(missing) }
    return try edit(&node[index], rest.dropFirst(), missing, change)
  }

  /// One of so many places.
  private func index(_ step: String, count: Int) throws(PatchError) -> Int {
    guard let number = Int(step), (-count..<count).contains(number) else {
      throw failure("Unable to access invalid index: \(step): invalid index referenced")
    }
    return number < 0 ? count + number : number
  }

  /// `~1` stands for a slash, `~0` for a tilde.
  private static func unescaped(_ step: [UInt8]) -> String {
    var result: [UInt8] = []
    var index = 0
    while index < step.count {
      if step[index] == UInt8(ascii: "~"), index + 1 < step.count,
        step[index + 1] == UInt8(ascii: "0") || step[index + 1] == UInt8(ascii: "1")
      {
        result.append(step[index + 1] == UInt8(ascii: "0") ? UInt8(ascii: "~") : UInt8(ascii: "/"))
        index += 2
      } else {
        result.append(step[index])
        index += 1
      }
    }
    return String(decoding: result, as: UTF8.self)
  }

  // MARK: Errors

  private func checkDepth(_ value: Value) throws(PatchError) {
    if steps.count + value.nestingDepth > Value.Limits.nestingDepth {
      throw .doesNotApply("\(operation) operation does not apply: exceeded max depth")
    }
  }

  private func absence(_ what: String) -> PatchError {
    .doesNotApply("\(operation) operation does not apply: \(what): missing value")
  }

  private func failure(_ why: String) -> PatchError {
    .doesNotApply("error in \(operation) for path: '\(text)': \(why)")
  }
}

extension Value {
  /// The name of the JSON type, as Go's decoder calls it.
  package var jsonTypeName: String {
    switch self {
    case .null: "null"
    case .bool: "bool"
    case .integer, .double: "number"
    case .string: "string"
    case .array: "array"
    case .object: "object"
    }
  }
}
