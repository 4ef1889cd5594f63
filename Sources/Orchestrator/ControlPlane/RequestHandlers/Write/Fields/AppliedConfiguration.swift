import KubeAPI
import KubeSchema

/// The body of a server-side apply, checked against its kind. It stays as it was written, with its zeros, nulls and
/// empty maps: they determine which fields the manager owns.
struct AppliedConfiguration: Sendable {
  let value: Value
  let warnings: [String]
  private let kind: GroupVersionKind

  init(_ patch: Patch, of kind: GroupVersionKind, _ shape: MergeShape, _ options: WriteOptions) throws(StatusError) {
    self.kind = kind
    value = Self.withIntegers(patch.value)
    guard value.object != nil else {
      throw .badRequest("error decoding YAML: the configuration to apply must be a map, not \(value.goType)")
    }
    let (version, name) = (value["apiVersion"].string ?? "", value["kind"].string ?? "")
    guard version == kind.apiVersion, name == kind.kind else {
      throw .badRequest("invalid object type: \(version.contains("/") ? "" : "/")\(version), Kind=\(name)")
    }
    guard value["metadata"]["managedFields"].isNull else { throw .badRequest("metadata.managedFields must be nil") }
    let problems = StructuredMerge.problems(in: value, shape)
    guard problems.isEmpty else { throw .unappliable(problems, of: kind, in: value) }
    if options.fieldValidation == .strict, !patch.duplicates.isEmpty {
      throw .strict(kind, unknown: [], duplicates: patch.duplicates)
    }
    warnings =
      options.fieldValidation == .warn ? StatusError.strictProblems(unknown: [], duplicates: patch.duplicates) : []
  }

  /// Kubernetes reads every configuration as YAML, in which `2.0` is the integer 2.
  private static func withIntegers(_ value: Value) -> Value {
    switch value {
    case .double(let number): return Int64(exactly: number).map(Value.integer) ?? value
    case .array(let items): return .array(items.map(withIntegers))
    case .object(var object):
      object.mutateValues { _, member in member = withIntegers(member) }
      return .object(object)
    default: return value
    }
  }

  /// Decodes the object by its schema, after this configuration was merged into it.
  func decode(_ merged: Value, of resource: ResourceDefinition) throws(StatusError) -> Value {
    var object = try resource.decode(merged, refusal: refusal).value
    let shape = MergeShape(resource)
    if resource.structure != nil { Self.restoreNulls(of: merged, in: &object, shape) }
    // An object of a built-in kind keeps an empty spec even if all fields of the spec were pruned.
    if let empty = shape.implied("spec") { object.setDefault("spec", to: empty) }
    return object
  }

  /// The error for a value that has the right JSON type but can't be parsed, such as a malformed quantity. Kubernetes
  /// returns the same status code.
  func refusal(_ error: SchemaError) -> StatusError {
    let type = "\(kind.group)/\(kind.version), Kind=\(kind.kind)"
    let name = ["namespace", "name"].map { value["metadata"][$0].string ?? "" }.joined(separator: "/")
    return StatusError(
      code: 500, reason: .unknown,
      message: "failed to convert new object (\(name); \(type)) to proper version: unable to convert unstructured "
        + "object to \(type): \(error.patchMessage)")
  }

  /// Restores the nulls that decoding dropped because the custom resource's schema doesn't allow them. After an apply,
  /// validation must see these nulls.
  private static func restoreNulls(of merged: Value, in object: inout Value, _ shape: MergeShape) {
    for (index, item) in merged.elements.enumerated() { restoreNulls(of: item, in: &object[index], shape.element) }
    for member in merged.members {
      guard let place = shape.member(member.key), place.refusesNull || !member.value.isNull else { continue }
      switch member.value {
      case .null: object.set(member.key, to: .null)
      case .object, .array: restoreNulls(of: member.value, in: &object[member.key], place)
      default: break
      }
    }
  }
}
