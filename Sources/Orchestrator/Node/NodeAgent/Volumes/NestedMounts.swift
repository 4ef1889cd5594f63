import KubeAPI
import Primitives

/// Where a pod's containers mount other volumes inside a volume whose content comes from the API. Pure.
///
/// No link may lie on the way to such a mount point. The runtime would follow it and mount into the current version's
/// directory, so the next update would remove that mount. All paths are relative to the volume.
struct NestedMounts: Equatable {
  /// The paths that no container sees, because each has another mount there. They get no link.
  var covered: Set<String> = []
  /// The directories above mount points. They are real directories, with a link for each entry.
  var folders: Set<String> = []
}

extension NestedMounts {
  init(in volume: String, _ pod: PodManifest) {
    self.init()
    func names(_ path: Value) -> [String] { (path.string ?? "").pathSegments.filter { $0 != "." } }
    let own: [Value] = pod.volumeMounts.joined().filter { $0["name"].string == volume }
    // A subPath needs its files in one directory, and any name may come of an expression.
    if own.contains(where: { $0.has("subPathExpr") }) { return }
    let needed: Set<String> = Set(own.compactMap { names($0["subPath"]).first })
    var common: Set<String>?
    for mounts in pod.volumeMounts {
      let targets: [[String]] = mounts.map { names($0["mountPath"]) }
      for (mount, target) in zip(mounts, targets)
      where mount["name"].string == volume && names(mount["subPath"]).isEmpty {
        var points: Set<String> = []
        for other in targets where other.starts(with: target) && !other.contains("..") {
          let inner: [String] = Array(other.dropFirst(target.count))
          guard let first: String = inner.first, !needed.contains(first) else { continue }
          points.insert(inner.joined(separator: "/"))
          for count in 1..<inner.count { folders.insert(inner.prefix(count).joined(separator: "/")) }
        }
        common = common?.intersection(points) ?? points
      }
    }
    covered = common ?? []
  }
}
