import KubeAPI
import KubeClient

/// Strips the fields that no controller reads from cached pods: volume mounts, projected volumes, container and image
/// ids, and fields that only the node uses. After that, the replicas of a template can share the memory of their
/// containers.
///
/// So a controller patches a pod, and never writes a cached one back.
struct PodTrimmer: Sendable {
  private static let spec = [
    "dnsPolicy", "enableServiceLinks", "preemptionPolicy", "securityContext", "serviceAccount", "serviceAccountName",
  ]
  private static let status = ["hostIP", "hostIPs"]
  private static let containerStatus = ["containerID", "imageID", "volumeMounts"]
  /// Conditions that no controller reads, except for a Job's pod failure policy.
  private static let startConditions: [Value] = ["PodReadyToStartContainers", "Initialized", "ContainersReady"]

  private let containers = ValueInterner()

  func trim(_ whole: Value) -> Value {
    var (spec, status) = (whole["spec"], whole["status"])
    let volumes = spec["volumes"].elements.filter { !$0.has("projected") }
    spec["volumes"] = volumes.isEmpty ? .null : .array(volumes)
    spec["containers"] = containers.intern(
      Self.removing(["volumeMounts"], from: spec["containers"]), for: whole["metadata"]["generateName"].string ?? "")
    status["containerStatuses"] = Self.removing(Self.containerStatus, from: status["containerStatuses"])
    if let conditions = status["conditions"].array, Self.isOfOtherThanJob(whole) {
      status["conditions"] = .array(conditions.filter { !Self.startConditions.contains($0["type"]) })
    }
    var pod = whole
    (pod["spec"], pod["status"]) = (Self.removing(Self.spec, from: spec), Self.removing(Self.status, from: status))
    return pod
  }

  private static func isOfOtherThanJob(_ pod: Value) -> Bool {
    let owners = pod["metadata"]["ownerReferences"].elements
    return !owners.isEmpty && !owners.contains { $0["kind"] == "Job" }
  }

  /// Removes the given keys from an object, or from each object in a list.
  private static func removing(_ keys: [String], from value: Value) -> Value {
    if let elements = value.array { return .array(elements.map { removing(keys, from: $0) }) }
    return value.object.map { .object($0.filter { !keys.contains($0.key) }) } ?? value
  }
}
