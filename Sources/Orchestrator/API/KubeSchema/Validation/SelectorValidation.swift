import KubeAPI

/// What holds for label selectors in specifications.
package enum SelectorValidation {
  package static func validate(_ selector: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    errors += MetadataValidation.validateLabels(
      selector["matchLabels"], path.child("matchLabels"))
    for (index, expression) in selector["matchExpressions"].elements.enumerated() {
      let path = path.child("matchExpressions").index(index)
      let values = expression["values"].elements
      switch expression["operator"].string {
      case "In", "NotIn":
        if values.isEmpty {
          errors.append(
            .required(
              path.child("values"), "must be specified when `operator` is 'In' or 'NotIn'"))
        }
      case "Exists", "DoesNotExist":
        if !values.isEmpty {
          errors.append(
            .forbidden(
              path.child("values"),
              "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"))
        }
      default:
        errors.append(
          .invalid(
            path.child("operator"), .string(expression["operator"].string ?? ""),
            "not a valid selector operator"))
      }
      errors += Names.qualifiedNameProblems(expression["key"].string ?? "").map {
        .invalid(path.child("key"), .string(expression["key"].string ?? ""), $0)
      }
      for (index, value) in values.enumerated() {
        errors += Names.labelValueProblems(value.string ?? "").map {
          .invalid(path.child("values").index(index), value, $0)
        }
      }
    }
    return errors.all
  }

  /// A workload's selector and template, which must fit together.
  package static func validate(
    _ spec: Value, _ path: FieldPath, kind: String
  ) -> [FieldError] {
    let selectorPath = path.child("selector")
    let templatePath = path.child("template")
    var errors: [FieldError] = []
    let selector = spec["selector"]
    if selector.isNull {
      errors.append(.required(selectorPath))
    } else {
      errors += validate(selector, selectorPath)
      if selector["matchLabels"].isEmpty, selector["matchExpressions"].isEmpty {
        errors.append(
          .invalid(
            selectorPath, selector, "empty selector is invalid for \(kind)"))
      }
    }
    let labels = spec["template"]["metadata"]["labels"]
    var fits = true
    if selector.isNull {
      // Without a selector nothing fits, and Kubernetes tells that as well.
      fits = false
    } else if let parsed = try? LabelSelector(object: selector) {
      fits = parsed.isEverything || parsed.matches(labels)
    } else {
      errors.append(.invalid(selectorPath, selector, "invalid label selector"))
    }
    if !fits {
      errors.append(
        .invalid(
          templatePath.child("metadata", "labels"),
          labels.sortedByKey,
          "`selector` does not match template `labels`"))
    }
    return errors
  }

  package static func validateImmutable(_ new: Value, _ old: Value, _ path: FieldPath) -> [FieldError] {
    new == old
      ? [] : [.invalid(path, new, "field is immutable")]
  }
}

extension Value {
  /// A map as errors show it.
  package var sortedByKey: Value {
    isNull ? self : .object(Object(members.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }))
  }
}

extension FieldError {
  /// With a value shown as Go's `%#v` shows it.
  public static func invalid(_ path: FieldPath, goText: String, _ detail: String) -> FieldError {
    FieldError(type: .invalid, field: path.description, shown: goText, detail: detail)
  }
}
