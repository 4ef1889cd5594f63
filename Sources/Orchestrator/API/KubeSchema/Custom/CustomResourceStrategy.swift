import KubeAPI

/// Objects of custom kinds: what the definition's schema and its rules say, and what is so for all objects.
struct CustomResourceStrategy: ResourceStrategy {
  let structure: StructuralSchema
  let hasStatus: Bool
  let hasGeneration = true
  let allowsUnconditionalUpdate = false
  var metadataFixedInStatus: [String] { Self.allMetadata }
  private let rules: LazySchemaRules
  /// Where the scale subresource finds its numbers: `.spec.replicas`.
  private let replicaPaths: [String]
  private let selectorPath: String?
  /// False for stranded objects (`CustomVersions`).
  private let hasDefaults: Bool

  /// - Parameter scale: `subresources.scale` of the version.
  init(structure: StructuralSchema, hasStatus: Bool, scale: Value = .null, hasDefaults: Bool = true) {
    self.hasDefaults = hasDefaults
    replicaPaths = ["specReplicasPath", "statusReplicasPath"].compactMap { scale[$0].string }
    selectorPath = scale["labelSelectorPath"].string
    self.structure = structure
    self.hasStatus = hasStatus
    rules = LazySchemaRules(structure)
  }

  func applyDefaults(_ object: inout Value) {
    if hasDefaults { structure.applyDefaults(&object) }
  }

  func prepareForCreate(_ object: inout Value) {
    object["metadata"]["generation"] = 1
    if hasStatus { object.remove("status") }
  }

  func changesGeneration(_ object: Value, from old: Value) -> Bool {
    func content(_ object: Value) -> Value {
      var object = object
      object.remove("metadata")
      if hasStatus { object.remove("status") }
      return object
    }
    return content(object) != content(old)
  }

  // MARK: Validation

  func validate(_ object: Value) -> [FieldError] { validate(object, from: nil) }
  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object, from: old)
  }
  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object, from: old, isStatusOnly: true)
  }

  /// - Parameter warn: gets the rules that fail for unchanged values, which don't stop an update.
  func validate(
    _ object: Value, from old: Value?, isStatusOnly: Bool = false, warn: ([String]) -> Void = { _ in }
  ) -> [FieldError] {
    let errors =
      schemaProblems(object, from: old, isStatusOnly: isStatusOnly) + replicaProblems(object, from: old)
      + selectorProblems(object, from: old)
    guard let rules = rules.value else { return errors }
    // Rules rely on what the schema says.
    guard errors.contains(where: \.hidesOthers) else {
      let (failed, tolerated): ([FieldError], [FieldError]) = rules.validate(object, from: old ?? .null)
      if !tolerated.isEmpty { warn(tolerated.map(\.description)) }
      return errors + failed
    }
    return errors + [
      .invalid(
        .missing, .null,
        "some validation rules were not checked because the object was invalid; correct the existing errors to "
          + "complete validation")
    ]
  }

  private func schemaProblems(_ object: Value, from old: Value?, isStatusOnly: Bool) -> [FieldError] {
    func isDuplicate(_ error: FieldError) -> Bool { error.type == .duplicate }
    let errors: [FieldError] =
      isStatusOnly ? statusProblems(object, from: old) : structure.validate(object, .root, from: old)
    // A list may have become a set or a map after the object was stored. Such an object must stay editable.
    guard let old, errors.contains(where: isDuplicate), structure.validate(old, .root).contains(where: isDuplicate)
    else { return errors }
    return errors.filter { !isDuplicate($0) }
  }

  /// A controller must be able to report on an object that lacks a field which the schema has come to require.
  private func statusProblems(_ object: Value, from old: Value?) -> [FieldError] {
    guard let status: Value = object.find("status"), let schema: StructuralSchema = structure.property("status") else {
      return []
    }
    return schema.validate(status, .root, from: old?.find("status")).map { $0.placed(below: FieldPath("status")) }
  }

  /// A Scale's selector is a string.
  private func selectorProblems(_ object: Value, from old: Value?) -> [FieldError] {
    guard let text: String = selectorPath else { return [] }
    let steps: [String] = text.split(separator: ".").map(String.init)
    guard let value: Value = object.find(path: steps), !value.isNull, value.string == nil,
      value != old?.find(path: steps)
    else { return [] }
    let problem: String = "\(text) accessor error: \(value.goText) is of the type \(value.goType), expected string"
    return [.invalid(FieldPath(text), "", problem)]
  }

  /// A Scale must be able to tell the numbers.
  private func replicaProblems(_ object: Value, from old: Value?) -> [FieldError] {
    replicaPaths.compactMap { text -> FieldError? in
      let (steps, path) = (text.split(separator: ".").map(String.init), FieldPath(text))
      guard let value = object.find(path: steps), !value.isNull, value != old?.find(path: steps) else { return nil }
      guard let count = value.integer else {
        return .invalid(
          path, 0, "\(text) accessor error: \(value.goText) is of the type \(value.goType), expected int64")
      }
      if count < 0 { return .invalid(path, value, "should be a non-negative integer") }
      return count > Int32.max ? .invalid(path, value, "should be less than or equal to \(Int32.max)") : nil
    }
  }
}

extension FieldError {
  /// The value isn't of a form in which it could be looked into.
  fileprivate var hidesOthers: Bool {
    switch type {
    case .required, .notSupported, .tooLong, .tooMany, .typeInvalid: true
    default: false
    }
  }
}
