import KubeAPI
import KubeSchema

/// The admission plugin NodeRestriction: a node writes only what belongs to it, so whoever takes a machine over can't
/// speak for other nodes or their pods.
///
/// | what | only |
/// |---|---|
/// | pods: create | what shows the node's own static pods, and refers to nothing |
/// | pods: delete, evict, change the status | its own; no labels, by which others find pods, nor ResourceClaims |
/// | nodes: create, change | itself; no taints, nor labels by which people choose where pods go |
/// | volumes: create, delete | its own, for claims that were given to it: see `NodeVolume` |
/// | leases, CSINodes, ResourceSlices: create | its own |
/// | claims: change the status | what tells of a resize |
///
/// No role lifts these limits. `NodeAuthorizer` limits what nodes read. Source: Kubernetes, `NodeRestriction` in
/// "Admission Control in Kubernetes".
struct NodeRestriction: Sendable {
  let reader: ObjectReader

  /// Checks a write to something that is there.
  ///
  /// - Throws: 403 where it belongs to another node. 404 where it is absent: the write might find another node's.
  func checkWrite(by node: String, _ call: ResourceCall) async throws(StatusError) {
    let verb = call.info.verb
    guard call.resource.kind.group.isEmpty,
      ["update", "patch", "delete"].contains(verb) || verb == "create" && !call.info.subresource.isEmpty
    else { return }
    switch call.resource.plural {
    case "pods":
      let pod = try await reader.find("", "pods", call.namespace, call.info.name)
      guard let pod else { throw call.notFound }
      guard PodView(pod).nodeName != node else { return }
      let act =
        switch call.info.subresource {
        case "status": "update pod status for"
        case "eviction": "evict"
        default: "delete"
        }
      throw refusal(
        call, "node \(quoted(node)) can only \(act) pods with spec.nodeName set to itself")
    case "persistentvolumes":
      let volume = try await reader.find("", "persistentvolumes", "", call.info.name)
      guard let volume else { throw call.notFound }
      guard NodeVolume.provisioner(ofVolume: volume) != node else { return }
      throw refusal(call, "node \(quoted(node)) can only \(verb) its own volumes")
    default: return
    }
  }

  /// Checks a new object.
  ///
  /// - Throws: 403 where it isn't one that a node may make for itself.
  func checkCreation(
    of object: Value, by node: String, in resource: ResourceDefinition
  ) async throws(StatusError) {
    let name = object["metadata"]["name"].string ?? ""
    let why: String
    switch (resource.kind.group, resource.plural) {
    case ("", "nodes"):
      let labels = NodeLabels.forbidden(among: object["metadata"]["labels"].members.map(\.key))
      if name != node {
        why = "node \(quoted(node)) is not allowed to modify node \(quoted(name))"
      } else if !labels.isEmpty {
        why = "is not allowed to set the following labels: \(labels.joined(separator: ", "))"
      } else {
        return
      }
    case ("coordination.k8s.io", "leases"):
      if name == node { return }
      why = "can only access node lease with the same name as the requesting node"
    case ("storage.k8s.io", "csinodes"):
      if name == node { return }
      why = "can only access CSINode with the same name as the requesting node"
    case ("resource.k8s.io", "resourceslices"):
      if object["spec"]["nodeName"].string == node { return }
      why = "can only create ResourceSlice with the same NodeName as the requesting node"
    case ("", "pods"):
      if !object["metadata"]["annotations"].has(ServiceAccountAdmission.mirrorAnnotation) {
        why =
          "pod does not have \(quoted(ServiceAccountAdmission.mirrorAnnotation)) annotation, "
          + "node \(quoted(node)) can only create mirror pods"
      } else if PodView(object).nodeName != node {
        why = "node \(quoted(node)) can only create pods with spec.nodeName set to itself"
      } else if let kind = Self.kindReferred(byMirror: object["spec"]) {
        // What its pods refer to, a node may read.
        why = "node \(quoted(node)) can not create pods that reference \(kind)"
      } else {
        return
      }
    case ("", "persistentvolumes"):
      // A volume that names a claim becomes its, and draws the claim's pods to the volume's node.
      let reference = object["spec"]["claimRef"]
      let claim = try await reader.find(
        "", "persistentvolumeclaims", reference["namespace"].string ?? "", reference["name"].string ?? "")
      if NodeVolume.provisioner(ofVolume: object) == node, let claim, NodeVolume.provisioner(ofClaim: claim) == node {
        guard let rule = NodeVolume.unmetRule(of: object, by: node, for: VolumeClaimView(claim)) else { return }
        why = "node \(quoted(node)) can only create volumes \(rule)"
      } else {
        why = "node \(quoted(node)) can only create its own volumes, for claims that it was selected for"
      }
    default: return
    }
    throw .forbidden(resource.groupResource, name: Admission.nameForRefusals(of: object), why: why)
  }

