import KubeAPI
import KubeSchema
import TLSTrust

/// Validates ClusterTrustBundles and PodCertificateRequests. Their strategies have no parser of certificates, so the
/// rules for trust anchors and keys are here, and those for an issued chain in `IssuedChain`.
enum CertificateContents {
  private enum Limits {
    static let bundleBytes: Int = 1 << 20
    static let requestBytes: Int = 10 << 10
  }

  static func concerns(_ resource: ResourceDefinition) -> Bool {
    resource.isTrustBundle || resource.isPodCertificateRequest
  }

  /// - Parameter old: null for a create.
  static func validate(
    _ object: Value, from old: Value, _ resource: ResourceDefinition, subresource: String, now: Timestamp
  ) throws(StatusError) {
    var errors: [FieldError] = []
    if old.isNull {
      errors = MetadataValidation.validate(object, resource: resource) + resource.strategy.validate(object)
    } else {
      try resource.validateUpdate(object, from: old, subresource: subresource.isEmpty ? nil : subresource)
    }
    if resource.isTrustBundle {
      let text: Value = object["spec"]["trustBundle"]
      if old.isNull || text != old["spec"]["trustBundle"] { errors += problems(ofBundle: text.string ?? "") }
    } else if old.isNull {
      errors += problems(ofStub: stub(of: object))
    } else if AnyObjectView(object).condition("Issued") != nil, AnyObjectView(old).condition("Issued") == nil {
      errors += IssuedChain(request: object).problems(now: now)
    }
    if !errors.isEmpty { throw .invalid(resource.kind, name: AnyObjectView(object).name, errors) }
  }

  static func stub(of request: Value) -> [UInt8] {
    request["spec"]["stubPKCS10Request"].string.flatMap { Base64.decode($0) } ?? []
  }

  private static func problems(ofBundle text: String) -> [FieldError] {
    let path: FieldPath = FieldPath("spec.trustBundle")
    if text.utf8.count > Limits.bundleBytes { return [.tooLong(path, limit: Limits.bundleBytes)] }
    let blocks: [PEMBlock] = PEMBlock.all(in: text)
    var problems: [String] = blocks.enumerated().compactMap { index, block in
      problem(ofAnchor: block).map { "entry \(index) \($0)" }
    }
    if blocks.isEmpty { problems = ["at least one trust anchor must be provided"] }
    if problems.isEmpty {
      let repeated: [[Int]] = Dictionary(grouping: blocks.indices) { blocks[$0].der }.values.filter { $0.count > 1 }
      problems = repeated.sorted { $0[0] < $1[0] }.map { indices in
        "duplicate trust anchor (indices [\(indices.map { String($0) }.joined(separator: " "))])"
      }
    }
    return problems.mapErrors { .invalid(path, "<value omitted>", $0) }
  }

  private static func problem(ofAnchor block: PEMBlock) -> String? {
    if block.label != "CERTIFICATE" { return "has bad block type: \(block.label)" }
    if block.hasHeaders { return "has PEM block headers" }
    guard let certificate = ParsedCertificate(der: block.der) else { return "does not parse as X.509" }
    return certificate.isCA ? nil : "does not have the CA bit set"
  }

  /// Only the key and the signature count. The subject and the extensions are the signer's concern.
  private static func problems(ofStub der: [UInt8]) -> [FieldError] {
    let path: FieldPath = FieldPath("spec.stubPKCS10Request")
    // The strategy reports a missing request.
    if der.isEmpty { return [] }
    if der.count > Limits.requestBytes { return [.tooLong(path, limit: Limits.requestBytes)] }
    guard let key = RequestedKey(requestDER: der) else { return [.invalid(path, "must be a valid PKCS#10 CSR")] }
    switch key.algorithm {
    case .rsa(let bits) where bits != 3_072 && bits != 4_096:
      return [.invalid(path, Value("\(bits)-bit modulus"), "RSA keys must have modulus size 3072 or 4096")]
    case .ecdsa(let bits) where bits < 256:
      return [.invalid(path, Value("curve P-\(bits)"), "elliptic public keys must use curve P256, P384, or P521")]
    case .unknown: return [.invalid(path, "unknown public key type; supported types are Ed25519, ECDSA, and RSA")]
    default: return key.hasSignedRequest ? [] : [.invalid(path, "invalid signature")]
    }
  }
}

extension ResourceDefinition {
  var isTrustBundle: Bool { plural == "clustertrustbundles" && kind.group == "certificates.k8s.io" && structure == nil }
  var isPodCertificateRequest: Bool {
    plural == "podcertificaterequests" && kind.group == "certificates.k8s.io" && structure == nil
  }
}
