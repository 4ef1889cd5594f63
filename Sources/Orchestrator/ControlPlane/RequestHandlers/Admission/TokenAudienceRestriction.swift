import KubeAPI
import KubeSchema

/// The part of NodeRestriction that limits the audiences of the tokens that a node requests. Without it a node could
/// sign in as its pods at any service that trusts the cluster.
///
/// An audience is allowed if the pod projects it, if the CSIDriver of one of the pod's volumes lists it in
/// `tokenRequests`, or if a role gives the node the verb `request-serviceaccounts-token-audience` on it.
/// Source: Kubernetes, "Using Node Authorization", service account token audience restriction.
struct TokenAudienceRestriction: Sendable {
  let authorizer: NodeAuthorizer

  /// - Parameter audiences: those that are not the API server's own.
  func check(_ audiences: [String], pod name: String, _ call: ResourceCall) async throws(StatusError) {
    guard call.user.nodeName != nil, !audiences.isEmpty else { return }
    let pod = try await authorizer.reader.find("", "pods", call.namespace, name)
    let named = try await self.audiences(of: PodView(pod ?? .null))
    for audience in Set(audiences).subtracting(named).sorted() {
      var right = RequestInfo(path: "", verb: "request-serviceaccounts-token-audience")
      right.isResource = true
      (right.resource, right.namespace, right.name) = (audience, call.namespace, call.info.name)
      if await authorizer.refusal(of: right, by: call.user) == nil { continue }
      throw .forbidden(
        call.resource.groupResource, name: call.info.name,
        why: "audience \(quoted(audience)) not found in pod spec volume, "
          + "\(call.user.name) is not authorized to request tokens for this audience")
    }
  }

  private func audiences(of pod: PodView) async throws(StatusError) -> [String] {
    let (reader, volumes) = (authorizer.reader, pod.object["spec"]["volumes"].elements)
    var drivers = Set(volumes.compactMap { $0["csi"]["driver"].string })
    for (_, name, _) in pod.claims {
      guard let claim = try await reader.find("", "persistentvolumeclaims", pod.namespace, name),
        let name = claim["spec"]["volumeName"].string,
        let volume = try await reader.find("", "persistentvolumes", "", name), let id = CSIVolumeID(VolumeView(volume))
      else { continue }
      drivers.insert(id.driver)
    }
    var requests = volumes.flatMap { $0["projected"]["sources"].elements }.map { $0["serviceAccountToken"] }
    for name in drivers {
      requests +=
        try await reader.find("storage.k8s.io", "csidrivers", "", name)?["spec"]["tokenRequests"].elements ?? []
    }
    return requests.filter { !$0.isNull }.map { $0["audience"].string ?? "" }
  }
}
