import KubeAPI
import Synchronization

/// The groups that a pod's PersistentVolumes give to all its containers, so that they can write to a share.
///
/// Nothing is stored, because every agent prepares the volumes before it starts a container.
final class AnnotatedGroups: Sendable {
  private let byVolume: Mutex<[String: Int64]> = Mutex([:])

  /// An annotation that is no group ID is ignored.
  func note(_ persistentVolume: Value, as name: String) {
    let text: String = persistentVolume["metadata"]["annotations"]["pv.beta.kubernetes.io/gid"].string ?? ""
    byVolume.withLock { $0[name] = UInt32(text).map { Int64($0) } }
  }

  func added(to groups: [Int64]) -> [Int64] {
    groups + byVolume.withLock { Set($0.values) }.subtracting(groups).sorted()
  }
}
