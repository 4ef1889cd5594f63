import KubeAPI
import KubeClient

/// Cuts a pod down to what the scheduler reads of it. The scheduler caches every pod of the cluster: nearly all are
/// bound, but after a large rollout most of them wait.
enum CachedPod {
  private static let metadata = [
    "name", "namespace", "uid", "resourceVersion", "labels", "ownerReferences", "creationTimestamp",
    "deletionTimestamp", "generation",
  ]
  /// The spec fields of a bound pod that are needed to schedule other pods.
  private static let spec = [
    "nodeName", "priority", "affinity", "topologySpreadConstraints", "overhead", "resources", "containers",
    "initContainers", "volumes",
  ]
  private static let container = [
    "name", "resources", "allocatedResources", "ports", "restartPolicy", "restartPolicyRules",
  ]
  private static let pendingContainer: [String] = container + ["image"]
  private static let status = ["phase", "startTime"]

  /// Trims a pod. A pending pod loses only its volume mounts, and the other container fields and volumes that don't
  /// affect scheduling.
  ///
  /// - Parameter interner: lets the pods of a template share their containers, or their whole spec while they are
  ///   pending.
  static func trim(_ pod: Value, interner: ValueInterner = ValueInterner()) -> Value {
    var spec = pod["spec"]
    let isPending: Bool = PodView(pod).nodeName.isEmpty
    for name in ["containers", "initContainers"] {
      spec[name] = list(spec[name].elements.map { keeping(isPending ? pendingContainer : container, of: $0) })
    }
    spec["volumes"] = list(
      spec["volumes"].elements.filter {
        $0.has("persistentVolumeClaim") || $0.has("ephemeral") || $0.has("image") || InlineDisk($0) != nil
      })
    let template = pod["metadata"]["generateName"].string ?? ""
    if isPending {
      var pending = pod
      pending["spec"] = interner.intern(spec, for: template + "/spec")
      return pending
    }
    spec["containers"] = interner.intern(spec["containers"], for: template)
    var status = keeping(Self.status, of: pod["status"])
    if spec.has("resources") { for name in ["resources", "allocatedResources"] { status[name] = pod["status"][name] } }
    for name in ["containerStatuses", "initContainerStatuses"] {
      status[name] = list(
        pod["status"][name].elements.filter { $0.has("resources") }.map { keeping(container, of: $0) })
    }
    status["conditions"] = list(
      PodView(pod).conditions.filter { $0["type"] == "DisruptionTarget" || $0["type"] == "PodResizePending" })
    return [
      "kind": pod["kind"], "apiVersion": pod["apiVersion"], "metadata": keeping(metadata, of: pod["metadata"]),
      "spec": keeping(Self.spec, of: spec), "status": status,
    ]
  }

  private static func keeping(_ names: [String], of value: Value) -> Value {
    .object(value.object?.filter { names.contains($0.key) } ?? [:])
  }

  private static func list(_ elements: [Value]) -> Value { elements.isEmpty ? .null : .array(elements) }
}
