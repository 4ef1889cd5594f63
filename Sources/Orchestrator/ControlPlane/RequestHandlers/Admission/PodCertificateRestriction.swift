import CommonKinds
import KubeAPI
import KubeSchema

/// The part of `NodeRestriction` for PodCertificateRequests. Signers believe the identities in a request, so a node may
/// name only itself, one of its own pods, and that pod's service account.
///
/// The pod must mount a certificate of the signer, unless a role gives the node the verb
/// `request-serviceaccounts-podcertificate-signer` on that signer. Source: Kubernetes' plugin NodeRestriction.
struct PodCertificateRestriction: Sendable {
  let reader: ObjectReader
  let roles: RoleAuthorizer

  /// Why the node may not create this request; nil if it may.
  ///
  /// - Throws: 500 if a named object is missing or has another UID. Kubernetes blames its cache, so kubelets retry.
  func objection(to request: Value, by node: String, _ write: WriteRequest) async throws(StatusError) -> String? {
    func field(_ name: String) -> String { request["spec"][name].string ?? "" }
    guard field("nodeName") == node else {
      return "PodCertificateRequest.Spec.NodeName=\(quoted(field("nodeName"))), which is not the requesting node "
        + quoted(node)
    }
    // A pod that was deleted through another server a moment ago must get no certificate.
    try await reader.syncCache()
    let namespace: String = write.namespace
    let podName: String = quoted("\(namespace)/\(field("podName"))")
    let subject: String = "PodCertificateRequest for pod \(podName)"

    let own: AnyObjectView = try await find("node", "", node)
    guard own.uid == field("nodeUID") else {
      throw Self.failure(
        "\(subject) names node UID \(quoted(field("nodeUID"))), inconsistent with the running node (\(quoted(own.uid)))"
      )
    }
    let pod: PodView = PodView(try await find("pod", namespace, field("podName")).object)
    guard pod.uid == field("podUID") else {
      throw Self.failure(
        "\(subject) contains pod UID (\(quoted(field("podUID")))) which differs from running pod \(quoted(pod.uid))")
    }
    guard pod.nodeName == node else {
      return "pod \(podName) is not running on node \(quoted(node)) named in the PodCertificateRequest"
    }
    if pod.annotations.has(ServiceAccountAdmission.mirrorAnnotation) { return "pod \(podName) is a mirror pod" }
    let accountName: String = pod.object["spec"]["serviceAccountName"].string ?? ""
    guard accountName == field("serviceAccountName") else {
      return "\(subject) contains serviceAccountName (\(quoted(field("serviceAccountName")))) that differs from "
        + "running pod (\(quoted(accountName)))"
    }
    let account: AnyObjectView = try await find("service account", namespace, accountName)
    guard account.uid == field("serviceAccountUID") else {
      throw Self.failure(
        "\(subject) names service account UID \(quoted(field("serviceAccountUID"))), which differs from the running "
          + "service account (\(quoted(account.uid)))")
    }

    let sources: [Value] = pod.object["spec"]["volumes"].elements.flatMap { $0["projected"]["sources"].elements }
    if sources.contains(where: { $0["podCertificate"]["signerName"].string == field("signerName") }) { return nil }
    var right: RequestInfo = RequestInfo(path: "", verb: "request-serviceaccounts-podcertificate-signer")
    (right.isResource, right.group, right.version) = (true, "certificates.k8s.io", "v1")
    (right.namespace, right.name) = (namespace, accountName)
    right.resource = SignerName(request["spec"]["signerName"]).withColons
    if let user: UserInfo = write.options.author, await roles.finalRefusal(of: right, by: user) == nil { return nil }
    return "pod \(podName) does not mount a podCertificate projected volume for signer \(quoted(field("signerName")))"
  }

  /// - Parameter noun: a kind of the core group, as messages spell it.
  private func find(_ noun: String, _ namespace: String, _ name: String) async throws(StatusError) -> AnyObjectView {
    let singular: String = noun.filter { $0 != " " }
    if let object: Value = try await reader.find("", singular + "s", namespace, name) { return AnyObjectView(object) }
    throw Self.failure(
      "while retrieving \(noun) \(quoted(namespace.isEmpty ? name : "\(namespace)/\(name)")) named in the "
        + "PodCertificateRequest: \(singular) \(quoted(name)) not found")
  }

  private static func failure(_ message: String) -> StatusError {
    StatusError(code: 500, reason: .unknown, message: message)
  }
}
