import KubeAPI
import KubeSchema

/// The admission plugins CertificateApproval and CertificateSigning. To approve or sign a CertificateSigningRequest, a
/// user needs a permission on its signer, too: a certificate is as good as the user that it names.
///
/// | write | right on `signers`, by the signer's name or by `DOMAIN/*` |
/// |---|---|
/// | `certificatesigningrequests/approval` | `approve` |
/// | `certificatesigningrequests/status` with another certificate or other conditions | `sign` |
///
/// Source: Kubernetes, "Certificates and Certificate Signing Requests", authorization.
struct CertificateSignerAdmission: Sendable {
  let roles: RoleAuthorizer

  /// Writes the authenticated user into a new request. Signers trust these fields, so neither the client nor a webhook
  /// may set them.
  static func setRequester(of request: inout Value, _ resource: ResourceDefinition, to user: UserInfo) {
    guard resource.kind.kind == "CertificateSigningRequest" else { return }
    request["spec"]["username"] = Value(user.name)
    request["spec"]["uid"] = user.uid.isEmpty ? nil : Value(user.uid)
    request["spec"]["groups"] = Value(user.groups)
    request["spec"]["extra"] = user.value["extra"]
  }

  /// - Parameter author: nil for the server itself.
  /// - Throws: 403 where the author lacks the right.
  func check(
    _ request: Value, from before: Value, _ resource: ResourceDefinition, subresource: String, by author: UserInfo?
  ) async throws(StatusError) {
    guard let author, resource.kind.group == Self.certificates else { return }
    let verb: String
    switch subresource {
    case "approval": verb = "approve"
    case "status":
      let (new, old) = (request["status"], before["status"])
      if new["certificate"] == old["certificate"], new["conditions"] == old["conditions"] { return }
      verb = "sign"
    default: return
    }
    let signer = before["spec"]["signerName"].string ?? ""
    let domain = signer.prefix { $0 != "/" }
    for name in [signer, "\(domain)/*"] {
      var right = RequestInfo(path: "", verb: verb)
      right.isResource = true
      (right.group, right.resource, right.name) = (Self.certificates, "signers", name)
      if await roles.finalRefusal(of: right, by: author) == nil { return }
    }
    throw .forbidden(
      resource.groupResource, name: before["metadata"]["name"].string ?? "",
      why: "user not permitted to \(verb) requests with signerName \(quoted(signer))")
  }

  private static let certificates = "certificates.k8s.io"
}
