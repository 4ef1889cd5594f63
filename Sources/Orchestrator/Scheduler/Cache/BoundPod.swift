import KubeAPI
import KubeClient

/// Cuts a pod that has its node down to what scheduling other pods reads of it. The scheduler caches every pod of the
/// cluster, and nearly all are bound.
enum BoundPod {
  private static let metadata = [
    "name", "namespace", "uid", "resourceVersion", "labels", "ownerReferences", "creationTimestamp",
    "deletionTimestamp",
  ]
  private static let spec = [
    "nodeName", "priority", "affinity", "topologySpreadConstraints", "overhead", "resources", "containers",
  ]
  private static let container = ["name", "resources", "allocatedResources", "ports", "restartPolicy"]
  private static let status = ["phase", "startTime"]

  /// Pods without a node stay whole.
  ///
  /// - Parameter interner: lets the pods of a template share their containers.
  static func trim(_ pod: Value, interner: ValueInterner = ValueInterner()) -> Value {
    if PodView(pod).nodeName.isEmpty { return pod }
    var (spec, status) = (keeping(Self.spec, of: pod["spec"]), keeping(Self.status, of: pod["status"]))
    for name in ["containers", "initContainers"] {
      spec[name] = list(pod["spec"][name].elements.map { keeping(container, of: $0) })
    }
    spec["containers"] = interner.intern(spec["containers"], for: pod["metadata"]["generateName"].string ?? "")
    spec["volumes"] = list(
      pod["spec"]["volumes"].elements.filter { $0.has("persistentVolumeClaim") || $0.has("ephemeral") })
    for name in ["containerStatuses", "initContainerStatuses"] {
      status[name] = list(
        pod["status"][name].elements.filter { $0.has("resources") }.map { keeping(container, of: $0) })
    }
    status["conditions"] = list(
      PodView(pod).conditions.filter { $0["type"] == "DisruptionTarget" || $0["type"] == "PodResizePending" })
    return [
      "kind": pod["kind"], "apiVersion": pod["apiVersion"], "metadata": keeping(metadata, of: pod["metadata"]),
      "spec": spec, "status": status,
    ]
  }

  private static func keeping(_ names: [String], of value: Value) -> Value {
    .object(value.object?.filter { names.contains($0.key) } ?? [:])
  }

  private static func list(_ elements: [Value]) -> Value { elements.isEmpty ? .null : .array(elements) }
}
