import KubeAPI
import KubeClient

/// Takes out of cached pods what no controller reads: volume mounts, projected volumes, the ids of containers and images,
/// and what only the node cares about. Without them the replicas of a template share their containers.
///
/// So a controller patches a pod, and never writes a cached one back.
struct PodTrimmer: Sendable {
  private static let spec = [
    "dnsPolicy", "enableServiceLinks", "preemptionPolicy", "securityContext", "serviceAccount", "serviceAccountName",
  ]
  private static let status = ["hostIP", "hostIPs"]
  private static let containerStatus = ["containerID", "imageID", "volumeMounts"]
  /// Only a Job's pod failure policy may ask for these.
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

  /// An object, or each one of a list, without some members.
  private static func removing(_ keys: [String], from value: Value) -> Value {
    if let elements = value.array { return .array(elements.map { removing(keys, from: $0) }) }
    return value.object.map { .object($0.filter { !keys.contains($0.key) }) } ?? value
  }
}
