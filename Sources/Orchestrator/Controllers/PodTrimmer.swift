import KubeAPI
import Synchronization

/// Takes out of cached pods what no controller reads and what differs from pod to pod: volume mounts, projected volumes,
/// and the ids of containers and images. Without them the replicas of a template share their containers.
///
/// So a controller patches a pod, and never writes a cached one back.
final class PodTrimmer: Sendable {
  enum Limits {
    /// Templates whose containers are remembered. Beyond this all are forgotten.
    static let templates = 1_024
  }

  /// The last pod's, by `generateName`.
  private let containers = Mutex<[String: Value]>([:])

  func trim(_ whole: Value) -> Value {
    var pod = whole
    let volumes = whole["spec"]["volumes"].elements.filter { !$0.has("projected") }
    pod["spec"]["volumes"] = volumes.isEmpty ? .null : .array(volumes)
    pod["status"]["containerStatuses"] = Self.removing(
      ["containerID", "imageID", "volumeMounts"], from: whole["status"]["containerStatuses"])
    let own = Self.removing(["volumeMounts"], from: whole["spec"]["containers"])
    let template = whole["metadata"]["generateName"].string ?? ""
    pod["spec"]["containers"] = containers.withLock { containers in
      if let known = containers[template], known == own { return known }
      if containers.count >= Limits.templates { containers = [:] }
      containers[template] = .some(own)
      return own
    }
    return pod
  }

  private static func removing(_ keys: [String], from list: Value) -> Value {
    guard let elements = list.array else { return list }
    return .array(
      elements.map { element in
        var element = element
        for key in keys { element.remove(key) }
        return element
      })
  }
}
