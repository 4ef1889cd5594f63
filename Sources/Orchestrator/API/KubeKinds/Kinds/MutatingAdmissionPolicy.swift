import KubeAPI
import KubeSchema

extension ResourceDefinition {
  static let mutatingPolicies: [ResourceDefinition] = [
    mutating("MutatingAdmissionPolicy", "mutatingadmissionpolicies", .mutatingPolicy, MutatingPolicyStrategy()),
    mutating(
      "MutatingAdmissionPolicyBinding", "mutatingadmissionpolicybindings", .admissionPolicyBinding,
      MutatingPolicyBindingStrategy()),
  ].flatMap { $0 }

  /// Both API versions have the same fields. Objects are stored in the one that every version of Kubernetes serves.
  private static func mutating(
    _ name: String, _ plural: String, _ printer: TablePrinter, _ strategy: any ResourceStrategy
  ) -> [ResourceDefinition] {
    func convert(to kind: GroupVersionKind) -> @Sendable (Value) -> Value {
      { object in
        var object: Value = object
        object["apiVersion"] = Value(kind.apiVersion)
        return object
      }
    }
    let stored: GroupVersionKind = GroupVersionKind(group: webhookGroup, version: "v1beta1", kind: name)
    let deprecation: String =
      "\(stored.apiVersion) \(name) is deprecated in v1.37+, unavailable in v1.40+; use \(webhookGroup)/v1 \(name)"
    return [stored, kind(webhookGroup, name)].map { kind in
      ResourceDefinition(
        kind: kind, plural: plural, categories: ["api-extensions"], isNamespaced: false,
        storage: kind == stored
          ? nil : StorageForm(kind: stored, encode: convert(to: stored), decode: convert(to: kind)),
        schema: schema("admissionregistration.\(kind.version).\(name)"), printer: printer, strategy: strategy,
        deprecation: kind == stored ? deprecation : nil, deprecatedBy: .mutatingPolicyBetaDeprecation)
    }
  }
}

/// Changes to objects of all kinds, written as expressions. Source: Kubernetes, "Mutating Admission Policy".
struct MutatingPolicyStrategy: ResourceStrategy {
  let hasGeneration = true
  let allowsUnconditionalUpdate = false

  func validate(_ policy: Value) -> [FieldError] {
    let (spec, path, compiled) = (policy["spec"], FieldPath("spec"), MutatingPolicy(policy))
    var errors = FieldErrors(PolicyValidation.problems(ofSpec: spec, variables: compiled.variables))
    errors += MatchResources.mutationProblems(spec["matchConstraints"], path.child("matchConstraints"))
    let mutations = path.child("mutations")
    if compiled.mutations.isEmpty { errors.append(.required(mutations, "mutations must contain at least one item")) }
    for (index, mutation) in compiled.mutations.enumerated() {
      errors += problems(of: spec["mutations"][index], mutation.expression, mutations.index(index))
    }
    return errors.all
      + problems(ofChoice: spec["reinvocationPolicy"], ["IfNeeded", "Never"], path.child("reinvocationPolicy"))
  }

  private func problems(ofChoice word: Value, _ choices: [String], _ path: FieldPath) -> [FieldError] {
    if word.isEmpty { return [.required(path)] }
    return choices.contains(word.string ?? "") ? [] : [.notSupported(path, word, choices)]
  }

  private func problems(of mutation: Value, _ expression: AdmissionExpression, _ path: FieldPath) -> [FieldError] {
    let (fields, type) = (MutatingPolicy.Mutation.fields, mutation["patchType"].string ?? "")
    guard let own = fields.first(where: { $0.key == type })?.value else {
      return problems(ofChoice: mutation["patchType"], fields.map(\.key), path.child("patchType"))
    }
    var errors = FieldErrors()
    errors +=
      mutation[own].isNull
      ? [.required(path.child(own), "must be specified when patchType is \(type)")]
      : expression.problems(path.child(own).child("expression"), "")
    for (_, other) in fields where other != own && !mutation[other].isNull {
      errors.append(
        .invalid(path.child(other), .string("{\(other)}"), "must not be specified when patchType is \(type)"))
    }
    return errors.all
  }
}

/// A binding selects the resources that a mutating policy applies to, and the policy's parameters.
struct MutatingPolicyBindingStrategy: ResourceStrategy {
  let hasGeneration = true
  let allowsUnconditionalUpdate = false

  func validate(_ binding: Value) -> [FieldError] {
    PolicyValidation.problems(ofBinding: binding["spec"])
      + MatchResources.mutationProblems(binding["spec"]["matchResources"], FieldPath("spec.matchResources"))
  }
}

extension MatchResources {
  /// A deletion has no object that could be changed.
  fileprivate static func mutationProblems(_ resources: Value, _ path: FieldPath) -> [FieldError] {
    let supported = ["*", "CONNECT", "CREATE", "UPDATE"]
    let operations: [String] = resources["resourceRules"].elements.flatMap { $0["operations"].strings }
    return operations.filter { !supported.contains($0) }.mapErrors {
      .notSupported(path.child("resourceRules", "operations"), .string($0), supported)
    }
  }
}
