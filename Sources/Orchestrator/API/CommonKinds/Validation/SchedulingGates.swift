import KubeAPI
import KubeSchema

/// What may change of a pod that isn't to be scheduled yet: gates go one by one, and where the pod may go can only be
/// narrowed. Source: Kubernetes, "Pod Scheduling Readiness".
enum SchedulingGates {
  private static let required = "requiredDuringSchedulingIgnoredDuringExecution"

  /// What is wrong with a changed specification. What gates allow to change is taken back in `spec`, so that the rest can
  /// be compared.
  static func check(_ spec: inout Value, from old: Value, _ path: FieldPath) -> [FieldError] {
    let before = old["schedulingGates"]
    let known = Set(before.elements.compactMap { $0["name"].string })
    var errors = FieldErrors()
    for (index, gate) in spec["schedulingGates"].elements.enumerated() {
      let name = gate["name"].string ?? ""
      if known.contains(name) { continue }
      errors.append(
        .forbidden(
          path.child("schedulingGates").index(index).child("name"),
          "only deletion is allowed, but found new scheduling gate '\(name)'"))
    }
    let gates: Value = spec["schedulingGates"]
    spec["schedulingGates"] = before
    if before.isEmpty { return errors.all }
    var validation: PodValidation = PodValidation()
    validation.distinct(.array(gates.elements.map { $0["name"] }), path.child("schedulingGates"))
    validation.validateAffinity(spec["affinity"], path.child("affinity"))
    errors += validation.errors.all
    errors += MetadataValidation.validateLabels(spec["nodeSelector"], path.child("nodeSelector"))
    let selector = old["nodeSelector"]
    if selector.members.contains(where: { spec["nodeSelector"][$0.key] != $0.value }) {
      errors.append(
        .invalid(
          path.child("nodeSelector"), spec["nodeSelector"],
          "only additions to spec.nodeSelector are allowed (no mutations or deletions)"))
    }
    spec["nodeSelector"] = selector
    let affinity = old["affinity"]["nodeAffinity"]
    errors += problems(
      ofTerms: spec["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"],
      from: affinity[required]["nodeSelectorTerms"],
      path.child("affinity", "nodeAffinity", required, "nodeSelectorTerms"))
    spec["affinity"]["nodeAffinity"] = affinity
    if spec["affinity"].isEmpty, old["affinity"].isEmpty { spec["affinity"] = old["affinity"] }
    return errors.all
  }

  /// A node must meet one of the terms, so another term would widen the choice; more requirements in each narrow it.
  private static func problems(
    ofTerms terms: Value, from old: Value, _ path: FieldPath
  ) -> [FieldError] {
    let before = old.elements
    if before.isEmpty { return [] }
    guard terms.elements.count == before.count else {
      return [
        .invalid(
          path, terms, "no additions/deletions to non-empty NodeSelectorTerms list are allowed")
      ]
    }
    return zip(terms.elements, before).enumerated().mapErrors { index, pair in
      let (term, known) = pair
      let isKept = ["matchExpressions", "matchFields"].allSatisfy {
        term[$0].elements.starts(with: known[$0].elements)
      }
      // An empty term matches no node, so a requirement in it would widen the choice.
      return isKept && (!known.isEmpty || term.isEmpty)
        ? nil
        : .invalid(
          path.index(index), term, "only additions are allowed (no mutations or deletions)")
    }
  }
}
