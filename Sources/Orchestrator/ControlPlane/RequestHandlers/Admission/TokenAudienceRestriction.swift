import KubeAPI
import KubeSchema
import Primitives

/// The part of NodeRestriction that limits the tokens that a node requests to its own pods, and to their audiences.
/// Without it a node could sign in as its pods at any service that trusts the cluster, the API server included.
///
/// An audience is allowed if the pod projects it, if the CSIDriver of one of the pod's volumes lists it in
/// `tokenRequests`, or if a role gives the node the verb `request-serviceaccounts-token-audience` on it.
/// Source: Kubernetes, "Using Node Authorization", service account token audience restriction.
struct TokenAudienceRestriction: Sendable {
  let authorizer: NodeAuthorizer

  /// - Parameter spec: a TokenRequest's, before its audiences get their default. The empty audience is the API server.
  func check(_ spec: Value, by node: String, _ call: ResourceCall) async throws(StatusError) {
    func refusal(_ why: String) -> StatusError {
      .forbidden(call.resource.groupResource, name: call.info.name, why: why)
    }
    let bound: Value = spec["boundObjectRef"]
    let (name, uid): (String, String) = (bound["name"].string ?? "", bound["uid"].string ?? "")
    guard bound["apiVersion"] == "v1", bound["kind"] == "Pod", !name.isEmpty else {
      throw refusal("node requested token not bound to a pod")
    }
    if uid.isEmpty { throw refusal("node requested token with a pod binding without a uid") }
    guard let pod: PodView = try await authorizer.reader.find("", "pods", call.namespace, name).map(PodView.init) else {
      throw .notFound(GroupResource(group: "", resource: "pods"), name: name)
    }
    if pod.uid != uid { throw refusal(TokenRequestHandler.mismatch(of: uid)) }
    if pod.nodeName != node { throw refusal("node requested token bound to a pod scheduled on a different node") }
    if spec["audiences"].elements.count > 1 { throw refusal("node may only request 0 or 1 audiences") }
    let audience: String = spec["audiences"].strings.first ?? ""
    if try await isNamed(audience, by: pod) { return }
    var right = RequestInfo(path: "", verb: "request-serviceaccounts-token-audience")
    (right.isResource, right.version) = (true, "v1")
    (right.resource, right.namespace, right.name) = (audience, call.namespace, call.info.name)
    if await authorizer.refusal(of: right, by: call.user) == nil { return }
    throw refusal(
      "audience \(quoted(audience)) not found in pod spec volume, "
        + "\(call.user.name) is not authorized to request tokens for this audience")
  }

  private func isNamed(_ audience: String, by pod: PodView) async throws(StatusError) -> Bool {
    func matches(_ request: Value) -> Bool {
      !request.isNull && audience.hasSameBytes(as: request["audience"].string ?? "")
    }
    let sources: [Value] = pod.object["spec"]["volumes"].elements.flatMap { $0["projected"]["sources"].elements }
    if sources.contains(where: { matches($0["serviceAccountToken"]) }) { return true }
    let (reader, references): (ObjectReader, PodReferences) = (authorizer.reader, PodReferences(of: pod))
    var drivers: Set<String> = references.names(of: .csiDrivers)
    for name in references.names(of: .volumeClaims) {
      guard let claim = try await reader.find("", "persistentvolumeclaims", pod.namespace, name),
        let name = claim["spec"]["volumeName"].string,
        let volume = try await reader.find("", "persistentvolumes", "", name), let id = CSIVolumeID(VolumeView(volume))
      else { continue }
      drivers.insert(id.driver)
    }
    for name in drivers {
      let driver: Value = try await reader.find("storage.k8s.io", "csidrivers", "", name) ?? .null
      if driver["spec"]["tokenRequests"].elements.contains(where: matches) { return true }
    }
    return false
  }
}
