import KubeAPI
import KubeSchema

/// The part of `NodeRestriction` for the pods that a node creates. They may only show its static pods: a reference would
/// let the node read another object, and a foreign owner would count the pod as one of its replicas.
enum MirrorPodRestriction {
  /// Why the node may not create this pod; nil if it may. The caller checks the owner's UID.
  static func objection(to pod: PodView, by node: String) -> String? {
    let (subject, key): (String, String) = ("node \(quoted(node))", ServiceAccountAdmission.mirrorAnnotation)
    guard pod.annotations.has(key) else {
      return "pod does not have \(quoted(key)) annotation, \(subject) can only create mirror pods"
    }
    guard pod.nodeName == node else { return "\(subject) can only create pods with spec.nodeName set to itself" }
    if let reference: PodReferences.Reference = PodReferences(of: pod).all.first {
      return "\(subject) can not create pods that reference \(reference.resource.rawValue)"
    }
    for volume in pod.object["spec"]["volumes"].elements
    where volume["projected"]["sources"].elements.contains(where: { !$0.has("downwardAPI") }) {
      return "unknown source for projected volume \(quoted(volume["name"].string ?? ""))"
    }
    let owners: [Value] = pod.object["metadata"]["ownerReferences"].elements
    if owners.count > 1 { return "\(subject) can only create pods with a single owner reference set to itself" }
    guard let owner: Value = owners.first, owner["apiVersion"] == "v1", owner["kind"] == "Node",
      owner["name"].string == node
    else { return "\(subject) can only create pods with an owner reference set to itself" }
    if owner["controller"] != true {
      return "\(subject) can only create pods with a controller owner reference set to itself"
    }
    return owner["blockOwnerDeletion"] == true
      ? "\(subject) must not set blockOwnerDeletion on an owner reference" : nil
  }
}
