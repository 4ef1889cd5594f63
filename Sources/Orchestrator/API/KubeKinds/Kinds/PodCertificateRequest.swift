import CommonKinds
import KubeAPI
import KubeSchema

/// A kubelet's request for a pod's certificate. Its spec never changes, and a signer writes its status once.
/// `CertificateContents` validates the key and the issued chain.
/// Source: Kubernetes, "Certificates and Certificate Signing Requests", PodCertificateRequests.
struct PodCertificateRequestStrategy: ResourceStrategy {
  let hasStatus: Bool = true
  let allowsUnconditionalUpdate: Bool = false
  let metadataFixedInStatus: [String] = ownMetadata

  /// The types of the conditions, of which a request gets one.
  private static let outcomes: [String] = ["Issued", "Denied", "Failed"]
  private static let uidBytes: Int = 128

  /// Kubernetes returns an empty message for a missing one. Typed clients require it, and send it back.
  func applyDefaults(_ request: inout Value) {
    for index in request["status"]["conditions"].elements.indices {
      request["status"]["conditions"][index].setDefault("message", to: "")
    }
  }

  func validate(_ request: Value) -> [FieldError] {
    let (spec, path): (Value, FieldPath) = (request["spec"], FieldPath("spec"))
    let signer: SignerName = SignerName(spec["signerName"])
    var validation: PodValidation = PodValidation()
    validation.errors += signer.problems(path.child("signerName"))
    validation.validate(userAnnotations: spec["unverifiedUserAnnotations"], path.child("unverifiedUserAnnotations"))
    for subject in ["pod", "serviceAccount", "node"] {
      let (name, uid): (String, String) = (subject + "Name", subject + "UID")
      validation.check(spec[name], path.child(name), rule: TextRule.subdomain)
      validation.check(spec[uid], path.child(uid)) { $0.isEmpty ? ["must not be empty"] : [] }
      if spec[uid].string?.utf8.count ?? 0 > Self.uidBytes {
        validation.errors.append(.tooLong(path.child(uid), limit: Self.uidBytes))
      }
    }
    if let seconds: Int64 = spec["maxExpirationSeconds"].integer, !signer.lifetimes.contains(seconds) {
      let why: String = "must be in the range [\(signer.lifetimes.lowerBound), \(signer.lifetimes.upperBound)]"
      validation.errors.append(.invalid(path.child("maxExpirationSeconds"), .integer(seconds), why))
    }
    if spec["stubPKCS10Request"].isEmpty {
      validation.errors.append(
        .invalid(path, "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set"))
    }
    return validation.errors.all
  }

  func validateUpdate(_ request: Value, from old: Value) -> [FieldError] {
    request["spec"] == old["spec"] ? [] : [.invalid(FieldPath("spec"), request["spec"], "field is immutable")]
  }

  func validateStatusUpdate(_ request: Value, from old: Value) -> [FieldError] {
    let status: Value = request["status"]
    if case let errors = Self.conditionProblems(status["conditions"]), !errors.isEmpty { return errors }
    let why: String
    if Self.outcome(of: old) != nil {
      if status == old["status"] { return [] }
      why = "immutable after PodCertificateRequest is issued, denied, or failed"
    } else {
      let outcome: String? = Self.outcome(of: request)
      if outcome == "Issued" || status.members.allSatisfy({ $0.key == "conditions" || $0.value.isEmpty }) { return [] }
      why =
        outcome == nil
        ? "status is immutable unless transitioning to \"Issued\", \"Denied\", or \"Failed\""
        : "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
    }
    return [.invalid(FieldPath("status"), why)]
  }

  fileprivate static func outcome(of request: Value) -> String? {
    request["status"]["conditions"].elements.compactMap { $0["type"].string }.last(where: outcomes.contains)
  }

  private static func conditionProblems(_ conditions: Value) -> [FieldError] {
    let path: FieldPath = FieldPath("status.conditions")
    var validation: PodValidation = PodValidation()
    var hasOutcome: Bool = false
    for (index, condition) in conditions.elements.enumerated() {
      // Kubernetes has a dot before the index in these paths.
      let place: FieldPath = path.child("[\(index)]")
      validation.supported(condition["type"], outcomes, place.child("type"))
      guard outcomes.contains(condition["type"].string ?? "") else { continue }
      if hasOutcome {
        let why: String = "There may be at most one condition with type \"Issued\", \"Denied\", or \"Failed\""
        validation.errors.append(.invalid(place.child("type"), condition["type"], why))
      }
      hasOutcome = true
      validation.supported(condition["status"], ["True"], place.child("status"))
    }
    validation.validate(conditions: conditions, path)
    return validation.errors.all
  }
}

extension ResourceDefinition {
  static let podCertificateRequest: ResourceDefinition = ResourceDefinition(
    kind: kind("certificates.k8s.io", "PodCertificateRequest"), plural: "podcertificaterequests", isNamespaced: true,
    subresources: [status(kind("certificates.k8s.io", "PodCertificateRequest"))],
    schema: schema("certificates.v1.PodCertificateRequest"),
    selectableFields: ["spec.signerName", "spec.podName", "spec.nodeName"].map { SelectableField($0) },
    printer: .podCertificateRequest, strategy: PodCertificateRequestStrategy())
}

extension TablePrinter {
  fileprivate static let podCertificateRequest: TablePrinter = TablePrinter(columns: [
    .name, Column("PodName", description: "The pod that gets the certificate."),
    Column("ServiceAccountName", description: "The pod's service account."),
    Column("NodeName", description: "The pod's node."), Column("SignerName", description: "The requested signer."),
    Column("State", description: "Pending, Issued, Denied or Failed."),
    Column("UnverifiedUserAnnotations", description: "What the pod's author passes to the signer."),
  ]) { request, _ in
    let spec: Value = request["spec"]
    let names: [Value] = ["podName", "serviceAccountName", "nodeName", "signerName"].map { Cell.text(spec[$0]) }
    let state: String = PodCertificateRequestStrategy.outcome(of: request) ?? "Pending"
    return [Cell.name(request)] + names + [Value(state), Cell.labels(spec["unverifiedUserAnnotations"])]
  }
}
