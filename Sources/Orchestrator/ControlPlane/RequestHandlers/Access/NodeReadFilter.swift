import HTTPServer
import KubeAPI
import KubeSchema
import Synchronization

/// What Martlet's proxy and agent get when they list or watch a whole resource with their node's credentials.
///
/// | client | resource | gets |
/// |---|---|---|
/// | proxy | pods | every pod, cut down to what network policies select by |
/// | agent | persistentvolumeclaims | those that this node is to provision |
/// | agent | persistentvolumes | those that it has provisioned |
///
/// The server does the filtering, so workers of earlier releases are limited too, and keep working. Other clients get
/// Kubernetes' 403, since they would mistake the filtered response for a complete one. The User-Agent decides only
/// this, and protects nothing: anyone with the node's credentials can send it.
struct NodeReadFilter: Sendable {
  enum Resource: String, Sendable {
    case pods
    case claims = "persistentvolumeclaims"
    case volumes = "persistentvolumes"

    /// Nil unless the request is one of the table's. A field selector would reveal fields that are cut.
    init?(_ info: RequestInfo, in request: HTTPRequest) {
      guard info.verb == "list" || info.verb == "watch", info.group.isEmpty, info.namespace.isEmpty,
        info.subresource.isEmpty, let resource = Resource(rawValue: info.resource),
        request.fields["User-Agent"] == (resource == .pods ? "martlet-proxy" : "martlet-node"),
        request.target.value(of: "fieldSelector")?.isEmpty != false
      else { return nil }
      self = resource
    }
  }

  private let resource: Resource
  private let node: String

  /// Nil if the call's response is not filtered.
  init?(_ call: ResourceCall) {
    guard let resource = call.info.filteredForNodes, let node = call.user.nodeName else { return nil }
    (self.resource, self.node) = (resource, node)
  }

  /// Reads nothing but the object, so the cache may call it under its lock.
  func includes(_ object: StoredObject) -> Bool { resource == .pods || excerpt(of: object).nodeName == node }

  /// The view of an included object that is sent to the node.
  func shown(_ object: StoredObject) -> StoredObject { resource == .pods ? excerpt(of: object) : object }

  func shown(_ notice: Watcher.Notice) -> Watcher.Notice {
    switch notice {
    case .object(let kind, let object): .object(kind, shown(object))
    case .change(let previous, let object): .change(from: shown(previous), to: shown(object))
    case .bookmark: notice
    }
  }

  /// A pod reduced to its network fields, or a claim or volume with its provisioning node as `nodeName`. The result is
  /// cached, so the object is parsed once for all nodes.
  private func excerpt(of object: StoredObject) -> StoredObject {
    if let known = object.nodeExcerpt.withLock({ $0 }) { return known }
    let value: Value = object.value
    let made: StoredObject =
      switch resource {
      case .pods: StoredObject(object, as: Self.networkFields(of: value))
      case .claims: StoredObject(object, fields: ["spec.nodeName": NodeVolume.provisioner(ofClaim: value) ?? ""])
      case .volumes: StoredObject(object, fields: ["spec.nodeName": NodeVolume.provisioner(ofVolume: value) ?? ""])
      }
    object.nodeExcerpt.withLock { $0 = made }
    return made
  }

  /// What `PolicyPod` reads, in every release. Annotations are left out: kubectl copies the whole manifest into one.
  private static func networkFields(of pod: Value) -> Value {
    func fields(of value: Value, _ keys: String...) -> Value {
      var kept: Value = [:]
      for key in keys where value.has(key) { kept[key] = value[key] }
      return kept
    }
    var kept: Value = fields(of: pod, "kind", "apiVersion")
    kept["metadata"] = fields(
      of: pod["metadata"], "resourceVersion", "name", "namespace", "uid", "creationTimestamp", "labels")
    kept["spec"] = fields(of: pod["spec"], "nodeName", "hostNetwork")
    for list in ["containers", "initContainers"] where pod["spec"].has(list) {
      kept["spec"][list] = .array(pod["spec"][list].elements.map { fields(of: $0, "ports", "restartPolicy") })
    }
    kept["status"] = fields(of: pod["status"], "phase", "podIP", "podIPs")
    return kept
  }
}
