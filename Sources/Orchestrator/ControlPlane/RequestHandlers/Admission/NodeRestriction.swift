import KubeAPI
import KubeSchema
import TLSTrust

/// The admission plugin NodeRestriction: a node writes only what belongs to it, so whoever takes a machine over can't
/// speak for other nodes or their pods.
///
/// | what | only |
/// |---|---|
/// | pods: create | mirror pods: see `MirrorPodRestriction` |
/// | pods: delete, evict, change the status | its own; no labels, by which others find pods, nor ResourceClaims |
/// | nodes | itself; no taints, owners or config source, nor labels by which people choose where pods go |
/// | volumes | its own, for claims that were given to it: see `NodeVolume` |
/// | leases, CSINodes; ResourceSlices: create, delete | its own |
/// | claims | the status fields that report a resize |
/// | signing requests for a node's certificates | with its own name |
/// | tokens | see `TokenAudienceRestriction` |
/// | PodCertificateRequests: create | see `PodCertificateRestriction` |
///
/// No role lifts these limits. `NodeAuthorizer` limits what nodes read. Source: Kubernetes' plugin of this name.
struct NodeRestriction: Sendable {
  private static let writeVerbs: Set<String> = ["create", "update", "patch", "delete", "deletecollection"]
  /// These subresources open a connection and write nothing, whatever their HTTP method is.
  private static let connections: Set<String> = ["exec", "attach", "portforward", "proxy"]
  private static let nodeSigners: Set<String> = [
    "kubernetes.io/kube-apiserver-client-kubelet", "kubernetes.io/kubelet-serving", "martlet.io/node-serving",
  ]
  /// The fields of a pod's status that name ResourceClaims, which its node may then read.
  private static let claimFields: [String] = ["resourceClaimStatuses", "extendedResourceClaimStatus"]

  let reader: ObjectReader
  let roles: RoleAuthorizer

  // MARK: Requests

  /// Checks a request's verb and path, before any handler reads its body.
  func checkWrite(by node: String, _ call: ResourceCall) async throws(StatusError) {
    let (verb, subresource): (String, String) = (call.info.verb, call.info.subresource)
    guard Self.writeVerbs.contains(verb), !Self.connections.contains(subresource) else { return }
    if let why: String = Self.objection(to: call, by: node) {
      throw .forbidden(call.resource.groupResource, name: call.info.name, why: why)
    }
    // The errors of a patch would reveal a foreign pod's fields, so the pod's node is checked before the patch runs.
    guard call.resource.isPod, subresource == "status" else { return }
    guard let pod: Value = try await reader.find("", "pods", call.namespace, call.info.name) else {
      throw call.notFound
    }
    try Self.checkPod(call.info.name, on: PodView(pod).nodeName, to: "update pod status for", by: node)
  }

  private static func objection(to call: ResourceCall, by node: String) -> String? {
    if node.isEmpty { return "could not determine node from user \(quoted(call.user.name))" }
    let (verb, subresource): (String, String) = (call.info.verb, call.info.subresource)
    switch (call.resource.kind.group, call.resource.plural) {
    case ("", "pods") where subresource.isEmpty:
      if verb == "create" || verb == "delete" { return nil }
      let operation: String = verb == "deletecollection" ? "DELETECOLLECTION" : "UPDATE"
      return "unexpected operation \(quoted(operation)), node \(quoted(node)) can only create and delete mirror pods"
    case ("", "pods"):
      if subresource == "status" || subresource == "eviction" { return nil }
      return "unexpected pod subresource \(quoted(subresource)), only 'status' and 'eviction' are allowed"
    case ("", "persistentvolumeclaims"): return subresource == "status" ? nil : "may only update PVC status"
    case ("certificates.k8s.io", "podcertificaterequests") where call.resource.isPodCertificateRequest:
      return verb == "create" ? nil : "unexpected operation \(verb.hasPrefix("delete") ? "DELETE" : "UPDATE")"
    case ("coordination.k8s.io", "leases") where call.namespace != "kube-node-lease":
      return "can only access leases in the \"kube-node-lease\" system namespace"
    // A new object's name is in the body.
    default: return verb == "create" ? nil : objection(toName: call.info.name, in: call.resource, by: node)
    }
  }

  /// A node has one object of each of these resources, with its own name.
  private static func objection(toName name: String, in resource: ResourceDefinition, by node: String) -> String? {
    if name == node { return nil }
    return switch (resource.kind.group, resource.plural) {
    case ("", "nodes"): "node \(quoted(node)) is not allowed to modify node \(quoted(name))"
    case ("coordination.k8s.io", "leases"): "can only access node lease with the same name as the requesting node"
    case ("storage.k8s.io", "csinodes"): "can only access CSINode with the same name as the requesting node"
    default: nil
    }
  }

