import KubeAPI

/// What holds for the metadata of every object.
package enum MetadataValidation {
  /// - Parameter isNew: false in an update, where a name that an earlier release accepted stays valid.
  package static func validate(_ object: Value, resource: ResourceDefinition, isNew: Bool = true) -> [FieldError] {
    let metadata = object["metadata"]
    let path = FieldPath("metadata")
    var errors: [FieldError] = []
    let prefix = metadata["generateName"].string ?? ""
    if !prefix.isEmpty {
      errors += resource.strategy.nameProblems(prefix, isPrefix: true).map {
        .invalid(path.child("generateName"), metadata["generateName"], $0)
      }
    }
    let name = metadata["name"].string ?? ""
    if name.isEmpty {
      errors.append(.required(path.child("name"), "name or generateName is required"))
    } else if isNew {
      errors += resource.strategy.nameProblems(name, isPrefix: false).map {
        .invalid(path.child("name"), metadata["name"], $0)
      }
    }
    let namespace = metadata["namespace"].string ?? ""
    if resource.isNamespaced {
      if namespace.isEmpty {
        errors.append(.required(path.child("namespace")))
      } else {
        errors += Names.labelProblems(namespace).map {
          .invalid(path.child("namespace"), metadata["namespace"], $0)
        }
      }
    } else if !namespace.isEmpty {
      errors.append(.forbidden(path.child("namespace"), "not allowed on this type"))
    }
    errors += validateLabels(metadata["labels"], path.child("labels"))
    errors += validateAnnotations(metadata["annotations"], path.child("annotations"))
    errors += validateOwners(metadata["ownerReferences"], path.child("ownerReferences"))
    // Custom kinds and their definitions may have any: they are told to take better ones.
    let isStrict = resource.structure == nil && !extendingGroups.contains(resource.kind.group)
    errors += validateFinalizers(metadata["finalizers"], path.child("finalizers"), isStrict: isStrict)
    return errors
  }

  package static func validateLabels(_ labels: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    for label in labels.members {
      errors += Names.qualifiedNameProblems(label.key).map {
        .invalid(path, .string(label.key), $0)
      }
      errors += Names.labelValueProblems(label.value.string ?? "").map {
        .invalid(path, label.value, $0)
      }
    }
    return errors.all
  }

  package static func validateAnnotations(_ annotations: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    var size = 0
    for annotation in annotations.members {
      errors += Names.qualifiedNameProblems(annotation.key.lowercased()).map {
        .invalid(path, .string(annotation.key), $0)
      }
      size += annotation.key.utf8.count + (annotation.value.string?.utf8.count ?? 0)
    }
    if size > Names.annotationsSize {
      errors.append(.tooLong(path, limit: Names.annotationsSize))
    }
    return errors.all
  }

  private static func validateOwners(_ owners: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    var controller: Value?
    // Kubernetes has no index in these paths.
    for owner in owners.elements {
      if GroupVersion(apiVersion: owner["apiVersion"].string ?? "") == nil {
        errors.append(
          .invalid(
            path.child("apiVersion"), .string(owner["apiVersion"].string ?? ""),
            "version must not be empty"))
      }
      for key in ["kind", "name", "uid"] where owner[key].isEmpty {
        errors.append(.invalid(path.child(key), "", "must not be empty"))
      }
      // Events expire, and the garbage collector would then delete their dependents.
      if owner["kind"] == "Event", owner["apiVersion"] == "v1" || owner["apiVersion"] == "/v1" {
        errors.append(.invalid(path, owner, "/v1, Kind=Event is disallowed from being an owner"))
      }
      guard owner["controller"] == true else { continue }
      if let first = controller {
        func show(_ owner: Value) -> String {
          "\(owner["kind"].string ?? "")/\(owner["name"].string ?? "")"
        }
        errors.append(
          .invalid(
            path, owners,
            "Only one reference can have Controller set to true. Found \"true\" in references for "
              + "\(show(first)) and \(show(owner))"))
      } else {
        controller = owner
      }
    }
    return errors.all
  }

  private static let extendingGroups = ["apiextensions.k8s.io", "apiregistration.k8s.io"]

  /// - Parameter isStrict: whether they must say whose they are.
  private static func validateFinalizers(
    _ finalizers: Value, _ path: FieldPath, isStrict: Bool
  ) -> [FieldError] {
    var errors = FieldErrors()
    for (index, finalizer) in finalizers.elements.enumerated() {
      let name = finalizer.string ?? ""
      let problems = Names.qualifiedNameProblems(name)
      errors += problems.map { .invalid(path, finalizer, $0) }
      if isStrict, !Names.isQualifiedFinalizer(name) {
        errors.append(
          .invalid(
            path.index(index), finalizer,
            "name is neither a standard finalizer name nor is it fully qualified"))
      }
    }
    if finalizers.strings.contains("orphan"), finalizers.strings.contains("foregroundDeletion") {
      errors.append(
        .invalid(
          path, finalizers,
          "finalizer orphan and foregroundDeletion cannot be both set"))
    }
    return errors.all
  }

  private static let mutableFields: [String] = [
    "generateName", "labels", "annotations", "ownerReferences", "finalizers",
  ]
  private static let immutableFields: [String] = [
    "name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds",
  ]

  static func validateUpdate(_ object: Value, from old: Value, resource: ResourceDefinition) -> [FieldError] {
    let new = object["metadata"]
    let before = old["metadata"]
    let path = FieldPath("metadata")
    var errors: [FieldError] = []
    if mutableFields.contains(where: { new[$0] != before[$0] }) {
      errors = validate(object, resource: resource, isNew: false)
      if !errors.isEmpty { errors = errors.tolerating(validate(old, resource: resource)) }
    }
    if !before["deletionTimestamp"].isNull {
      let extra = new["finalizers"].strings.filter { !before["finalizers"].strings.contains($0) }
      if !extra.isEmpty {
        let shown = extra.sorted().map(quoted).joined(separator: ", ")
        errors.append(
          .forbidden(
            path.child("finalizers"),
            "no new finalizers can be added if the object is being deleted, found new finalizers "
              + "[]string{\(shown)}"))
      }
    }
    for key in immutableFields where new[key] != before[key] {
      errors.append(.invalid(path.child(key), new[key], "field is immutable"))
    }
    return errors
  }
}

extension Names {
  /// Finalizers that need no domain in front.
  private static let standardFinalizers: Set<String> = [
    "kubernetes", "orphan", "foregroundDeletion",
  ]

  /// Whether a finalizer says whose it is, by a domain in front of a name of its own.
  public static func isQualifiedFinalizer(_ name: String) -> Bool {
    name.contains("/") || standardFinalizers.contains(name)
  }

  /// What is wrong with a name that only has to fit into a path: `system:node` is one.
  package static func pathSegmentProblems(_ name: String) -> [String] { URLPath.problems(ofSegment: name) }

  /// What is wrong with the name of a kind: one text at most.
  package static func kindProblems(_ kind: String) -> [String] {
    let problems = serviceNameProblems(kind.lowercased())
    return problems.isEmpty
      ? [] : ["may have mixed case, but should otherwise match: \(problems.joined(separator: ","))"]
  }
}
