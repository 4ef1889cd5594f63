import CommonKinds
import KubeAPI
import KubeSchema

// Roles and who has them. Source: Kubernetes, "Using RBAC Authorization".

struct RoleStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true

  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.pathSegmentProblems(name) }

  func validate(_ role: Value) -> [FieldError] {
    let isNamespaced = role["kind"] == "Role"
    var errors = FieldErrors()
    let (selectors, place) = (
      role["aggregationRule"]["clusterRoleSelectors"], FieldPath("aggregationRule.clusterRoleSelectors")
    )
    if role.has("aggregationRule"), selectors.isEmpty {
      errors.append(.required(place, "at least one clusterRoleSelector required if aggregationRule is non-nil"))
    }
    for (index, selector) in selectors.elements.enumerated() {
      errors += SelectorValidation.validate(selector, place.index(index))
    }
    for (index, rule) in role["rules"].elements.enumerated() {
      let path = FieldPath("rules").index(index)
      if rule["verbs"].isEmpty {
        errors.append(.required(path.child("verbs"), "verbs must contain at least one value"))
      }
      if !rule["nonResourceURLs"].isEmpty {
        if isNamespaced {
          errors.append(
            .invalid(
              path.child("nonResourceURLs"), rule["nonResourceURLs"],
              "namespaced rules cannot apply to non-resource URLs"))
        }
        if !rule["apiGroups"].isEmpty || !rule["resources"].isEmpty || !rule["resourceNames"].isEmpty {
          errors.append(
            .invalid(
              path.child("nonResourceURLs"), rule["nonResourceURLs"],
              "rules cannot apply to both regular resources and non-resource URLs"))
        }
        continue
      }
      if rule["apiGroups"].isEmpty {
        errors.append(
          .required(path.child("apiGroups"), "resource rules must supply at least one api group"))
      }
      if rule["resources"].isEmpty {
        errors.append(
          .required(path.child("resources"), "resource rules must supply at least one resource"))
      }
    }
    return errors.all
  }
}

struct RoleBindingStrategy: ResourceStrategy {
  let allowsCreateOnUpdate: Bool = true
  static let group = "rbac.authorization.k8s.io"

  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.pathSegmentProblems(name) }

  /// Users, groups and roles are of this group; service accounts of the core one.
  func applyDefaults(_ binding: inout Value) {
    if binding["roleRef"]["apiGroup"].isEmpty { binding["roleRef"]["apiGroup"] = Value(Self.group) }
    for index in binding["subjects"].elements.indices
    where binding["subjects"][index]["apiGroup"].isEmpty
      && binding["subjects"][index]["kind"] != "ServiceAccount"
    {
      binding["subjects"][index]["apiGroup"] = Value(Self.group)
    }
  }

  func validate(_ binding: Value) -> [FieldError] {
    let isNamespaced = binding["kind"] == "RoleBinding"
    let role = binding["roleRef"]
    let path = FieldPath("roleRef")
    var validation = PodValidation()
    validation.supported(role["apiGroup"], [Self.group], path.child("apiGroup"))
    validation.supported(role["kind"], isNamespaced ? ["Role", "ClusterRole"] : ["ClusterRole"], path.child("kind"))
    validation.required(role["name"], path.child("name"), rule: Names.pathSegmentProblems)
    for (subject, path) in validation.items(binding["subjects"], FieldPath("subjects")) {
      validation.require(["name"], of: subject, path)
      switch subject["kind"] {
      case "ServiceAccount":
        validation.named(subject["name"], path.child("name"), rule: TextRule.subdomain)
        validation.supported(subject["apiGroup"], [""], path.child("apiGroup"))
        // In a RoleBinding an account without a namespace is of the binding's.
        if !isNamespaced { validation.require(["namespace"], of: subject, path) }
      case "User", "Group": validation.supported(subject["apiGroup"], [Self.group], path.child("apiGroup"))
      default: validation.supported(subject["kind"], ["ServiceAccount", "User", "Group"], path.child("kind"))
      }
    }
    return validation.errors.all
  }

  func validateUpdate(_ binding: Value, from old: Value) -> [FieldError] {
    binding["roleRef"] == old["roleRef"]
      ? validate(binding)
      : [.invalid(FieldPath("roleRef"), binding["roleRef"], "cannot change roleRef")]
  }
}