  /// - Throws: 403 if the pod is not bound to the node.
  static func checkPod(_ name: String, on bound: String?, to action: String, by node: String) throws(StatusError) {
    if bound == node { return }
    throw .forbidden(
      GroupResource(group: "", resource: "pods"), name: name,
      why: "node \(quoted(node)) can only \(action) pods with spec.nodeName set to itself")
  }

  // MARK: Creations

  /// Checks a new object.
  ///
  /// - Throws: 403 where it isn't one that a node may make for itself.
  func checkCreation(of object: Value, by node: String, _ write: WriteRequest) async throws(StatusError) {
    guard let why: String = try await objection(toNew: object, by: node, write) else { return }
    throw .forbidden(write.resource.groupResource, name: Admission.nameForRefusals(of: object), why: why)
  }

  private func objection(
    toNew object: Value, by node: String, _ write: WriteRequest
  ) async throws(StatusError) -> String? {
    let resource: ResourceDefinition = write.resource
    if let why: String = Self.objection(toName: AnyObjectView(object).name, in: resource, by: node) { return why }
    switch (resource.kind.group, resource.plural) {
    case ("", "nodes"):
      if object["spec"].has("configSource") { return "node \(quoted(node)) is not allowed to set a configSource" }
      let labels: [String] = NodeLabels.forbidden(among: object["metadata"]["labels"].members.map(\.key))
      return labels.isEmpty ? nil : "is not allowed to set the following labels: \(labels.joined(separator: ", "))"
    case ("resource.k8s.io", "resourceslices") where object["spec"]["nodeName"].string != node:
      return "can only create ResourceSlice with the same NodeName as the requesting node"
    case ("certificates.k8s.io", "certificatesigningrequests"):
      guard Self.nodeSigners.contains(object["spec"]["signerName"].string ?? "") else { return nil }
      guard let subject = CertificateSignerAdmission.subject(of: object) else { return "unable to parse csr" }
      return subject.commonName == "system:node:\(node)"
        ? nil : "can only create a node CSR with CN=system:node:\(node)"
    case ("certificates.k8s.io", "podcertificaterequests") where resource.isPodCertificateRequest:
      return try await PodCertificateRestriction(reader: reader, roles: roles).objection(to: object, by: node, write)
    case ("", "pods"):
      if let why: String = MirrorPodRestriction.objection(to: PodView(object), by: node) { return why }
      guard let own: Value = try await reader.find("", "nodes", "", node) else {
        throw .notFound(GroupResource(group: "", resource: "nodes"), name: node)
      }
      let named: String = object["metadata"]["ownerReferences"].elements.first?["uid"].string ?? ""
      return named == NodeView(own).uid ? nil : "node \(node) UID mismatch: expected \(named) got \(NodeView(own).uid)"
    case ("", "persistentvolumes"):
      // A volume that names a claim becomes its, and draws the claim's pods to the volume's node.
      let reference = object["spec"]["claimRef"]
      let claim = try await reader.find(
        "", "persistentvolumeclaims", reference["namespace"].string ?? "", reference["name"].string ?? "")
      guard NodeVolume.provisioner(ofVolume: object) == node, let claim, NodeVolume.provisioner(ofClaim: claim) == node
      else { return "node \(quoted(node)) can only create its own volumes, for claims that it was selected for" }
      return NodeVolume.unmetRule(of: object, by: node, for: VolumeClaimView(claim)).map {
        "node \(quoted(node)) can only create volumes \($0)"
      }
    default: return nil
    }
  }

  /// Keeps a node from gaining anything by leaving and registering again.
  ///
  /// - Parameter old: null for a registration.
  func admitReturn(
    of object: inout Value, from old: Value, by node: String, in resource: ResourceDefinition
  ) async throws(StatusError) {
    guard old.isNull || LeftNode.podCIDRs(of: object) != LeftNode.podCIDRs(of: old) else { return }
    // This registration must not wait in a later step while the node deletes its present Node.
    if old.isNull, try await reader.stored(at: ObjectReader.nodePrefix + node, of: resource) != nil {
      throw .alreadyExists(resource.groupResource, name: node)
    }
    guard let left: LeftNode = try await LeftNode.find(node, reader) else { return }
    if old.isNull { left.restore(into: &object) }
    try await reader.syncCache()
    let nodes: [Value] = reader.cache.values(prefix: ObjectReader.nodePrefix)
    if let why: String = left.objection(toPodCIDRsOf: NodeView(object), among: nodes) {
      throw .forbidden(resource.groupResource, name: node, why: why)
    }
  }

  // MARK: Updates

