import CommonKinds
import KubeAPI
import KubeSchema

/// A set of CA certificates that pods can mount. `CertificateContents` validates the certificates themselves.
/// Source: Kubernetes, "Certificates and Certificate Signing Requests", cluster trust bundles.
struct ClusterTrustBundleStrategy: ResourceStrategy {
  let allowsUnconditionalUpdate: Bool = false

  /// The rule for a name depends on the signer, so `validate` applies it.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { [] }

  func validate(_ bundle: Value) -> [FieldError] {
    let signer: SignerName = SignerName(bundle["spec"]["signerName"])
    var validation: PodValidation = PodValidation()
    for field in ["generateName", "name"] {
      validation.named(bundle["metadata"][field], FieldPath("metadata").child(field)) {
        signer.bundleNameProblems($0, isPrefix: field != "name")
      }
    }
    if !bundle["spec"]["signerName"].isEmpty { validation.errors += signer.problems(FieldPath("spec.signerName")) }
    return validation.errors.all
  }

  func validateUpdate(_ bundle: Value, from old: Value) -> [FieldError] {
    let signer: Value = Cell.text(bundle["spec"]["signerName"])
    if signer == Cell.text(old["spec"]["signerName"]) { return validate(bundle) }
    return validate(bundle) + [.invalid(FieldPath("spec.signerName"), signer, "field is immutable")]
  }
}

extension ResourceDefinition {
  static let clusterTrustBundle: ResourceDefinition = ResourceDefinition(
    kind: kind("certificates.k8s.io", "ClusterTrustBundle"), plural: "clustertrustbundles", isNamespaced: false,
    schema: schema("certificates.v1.ClusterTrustBundle"), selectableFields: [SelectableField("spec.signerName")],
    printer: .clusterTrustBundle, strategy: ClusterTrustBundleStrategy())
}

extension TablePrinter {
  fileprivate static let clusterTrustBundle: TablePrinter = TablePrinter(columns: [
    .name, Column("SignerName", description: "The signer whose certificates the bundle verifies."),
  ]) { bundle, _ in
    [Cell.name(bundle), bundle["spec"]["signerName"].isEmpty ? "<none>" : bundle["spec"]["signerName"]]
  }
}
