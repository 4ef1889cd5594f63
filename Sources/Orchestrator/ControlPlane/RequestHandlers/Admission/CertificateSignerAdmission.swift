import KubeAPI
import KubeSchema
import PKI
import SwiftASN1
import TLSTrust
import TextFiles

/// The admission plugins CertificateApproval, CertificateSigning, CertificateSubjectRestriction and
/// ClusterTrustBundleAttest, and the validation of a CertificateSigningRequest that needs a parser of certificates. To
/// approve or sign a request, a user needs a permission on its signer, too: a certificate is as good as the user that it
/// names.
///
/// | write | right on `signers`, by the signer's name or by `DOMAIN/*` |
/// |---|---|
/// | `certificatesigningrequests/approval` | `approve` |
/// | `certificatesigningrequests/status` with another certificate or other conditions | `sign` |
/// | `podcertificaterequests/status` with any change of the status | `sign` |
/// | `clustertrustbundles` with a signer, unless only owners and finalizers change | `attest` |
///
/// Source: Kubernetes, "Certificates and Certificate Signing Requests", authorization.
struct CertificateSignerAdmission: Sendable {
  let roles: RoleAuthorizer

  /// Writes the authenticated user into a new request. Signers trust these fields, so neither the client nor a webhook
  /// may set them.
  static func setRequester(of request: inout Value, _ resource: ResourceDefinition, to user: UserInfo) {
    guard resource.kind.kind == "CertificateSigningRequest", resource.kind.group == certificates else { return }
    request["spec"]["username"] = Value(user.name)
    request["spec"]["uid"] = user.uid.isEmpty ? nil : Value(user.uid)
    request["spec"]["groups"] = Value(user.groups)
    request["spec"]["extra"] = user.value["extra"]
  }

  /// Nil if the request is malformed, or isn't signed with its own key.
  static func subject(of request: Value) -> CertificateSubject? {
    SigningRequest.subject(pem: text(request["spec"]["request"]))
  }

  /// - Parameter author: nil for the server itself.
  /// - Throws: 403 where the author lacks the right; 422 for an invalid request or status.
  func check(
    _ request: Value, from before: Value, _ resource: ResourceDefinition, subresource: String, by author: UserInfo?
  ) async throws(StatusError) {
    guard let author, resource.kind.group == Self.certificates else { return }
    if resource.isTrustBundle { return try await checkAttestation(of: request, from: before, resource, by: author) }
    if resource.isPodCertificateRequest {
      return try await checkAnswer(to: request, from: before, resource, by: author)
    }
    guard resource.kind.kind == "CertificateSigningRequest" else { return }
    if before.isNull { return try Self.checkSubject(of: request, resource) }
    let verb: String
    switch subresource {
    case "approval": verb = "approve"
    case "status":
      let (new, old) = (request["status"], before["status"])
      if new["certificate"] == old["certificate"], new["conditions"] == old["conditions"] { return }
      if case let errors = Self.statusProblems(new, from: old), !errors.isEmpty {
        throw .invalid(resource.kind, name: before["metadata"]["name"].string ?? "", errors)
      }
      verb = "sign"
    default: return
    }
    let signer = before["spec"]["signerName"].string ?? ""
    if await allows(author, to: verb, for: signer) { return }
    throw .forbidden(
      resource.groupResource, name: before["metadata"]["name"].string ?? "",
      why: "user not permitted to \(verb) requests with signerName \(quoted(signer))")
  }

  private func checkAttestation(
    of bundle: Value, from before: Value, _ resource: ResourceDefinition, by author: UserInfo
  ) async throws(StatusError) {
    guard let signer: String = bundle["spec"]["signerName"].string, !signer.isEmpty,
      EscalationCheck.withoutGarbageCollectionFields(bundle) != EscalationCheck.withoutGarbageCollectionFields(before),
      await !allows(author, to: "attest", for: signer)
    else { return }
    throw .forbidden(
      resource.groupResource, name: AnyObjectView(bundle).name,
      why: "user not permitted to attest for signerName \(quoted(signer))")
  }

  /// Kubernetes checks this permission in the kind's validation, so the refusal is a 422.
  private func checkAnswer(
    to request: Value, from before: Value, _ resource: ResourceDefinition, by author: UserInfo
  ) async throws(StatusError) {
    // Validation has made sure that a status changes only by getting its condition.
    let signer: String = request["spec"]["signerName"].string ?? ""
    guard before["status"]["conditions"].isEmpty, !request["status"]["conditions"].isEmpty,
      await !allows(author, to: "sign", for: signer)
    else { return }
    let why: String = "User \(quoted(author.name)) is not permitted to \"sign\" for signer \(quoted(signer))"
    throw .invalid(resource.kind, name: AnyObjectView(request).name, [.forbidden(FieldPath("spec.signerName"), why)])
  }

  private func allows(_ author: UserInfo, to verb: String, for signer: String) async -> Bool {
    let domain = signer.prefix { $0 != "/" }
    for name in [signer, "\(domain)/*"] {
      var right = RequestInfo(path: "", verb: verb)
      right.isResource = true
      (right.group, right.resource, right.name) = (Self.certificates, "signers", name)
      if await roles.finalRefusal(of: right, by: author) == nil { return true }
    }
    return false
  }

  private static func checkSubject(of request: Value, _ resource: ResourceDefinition) throws(StatusError) {
    let (name, spec): (String, Value) = (request["metadata"]["name"].string ?? "", request["spec"])
    guard let subject: CertificateSubject = subject(of: request) else {
      let why: String = "must be a well-formed certificate request that is signed with its own key"
      throw .invalid(resource.kind, name: name, [.invalid(FieldPath("spec.request"), spec["request"], why)])
    }
    let signer: String = "kubernetes.io/kube-apiserver-client"
    if spec["signerName"] == .string(signer), subject.organizations.contains("system:masters") {
      throw .forbidden(
        resource.groupResource, name: name, why: "use of \(signer) signer with system:masters group is not allowed")
    }
  }

  private static func statusProblems(_ status: Value, from old: Value) -> [FieldError] {
    var errors: [FieldError] = []
    for type: Value in ["Approved", "Denied"] {
      func has(_ status: Value) -> Bool { status["conditions"].elements.contains { $0["type"] == type } }
      if has(status), !has(old) {
        errors.append(.forbidden(FieldPath("status.conditions"), "updates may not add a condition of type \(type)"))
      }
    }
    if status["certificate"] != old["certificate"], !status["certificate"].isEmpty, !isChain(status["certificate"]) {
      errors.append(
        .invalid(FieldPath("status.certificate"), "<certificate data>", "must consist of CERTIFICATE PEM blocks"))
    }
    return errors
  }

  private static func isChain(_ field: Value) -> Bool {
    let blocks: [PEMDocument] = (try? PEMDocument.parseMultiple(pemString: PEM.normalized(text(field)))) ?? []
    return !blocks.isEmpty
      && blocks.allSatisfy { $0.discriminator == "CERTIFICATE" && ParsedCertificate(der: $0.derBytes) != nil }
  }

  private static func text(_ field: Value) -> String {
    String(decoding: field.string.flatMap { Base64.decode($0) } ?? [], as: UTF8.self)
  }

  private static let certificates = "certificates.k8s.io"
}