  /// Checks an update as the node sent it, including the fields that its subresource would discard.
  static func checkChange(
    of object: Value, from old: Value, by node: String, in resource: ResourceDefinition
  ) throws(StatusError) {
    let (labels, before) = (object["metadata"]["labels"], old["metadata"]["labels"])
    let keys: Set<String> =
      labels == before ? [] : Set((labels.members + before.members).map(\.key)).filter { labels[$0] != before[$0] }
    let why: String
    switch (resource.kind.group, resource.plural) {
    // `checkWrite` may have found an earlier pod of this name in the cache.
    case ("", "pods") where PodView(old).nodeName != node:
      why = "node \(quoted(node)) can only update pod status for pods with spec.nodeName set to itself"
    case ("", "pods") where !keys.isEmpty:
      why = "node \(quoted(node)) cannot update labels through pod status"
    case ("", "pods") where claimFields.contains(where: { object["status"][$0] != old["status"][$0] }):
      why = "node \(quoted(node)) cannot update resource claim statuses"
    case ("", "persistentvolumes") where NodeVolume.provisioner(ofVolume: old) != node:
      why = "node \(quoted(node)) can only update its own volumes"
    case ("", "persistentvolumes") where object["spec"] != old["spec"] || !keys.isEmpty:
      why = "node \(quoted(node)) is not allowed to modify the spec or the labels of a volume"
    case ("", "persistentvolumeclaims")
    where withoutResize(resource.current(object)) != withoutResize(resource.current(old)):
      why = "node \(quoted(node)) is not allowed to update fields other than status.quantity and status.conditions"
    case ("", "nodes"):
      if let field: String = protectedField(changedIn: object, from: old, resource) {
        why = "node \(quoted(node)) is not allowed to modify \(field)"
        break
      }
      let forbidden = NodeLabels.forbidden(among: keys)
      if forbidden.isEmpty { return }
      why = "is not allowed to modify labels: \(forbidden.joined(separator: ", "))"
    default: return
    }
    throw .forbidden(resource.groupResource, name: old["metadata"]["name"].string ?? "", why: why)
  }

  private static func protectedField(changedIn node: Value, from old: Value, _ nodes: ResourceDefinition) -> String? {
    func differs(_ part: String, _ field: String) -> Bool {
      // An earlier release may have stored zeros that decoding drops today.
      node[part][field] != old[part][field] && node[part][field] != nodes.current(old)[part][field]
    }
    if node["spec"].has("configSource"), differs("spec", "configSource") { return "configSource" }
    if differs("spec", "taints") { return "taints" }
    if differs("metadata", "ownerReferences") { return "ownerReferences" }
    // A node that held up its own deletion could complete it later, and shed the taints that it got meanwhile.
    return old["metadata"].has("deletionTimestamp") && differs("metadata", "finalizers") ? "finalizers" : nil
  }

  /// A kubelet that doesn't know these fields leaves them out.
  static func keepClaims(of pod: inout Value, from old: Value) {
    for field in claimFields where old["status"].has(field) {
      pod["status"].setDefault(field, to: old["status"][field])
    }
  }

  /// The parts of a claim that a node may not change.
  private static func withoutResize(_ claim: Value) -> [Value] {
    var (metadata, status): (Value, Value) = (claim["metadata"], claim["status"])
    for key in ["resourceVersion", "managedFields"] { metadata.remove(key) }
    for key in ["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"] { status.remove(key) }
    return [metadata, claim["spec"], status]
  }

  // MARK: Deletions

  /// Checks the very revision that is to be deleted, alone or as part of a collection.
  static func checkDeletion(
    of object: StoredObject, by node: String, in resource: ResourceDefinition
  ) throws(StatusError) {
    let why: String
    switch (resource.kind.group, resource.plural) {
    case ("", "pods"): return try checkPod(object.name, on: object.nodeName, to: "delete", by: node)
    case ("", "persistentvolumes") where NodeVolume.provisioner(ofVolume: object.value) != node:
      why = "node \(quoted(node)) can only delete its own volumes"
    case ("resource.k8s.io", "resourceslices") where object.value["spec"]["nodeName"].string != node:
      why = "can only delete ResourceSlice with the same NodeName as the requesting node"
    default: return
    }
    throw .forbidden(resource.groupResource, name: object.name, why: why)
  }
}

extension ResourceDefinition {
  var isNode: Bool { plural == "nodes" && kind.group.isEmpty }
}

extension UserInfo {
  /// The node that this user is; nil for all others. The user `system:node:` is a node with an empty name.
  var nodeName: String? {
    guard groups.contains("system:nodes") else { return nil }
    // Each request of a node asks this several times, and a string's view takes 800 instructions to compare the prefix.
    let prefix: StaticString = "system:node:"
    var name: String = name
    return name.withUTF8 { bytes in
      guard bytes.starts(with: UnsafeBufferPointer(start: prefix.utf8Start, count: prefix.utf8CodeUnitCount)) else {
        return nil
      }
      return String(decoding: UnsafeBufferPointer(rebasing: bytes[prefix.utf8CodeUnitCount...]), as: UTF8.self)
    }
  }
}
