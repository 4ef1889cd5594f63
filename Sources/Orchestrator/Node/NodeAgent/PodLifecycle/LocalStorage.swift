import KubeAPI

/// What pods may write on the node's disk. Source: Kubernetes, "Local ephemeral storage".
enum LocalStorage {
  private static let resource = "ephemeral-storage"

  /// What a pod has written, in bytes.
  struct Usage: Sendable, Equatable {
    /// By the names of its emptyDir volumes on the disk.
    var volumes: [String: Int64] = [:]
    /// By the names of its containers: logs, and what they wrote outside of volumes.
    var containers: [String: Int64] = [:]
  }

  /// The names of a pod's emptyDir volumes on the disk.
  static func volumes(of pod: PodManifest) -> [String] {
    pod.object["spec"]["volumes"].elements.filter { volume in
      volume.has("emptyDir") && volume["emptyDir"]["medium"] != "Memory"
    }.compactMap { $0["name"].string }
  }

  /// Whether there is any limit to what a pod may write.
  static func isLimited(_ pod: PodManifest) -> Bool {
    pod.object["spec"]["volumes"].elements.contains { limit(ofVolume: $0) != nil }
      || PodView(pod.object).limits.find(resource) != nil
  }

  private static func limit(ofVolume volume: Value) -> Quantity? {
    volume["emptyDir"]["sizeLimit"].quantity.flatMap { $0.isZero ? nil : $0 }
  }

  /// Why a pod that has written so much has to go, in Kubernetes' words; nil if it may stay.
  static func objection(to pod: PodManifest, _ usage: Usage, limitsSidecars: Bool = false) -> String? {
    for volume in pod.object["spec"]["volumes"].elements {
      guard let name = volume["name"].string, let limit = limit(ofVolume: volume),
        let used = usage.volumes[name], used > limit.value
      else { continue }
      return "Usage of EmptyDir volume \"\(name)\" exceeds the limit \"\(limit)\". "
    }
    let total = usage.volumes.values.reduce(0, +) + usage.containers.values.reduce(0, +)
    if let limit = PodView(pod.object).limits.find(resource), total > limit.value {
      return "Pod ephemeral local storage usage exceeds the total limit of containers \(limit). "
    }
    let sidecars: [Value] = pod.object["spec"]["initContainers"].elements.filter { $0["restartPolicy"] == "Always" }
    for container in pod.object["spec"]["containers"].elements + (limitsSidecars ? sidecars : []) {
      guard let name = container["name"].string,
        let limit = container["resources"]["limits"][resource].quantity, !limit.isZero,
        let used = usage.containers[name], used > limit.value
      else { continue }
      return "Container \(name) exceeded its local ephemeral storage limit \"\(limit)\". "
    }
    return nil
  }
}