  /// Checks what becomes of an object that a node may change.
  ///
  /// - Throws: 403 where it makes something of itself that draws pods to it, or of a pod what others look for.
  static func checkChange(
    of object: Value, from old: Value, by node: String, in resource: ResourceDefinition, subresource: String
  ) throws(StatusError) {
    let (labels, before) = (object["metadata"]["labels"], old["metadata"]["labels"])
    let keys = Set((labels.members + before.members).map(\.key)).filter { labels[$0] != before[$0] }
    let why: String
    switch (resource.kind.group, resource.plural) {
    case ("", "pods") where subresource == "status" && !keys.isEmpty:
      why = "node \(quoted(node)) cannot update labels through pod status"
    case ("", "pods") where claimFields.contains(where: { object["status"][$0] != old["status"][$0] }):
      why = "node \(quoted(node)) cannot update resource claim statuses"
    case ("", "persistentvolumes") where object["spec"] != old["spec"] || !keys.isEmpty:
      why = "node \(quoted(node)) is not allowed to modify the spec or the labels of a volume"
    case ("", "persistentvolumeclaims") where withoutResize(object["status"]) != withoutResize(old["status"]):
      why = "node \(quoted(node)) is not allowed to update fields other than status.quantity and status.conditions"
    case ("", "nodes"):
      if object["spec"]["taints"] != old["spec"]["taints"] {
        why = "node \(quoted(node)) is not allowed to modify taints"
        break
      }
      if object["metadata"]["ownerReferences"] != old["metadata"]["ownerReferences"] {
        why = "node \(quoted(node)) is not allowed to modify ownerReferences"
        break
      }
      let forbidden = NodeLabels.forbidden(among: keys)
      if forbidden.isEmpty { return }
      why = "is not allowed to modify labels: \(forbidden.joined(separator: ", "))"
    default: return
    }
    throw .forbidden(resource.groupResource, name: old["metadata"]["name"].string ?? "", why: why)
  }

  /// The fields of a pod's status that name ResourceClaims, which its node may then read.
  private static let claimFields: [String] = ["resourceClaimStatuses", "extendedResourceClaimStatus"]

  /// A kubelet that doesn't know these fields leaves them out.
  static func keepClaims(of pod: inout Value, from old: Value) {
    for field in claimFields where old["status"].has(field) {
      pod["status"].setDefault(field, to: old["status"][field])
    }
  }

  private static func withoutResize(_ status: Value) -> Value {
    var status = status
    for key in ["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"] { status.remove(key) }
    return status
  }

  /// What a pod refers to that a mirror pod may not; secrets and accounts are refused whoever makes it.
  private static func kindReferred(byMirror spec: Value) -> String? {
    if !PodReferences(spec).configMaps.isEmpty { return "configmaps" }
    if !spec["resourceClaims"].isEmpty { return "resourceclaims" }
    let claims = spec["volumes"].elements.contains { $0.has("persistentVolumeClaim") || $0.has("ephemeral") }
    return claims ? "persistentvolumeclaims" : nil
  }

  private func refusal(_ call: ResourceCall, _ why: String) -> StatusError {
    .forbidden(call.resource.groupResource, name: call.info.name, why: why)
  }
}

extension UserInfo {
  /// The node that this user is; nil for all others.
  var nodeName: String? {
    let prefix = "system:node:"
    guard groups.contains("system:nodes"), name.hasPrefix(prefix) else { return nil }
    return String(name.dropFirst(prefix.count))
  }
}
