import IngressRules
import KubeAPI
import KubeSchema
import Primitives

/// Authorizes a request by the roles, and then by Kubernetes' Node authorizer: a node may use only the objects related
/// to it. An attacker who takes over a machine gets no other objects.
///
/// | resource | verbs | only |
/// |---|---|---|
/// | pods | get; list and watch by name or `spec.nodeName` | its own |
/// | persistentvolumeclaims, persistentvolumes | get | those of its pods, and those that it provisions |
/// | secrets, configmaps | get; list and watch by name | those that its pods, or their volumes, refer to |
/// | serviceaccounts, resourceclaims | get | those of its pods |
/// | serviceaccounts/token | create | those of its pods |
/// | persistentvolumeclaims/status | update, patch | those of its pods |
/// | nodes | delete | its own, by `martlet leave`: see `LeftNode` |
/// | events in `events.k8s.io` | create, update, patch | from Kubernetes 1.35 on |
/// | volumeattachments | get | its own |
/// | clustertrustbundles | get, list, watch | from Kubernetes 1.37 on |
/// | podcertificaterequests | create, get; list and watch by `spec.nodeName` | its own, from 1.37 on |
/// | resourceslices | get, update, patch, delete; list, watch and deletecollection by `spec.nodeName` | its own |
///
/// Every node also serves Ingresses. So it may read the TLS Secrets that Ingresses of our class refer to: each by its
/// name, or all of them through `IngressCertificateHandler`. For network policies and local volumes, see
/// `NodeReadFilter`.
///
/// `NodeRestriction` limits what nodes write. Source: Kubernetes, "Using Node Authorization".
package struct NodeAuthorizer: Sendable {
  let authorizer: any Authorizer
  let reader: ObjectReader
  let certificates: IngressCertificates

  package init(authorizer: any Authorizer, reader: ObjectReader) {
    self.authorizer = authorizer
    self.reader = reader
    certificates = IngressCertificates(reader.cache)
  }

  /// The reason why a request is denied; nil if it is allowed. A node may read the objects that its pods need.
  ///
  /// - Complexity: O(*n*) in the pods of the object's namespace, for a node.
  func refusal(
    of info: RequestInfo, by user: UserInfo
  ) async -> String? {
    if let chain = authorizer.chain {
      return await chain.decide(info, by: user, nodes: self).refusal(of: info, by: user)
    }
    guard let refusal = authorizer.refusal(of: info, by: user) else { return nil }
    guard let node = node(asking: info, as: user) else { return refusal }
    if await isNeeded(by: node, info) { return nil }
    if info.resource == "podcertificaterequests", let why: String = Self.objection(toCertificateRequest: info) {
      return "\(refusal): \(why)"
    }
    return info.resource == "pods" && info.verb != "get"
      ? refusal + ": can only list/watch pods with spec.nodeName field selector"
      : refusal + ": no relationship found between node '\(node)' and this object"
  }

  /// Whether the user is a node, and may use the object because of its pods.
  func isRelated(_ info: RequestInfo, to user: UserInfo) async -> Bool {
    guard let node = node(asking: info, as: user) else { return false }
    return await isNeeded(by: node, info)
  }

  /// Nil unless a node makes a request that a relationship could allow.
  private func node(asking info: RequestInfo, as user: UserInfo) -> String? {
    guard authorizer.authorizesNodes, let node = user.nodeName, !node.isEmpty, info.isResource,
      info.filteredForNodes != nil || info.isLeaving || isAboutPodCertificates(info)
        || Self.verbs["\(info.group)/\(info.resourceText)"]?.contains(info.verb) == true
    else { return nil }
    return node
  }

  private func isAboutPodCertificates(_ info: RequestInfo) -> Bool {
    guard info.group == "certificates.k8s.io", reader.scheme().version.has(.podCertificateRequest) else { return false }
    return info.resource == "podcertificaterequests"
      || info.resourceText == "clustertrustbundles" && ["get", "list", "watch"].contains(info.verb)
  }

  /// Why a refused request for PodCertificateRequests is refused; nil if only the object's node decides.
  private static func objection(toCertificateRequest info: RequestInfo) -> String? {
    if !info.subresource.isEmpty { return "nodes may not access the status subresource of PodCertificateRequests" }
    return switch info.verb {
    case "get": nil
    case "list", "watch": "can only list/watch podcertificaterequests with nodeName field selector"
    default: "nodes may not \(info.verb) podcertificaterequests"
    }
  }

  /// `NodeRestriction` checks what a node creates.
  private func allowsCertificateRequest(_ info: RequestInfo, by node: String) async -> Bool {
    guard info.subresource.isEmpty else { return false }
    switch info.verb {
    case "create": return true
    case "list", "watch": return info.selectedNode == node
    case "get":
      let request: Value? = try? await reader.find(info.group, info.resource, info.namespace, info.name)
      return request?["spec"]["nodeName"].string == node
    default: return false
    }
  }

  /// What a node may do with related objects, by group and resource.
  private static let verbs: [String: Set<String>] = [
    "/pods": ["get", "list", "watch"], "/persistentvolumeclaims": ["get"], "/persistentvolumes": ["get"],
    "/secrets": ["get", "list", "watch"], "/configmaps": ["get", "list", "watch"], "/serviceaccounts": ["get"],
    "/persistentvolumeclaims/status": ["update", "patch"], "storage.k8s.io/volumeattachments": ["get"],
    "resource.k8s.io/resourceclaims": ["get"], "/serviceaccounts/token": ["create"],
    "events.k8s.io/events": ["create", "update", "patch"],
    "resource.k8s.io/resourceslices": ["get", "update", "patch", "delete", "list", "watch", "deletecollection"],
  ]

  private func isNeeded(by node: String, _ info: RequestInfo) async -> Bool {
    if info.selectsIngressCertificates || info.filteredForNodes != nil { return true }
    if info.isLeaving { return info.group.isEmpty && info.subresource.isEmpty && info.name == node }
    if info.resource == "clustertrustbundles" { return true }
    if info.resource == "podcertificaterequests" { return await allowsCertificateRequest(info, by: node) }
    if info.resource == "events" { return reader.scheme().version.has(.eventsGroupInStandardRoles) }
    if ["list", "watch", "deletecollection"].contains(info.verb) {
      if info.resource == "resourceslices" { return info.selectedNode == node }
      if info.resource == "pods", info.selectedNode == node { return true }
    }
    let name = info.name.isEmpty ? info.selectedName : info.name
    guard !name.isEmpty else { return false }
    if ["resourceslices", "volumeattachments"].contains(info.resource) {
      let object = try? await reader.find(info.group, info.resource, "", name)
      return object?["spec"]["nodeName"].string == node
    }
    guard !info.namespace.isEmpty || info.resource == "persistentvolumes" else { return false }
    if refers(to: name, info, node) { return true }
    // The pod may have been bound a moment ago, through another server.
    guard let revision = try? await reader.revisions.read() else { return false }
    return await reader.cache.wait(for: revision, atMost: WatchCache.Limits.revisionWait)
      && refers(to: name, info, node)
  }

  private func refers(to name: String, _ info: RequestInfo, _ node: String) -> Bool {
    func cached() -> StoredObject? {
      let prefix: String = "/registry/\(info.resource)/"
      return reader.cache.get(key: prefix + (info.namespace.isEmpty ? "" : info.namespace + "/") + name, prefix: prefix)
    }
    switch info.resourceText {
    case "pods": return cached()?.nodeName == node
    case "persistentvolumes":
      guard let volume = cached()?.value else { return false }
      return NodeVolume.provisioner(ofVolume: volume) == node || isClaimedByPod(on: node, volume)
    case "persistentvolumeclaims":
      if let claim = cached()?.value, NodeVolume.provisioner(ofClaim: claim) == node { return true }
      return isNamedByPod(on: node, info.resource, info.namespace, name)
        || isNamedByVolume(of: node, claim: name, in: info.namespace)
    default: break
    }
    if isNamedByPod(on: node, info.resource, info.namespace, name) { return true }
    return info.resource == "secrets"
      && (isIngressCertificate(name, in: info.namespace) || isVolumeSecret(name, in: info.namespace, node))
  }

  private func isNamedByPod(on node: String, _ resource: String, _ namespace: String, _ name: String) -> Bool {
    reader.cache.list(prefix: "/registry/pods/", namespace: namespace, node: node).objects.contains { pod in
      Self.names(of: resource, in: pod.value).contains(name)
    }
  }

  /// Before a node wipes a volume, it asks whether the claim is gone.
  private func isNamedByVolume(of node: String, claim name: String, in namespace: String) -> Bool {
    reader.cache.list(prefix: "/registry/persistentvolumes/", namespace: nil).objects.contains { object in
      guard object.labels[NodeVolume.hostKey].string == node else { return false }
      let volume = VolumeView(object.value)
      return NodeVolume.provisioner(ofVolume: volume.object) == node && volume.claim["name"].string == name
        && volume.claim["namespace"].string == namespace
    }
  }

  private func isClaimedByPod(on node: String, _ volume: Value) -> Bool {
    let claim: Value = volume["spec"]["claimRef"]
    return isNamedByPod(on: node, "persistentvolumeclaims", claim["namespace"].string ?? "", claim["name"].string ?? "")
  }

  /// The objects of a resource that a pod refers to.
  static func names(of resource: String, in pod: Value) -> Set<String> {
    // A node makes its mirror pods itself.
    if AnyObjectView(pod).annotations.has(ServiceAccountAdmission.mirrorAnnotation) { return [] }
    return PodReferences.Resource(rawValue: resource).map(PodReferences(of: PodView(pod)).names(of:)) ?? []
  }

  /// Whether a driver needs a Secret to mount a volume of one of the node's pods.
  private func isVolumeSecret(_ name: String, in namespace: String, _ node: String) -> Bool {
    reader.cache.values(prefix: "/registry/persistentvolumes/").contains { volume in
      Self.mountSecrets(of: volume["spec"]).contains { $0.name.string == name && $0.namespace.string == namespace }
        && isClaimedByPod(on: node, volume)
    }
  }

  /// The Secrets in a PersistentVolume's spec, without those that only a CSI driver's controller uses.
  private static func mountSecrets(of spec: Value) -> [(name: Value, namespace: Value)] {
    func orOfClaim(_ namespace: Value) -> Value { namespace.isEmpty ? spec["claimRef"]["namespace"] : namespace }
    let references: [Value] =
      spec.has("csi")
      ? ["nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"].map { spec["csi"][$0] }
      : spec.members.map { $0.value["secretRef"] }
    return references.map { ($0["name"], orOfClaim($0["namespace"])) }
      + [(spec["azureFile"]["secretName"], orOfClaim(spec["azureFile"]["secretNamespace"]))]
  }

  /// A Secret that doesn't exist yet may be watched: cert-manager makes it after the Ingress.
  private func isIngressCertificate(_ name: String, in namespace: String) -> Bool {
    guard certificates.isNamed(name, in: namespace) else { return false }
    let secret = reader.cache.get(key: "/registry/secrets/\(namespace)/\(name)", prefix: "/registry/secrets/")
    return secret.map { TLSSecret.hasKeyPair($0.value) } ?? true
  }
}
