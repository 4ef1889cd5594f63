import KubeAPI
import KubeSchema

extension CustomResourceDefinitionView {
  /// A member of each version, and where errors say that it is: Kubernetes keeps what all versions have in common in a
  /// place of its own.
  func parts(_ name: String, commonly common: String? = nil) -> [(version: Value, path: FieldPath)] {
    let spec = FieldPath("spec")
    if let first = versions.first, versions.allSatisfy({ $0[name] == first[name] }) {
      return [(first, spec.child(common ?? name))]
    }
    return versions.enumerated().map { ($1, spec.child("versions").index($0).child(name)) }
  }
}

// What a definition's versions may say, besides their schemas. Source: Kubernetes, "Extend the Kubernetes API with
// CustomResourceDefinitions".
extension CustomResourceDefinitionStrategy {
  func versionProblems(_ view: CustomResourceDefinitionView, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    let names = view.versions.map { $0["name"].string ?? "" }
    for (index, version) in view.versions.enumerated() {
      let path = path.index(index)
      let problems = Names.serviceNameProblems(names[index])
      if !problems.isEmpty {
        errors.append(.invalid(path.child("name"), .string(names[index]), problems.joined(separator: ",")))
      }
      if version["schema"]["openAPIV3Schema"].isNull {
        errors.append(.required(path.child("schema").child("openAPIV3Schema")))
      }
      if !version["deprecationWarning"].isNull, version["deprecated"] != true {
        errors.append(
          .invalid(
            path.child("deprecationWarning"), version["deprecationWarning"], "can only be set for deprecated versions"))
      }
    }
    if Set(names).count < names.count {
      errors.append(.invalid(path, view.object["spec"]["versions"], "must contain unique version names"))
    }
    if view.versions.count(where: { $0["storage"] == true }) != 1 {
      errors.append(
        .invalid(
          path, view.object["spec"]["versions"], "must have exactly one version marked as storage version"))
    }
    errors += unknownStoredVersions(view)
    for (version, path) in view.parts("subresources") {
      errors += scaleProblems(version["subresources"]["scale"], path.child("scale"))
    }
    for (version, path) in view.parts("additionalPrinterColumns") {
      for (index, column) in version["additionalPrinterColumns"].elements.enumerated() {
        errors += columnProblems(column, path.index(index))
      }
    }
    for (version, path) in view.parts("selectableFields") {
      errors += selectableFieldProblems(version, path)
    }
    return errors.all
  }

  /// Objects may still lie in the store as such a version has them.
  private func unknownStoredVersions(_ view: CustomResourceDefinitionView) -> [FieldError] {
    let names = view.versions.map { $0["name"].string ?? "" }
    let stored = view.object["status"]["storedVersions"].strings
    return stored.enumerated().filter { !names.contains($0.element) }.mapErrors {
      .invalid(
        FieldPath("status.storedVersions").index($0.offset), .string($0.element), "must appear in spec.versions")
    }
  }

  /// Who has rewritten all objects takes the other versions out of the list, but never the one that is stored now.
  func storedVersionProblems(_ view: CustomResourceDefinitionView) -> [FieldError] {
    let path = FieldPath("status.storedVersions")
    let stored = view.object["status"]["storedVersions"]
    if stored.isEmpty { return [.invalid(path, [], "must have at least one stored version")] }
    var errors = FieldErrors()
    for version in view.versions where version["storage"] == true {
      let name = version["name"].string ?? ""
      if !stored.strings.contains(name) {
        errors.append(.invalid(path, version, "must have the storage version \(name)"))
      }
    }
    return errors.all + unknownStoredVersions(view)
  }

  private func scaleProblems(_ scale: Value, _ path: FieldPath) -> [FieldError] {
    if scale.isNull { return [] }
    var errors: [FieldError] = []
    for (name, parents) in [
      ("specReplicasPath", [".spec"]), ("statusReplicasPath", [".status"]), ("labelSelectorPath", [".spec", ".status"]),
    ] {
      let path = path.child(name)
      let text = scale[name].string ?? ""
      if text.isEmpty {
        // Not every kind has pods.
        if name != "labelSelectorPath" { errors.append(.required(path)) }
      } else if let problem = Self.pathProblem(text, path) {
        errors.append(problem)
      } else if !parents.contains(where: { text.hasPrefix("\($0).") }) {
        let places = parents.count == 1 ? parents[0] : "either .spec or .status"
        errors.append(.invalid(path, .string(text), "should be a json path under \(places)"))
      }
    }
    return errors
  }

  private static func pathProblem(_ text: String, _ path: FieldPath) -> FieldError? {
    text.hasPrefix(".") ? nil : .invalid(path, .string(text), "must be a simple json path starting with .")
  }

  // MARK: Tables

  private static let columnTypes = ["boolean", "date", "integer", "number", "string"]
  private static let columnFormats = [
    "byte", "date", "date-time", "double", "float", "int32", "int64", "password",
  ]

  private func columnProblems(_ column: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if column["name"].isEmpty { errors.append(.required(path.child("name"))) }
    let types = "must be one of \(Self.columnTypes.joined(separator: ","))"
    if column["type"].isEmpty {
      errors.append(.required(path.child("type"), types))
    } else if !Self.columnTypes.contains(column["type"].string ?? "") {
      errors.append(.invalid(path.child("type"), column["type"], types))
    }
    let format = column["format"].string ?? ""
    if !format.isEmpty, !Self.columnFormats.contains(format) {
      let formats = Self.columnFormats.joined(separator: ",")
      errors.append(.invalid(path.child("format"), column["format"], "must be one of \(formats)"))
    }
    let text = column["jsonPath"].string ?? ""
    let place = path.child("JSONPath")
    if text.isEmpty {
      errors.append(.required(place))
    } else if let problem = Self.pathProblem(text, place) {
      errors.append(problem)
    }
    return errors
  }

  // MARK: Field selectors

  /// How many fields of a kind objects can be chosen by.
  private static let selectableFields = 8

  private func selectableFieldProblems(_ version: Value, _ path: FieldPath) -> [FieldError] {
    let fields = version["selectableFields"].elements
    if fields.isEmpty { return [] }
    let schema = StructuralSchema(version["schema"]["openAPIV3Schema"])
    var errors = FieldErrors()
    var seen: Set<String> = []
    for (index, field) in fields.enumerated() {
      let path = path.index(index).child("jsonPath")
      let text = field["jsonPath"].string ?? ""
      func note(_ problem: String) { errors.append(.invalid(path, field["jsonPath"], problem)) }
      if text.isEmpty {
        errors.append(.required(path))
      } else if text.contains("[") {
        note("is an invalid path: array notation is not allowed")
      } else if let found = FieldReference(text, in: schema) {
        if found.path.split(separator: ".").first == "metadata" { note("must not point to fields in metadata") }
        if ![.string, .boolean, .integer].contains(found.schema.form) {
          note(
            "must point to a field of type string, boolean or integer. Enum string fields and strings with formats "
              + "are allowed.")
        }
        if !seen.insert(found.path).inserted { errors.append(.duplicate(path, field["jsonPath"])) }
      } else {
        note("is an invalid path: does not refer to a valid field")
      }
    }
    if seen.count > Self.selectableFields {
      errors.append(.tooMany(path, count: seen.count, limit: Self.selectableFields))
    }
    return errors.all
  }
}
