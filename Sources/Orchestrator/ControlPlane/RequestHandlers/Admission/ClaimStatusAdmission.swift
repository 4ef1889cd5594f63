import KubeAPI
import KubeSchema

/// Checks who changes which part of a ResourceClaim's status, so that a driver can neither allocate nor speak for
/// another driver.
///
/// | change | needs |
/// |---|---|
/// | `allocation`, `reservedFor` | the request's verb on `resourceclaims/binding`, in all namespaces |
/// | a driver's entries in `devices` | `arbitrary-node:VERB` on `resourceclaims/driver` with the driver's name |
/// | the same, by a pod on the claim's node | that, or `associated-node:VERB` |
/// | an allocation with admin access | the namespace's label, which may have gone since the claim was made |
///
/// Source: Kubernetes, "Hardening Guide - Dynamic Resource Allocation".
struct ClaimStatusAdmission: Sendable {
  let roles: RoleAuthorizer
  let plugins: Admission

  /// - Throws: 422, as in Kubernetes.
  func check(_ claim: Value, from old: Value, _ write: WriteRequest) async throws(StatusError) {
    let (status, before): (Value, Value) = (claim["status"], old["status"])
    if before["allocation"].isNull {
      try await plugins.admitAdminAccess(
        claim, status["allocation"]["devices"]["results"].elements, at: "status.allocation.devices.results",
        of: write.resource, namespace: write.namespace)
    }
    guard write.resource.version.has(.draResourceClaimGranularStatusAuthorization),
      let author: UserInfo = write.options.author
    else { return }
    let verb: String = write.options.kind == "PatchOptions" ? "patch" : "update"
    var right: RequestInfo = RequestInfo(path: "", verb: verb)
    (right.isResource, right.group, right.version) = (true, write.resource.kind.group, write.resource.kind.version)
    (right.resource, right.subresource) = (write.resource.plural, "binding")
    func refusal(_ field: String, changing what: String, verbs: String, _ why: String) -> StatusError {
      let rule: String = "changing \(what) requires resource=\"\(right.resourceText)\", verb=\"\(verbs)\" permission"
      let cause: StatusError = .forbidden(write.resource.groupResource, name: right.name, why: why)
      return .invalid(
        write.resource.kind, name: AnyObjectView(claim).name,
        [.forbidden(FieldPath(field), "\(rule): \(cause.message)")])
    }
    if status["allocation"] != before["allocation"] || status["reservedFor"].elements != before["reservedFor"].elements,
      let why: String = await roles.finalRefusal(of: right, by: author)
    {
      throw refusal("status.allocation", changing: "status.allocation or status.reservedFor", verbs: verb, why)
    }
    // The drivers' entries go with the allocation.
    if status["allocation"].isNull { return }
    let (devices, known): ([Value], [Value]) = (status["devices"].elements, before["devices"].elements)
    let changed: [Value] = devices.filter { !known.contains($0) } + known.filter { !devices.contains($0) }
    let isOnNode: Bool = author.associatedNode.map { Self.isPinned(status["allocation"], to: $0) } ?? false
    let verbs: [String] = (isOnNode ? ["associated-node:" + verb] : []) + ["arbitrary-node:" + verb]
    (right.subresource, right.namespace) = ("driver", write.namespace)
    drivers: for driver in Set(changed.compactMap { $0["driver"].string }).sorted() {
      var reasons: [String] = []
      for verb in verbs {
        (right.verb, right.name) = (verb, driver)
        guard let why: String = await roles.finalRefusal(of: right, by: author) else { continue drivers }
        reasons.append(why)
      }
      throw refusal(
        "status.devices", changing: "status.devices", verbs: "[\(verbs.joined(separator: " "))]", reasons[0])
    }
  }

  private static func isPinned(_ allocation: Value, to node: String) -> Bool {
    let terms: [Value] = allocation["nodeSelector"]["nodeSelectorTerms"].elements
    return terms.count == 1
      && terms[0]["matchFields"].elements.contains {
        $0["key"] == "metadata.name" && $0["operator"] == "In" && $0["values"].strings == [node]
      }
  }
}
