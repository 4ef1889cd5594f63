import CommonKinds
import KubeAPI
import KubeSchema

/// Definitions of custom kinds. The API server serves a kind from the moment that it knows its definition, unless
/// another kind has its names (`acceptNames`).
public struct CustomResourceDefinitionStrategy: ResourceStrategy {
  /// Keeps a definition until the kind's objects are gone.
  public static let finalizer = "customresourcecleanup.apiextensions.k8s.io"

  public let hasStatus = true
  public let hasGeneration = true
  public let allowsUnconditionalUpdate: Bool = false
  public var metadataFixedInStatus: [String] { Self.ownMetadata }
  var version: KubernetesVersion = .oldest

  public func at(_ version: KubernetesVersion) -> Self { Self(version: version) }

  public func applyDefaults(_ definition: inout Value) {
    let kind = definition["spec"]["names"]["kind"].string ?? ""
    definition["spec"]["names"].setDefault("singular", to: Value(kind.lowercased()))
    definition["spec"]["names"].setDefault("listKind", to: Value("\(kind)List"))
    definition["spec"].setDefault("conversion", to: ["strategy": "None"])
  }

  public func prepareForCreate(_ definition: inout Value) {
    standardPrepareForCreate(&definition)
    noteStoredVersion(&definition)
    noteGeneration(&definition)
  }

  public func prepareForUpdate(_ definition: inout Value, from old: Value) {
    standardPrepareForUpdate(&definition, from: old)
    noteStoredVersion(&definition)
    noteGeneration(&definition)
  }

  /// The write itself does what Kubernetes' controllers do later, so every generation is observed at once.
  private func noteGeneration(_ definition: inout Value) {
    guard version.has(.crdObservedGenerationTracking) else { return }
    definition["status"]["observedGeneration"] = definition["metadata"]["generation"]
  }

  /// Objects may be stored in each version that ever was the one to store.
  private func noteStoredVersion(_ definition: inout Value) {
    let version = CustomResourceDefinitionView(definition).storageVersion
    guard !version.isEmpty, !definition["status"]["storedVersions"].strings.contains(version) else { return }
    definition["status"]["storedVersions"].append(Value(version))
  }

  /// Maintains the condition `NonStructuralSchema`. Only a definition from before Kubernetes 1.22 can need it, and that
  /// one has the condition or `preserveUnknownFields` already.
  public static func noteStructure(of definition: inout Value, now: Timestamp) {
    let (view, type): (CustomResourceDefinitionView, String) = (.init(definition), "NonStructuralSchema")
    let path: FieldPath = FieldPath("spec")
    var problems: [FieldError] = []
    if definition["spec"]["preserveUnknownFields"] == true {
      problems.append(.invalid(path.child("preserveUnknownFields"), true, "must be false"))
    } else if view.condition(type) == nil {
      return
    }
    for (index, version) in view.versions.enumerated() where !version["schema"]["openAPIV3Schema"].isNull {
      problems += SchemaDefinitions.problems(
        version["schema"]["openAPIV3Schema"],
        path.child("versions").index(index).child("schema").child("openAPIV3Schema"))
    }
    if problems.isEmpty {
      let conditions: [Value] = definition["status"]["conditions"].elements
      definition["status"]["conditions"] = .array(conditions.filter { $0["type"].string != type })
    } else {
      let message: String = FieldError.aggregate(problems.map(\.description))
      definition.setCondition(type, status: "True", reason: "Violations", message: message, now: now)
    }
  }

  public func validate(_ definition: Value) -> [FieldError] {
    GroupApproval.problems(definition) + shapeProblems(definition)
      + RuleDefinitions.problems(CustomResourceDefinitionView(definition), at: version)
  }

  private func shapeProblems(_ definition: Value) -> [FieldError] {
    let view = CustomResourceDefinitionView(definition)
    let path = FieldPath("spec")
    var errors: [FieldError] = []
    if view.name != "\(view.plural).\(view.group)" {
      errors.append(
        .invalid(
          FieldPath("metadata").child("name"), .string(view.name),
          "must be spec.names.plural+\".\"+spec.group"))
    }
    if view.group.split(separator: ".").count < 2 {
      errors.append(
        .invalid(
          path.child("group"), .string(view.group), "should be a domain with at least one dot"))
    }
    var validation = PodValidation()
    validation.supported(
      definition["spec"]["scope"], ["Cluster", "Namespaced"], path.child("scope"), isRequired: true)
    errors += validation.errors.all
    if definition["spec"]["preserveUnknownFields"] == true {
      errors.append(
        .invalid(
          path.child("preserveUnknownFields"), true,
          "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"))
    }
    errors += nameProblems(definition["spec"]["names"], path.child("names"))
    errors += versionProblems(view, path.child("versions"))
    errors += CustomResourceConversion.problems(
      definition["spec"]["conversion"], path.child("conversion"))
    return errors
  }

  private func nameProblems(_ names: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    func check(_ name: Value, _ path: FieldPath, isKind: Bool = false) {
      let text = name.string ?? ""
      let problems = isKind ? Names.kindProblems(text) : Names.serviceNameProblems(text)
      if !problems.isEmpty { errors.append(.invalid(path, .string(text), problems.joined(separator: ","))) }
    }
    for key in ["plural", "singular", "kind", "listKind"] {
      if names[key].isEmpty {
        errors.append(.required(path.child(key)))
      } else {
        check(names[key], path.child(key), isKind: key.lowercased().hasSuffix("kind"))
      }
    }
    for list in ["shortNames", "categories"] {
      for (index, name) in names[list].elements.enumerated() { check(name, path.child(list).index(index)) }
    }
    if !names["kind"].isEmpty, names["kind"] == names["listKind"] {
      errors.append(
        .invalid(path.child("listKind"), names["listKind"], "kind and listKind may not be the same"))
    }
    return errors.all
  }

  public func validateStatusUpdate(_ definition: Value, from old: Value) -> [FieldError] {
    storedVersionProblems(CustomResourceDefinitionView(definition))
      + nameProblems(definition["status"]["acceptedNames"], FieldPath("status.acceptedNames")).filter {
        $0.type != .required
      }
  }

  public func validateUpdate(_ definition: Value, from old: Value) -> [FieldError] {
    let path = FieldPath("spec")
    // What has never been served has no objects that would be lost.
    let isServed = CustomResourceDefinitionView(old).isEstablished
    let fixed = (isServed ? [["scope"], ["names", "kind"]] : []) + [["group"], ["names", "plural"]]
    var errors: [FieldError] = fixed.compactMap { names in
      let value = definition["spec"].find(path: names) ?? .null
      if value == old["spec"].find(path: names) ?? .null { return nil }
      return .invalid(names.reduce(path) { $0.child($1) }, value, "field is immutable")
    }
    errors += GroupApproval.problems(definition, from: old)
    // What was good once doesn't keep anybody from changing something else.
    if definition["spec"] == old["spec"] { return errors }
    let hasNewSchemas = definition["spec"]["versions"] != old["spec"]["versions"]
    func problems(_ definition: Value) -> [FieldError] {
      shapeProblems(definition)
        + (hasNewSchemas
          ? RuleDefinitions.problems(CustomResourceDefinitionView(definition), from: old, at: version) : [])
    }
    let found = problems(definition)
    if found.isEmpty { return errors }
    return errors + found.tolerating(problems(old))
  }
}
