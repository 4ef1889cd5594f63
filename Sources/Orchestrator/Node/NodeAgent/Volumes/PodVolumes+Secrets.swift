import Containers
import KubeAPI
import Linux
import Primitives
import Synchronization

/// Volumes that may hold Secrets or tokens, which never reach the disk.
///
/// Each is a tmpfs in the mount namespace of the pod's sandbox, and ends with that. Its content is fetched before the
/// sandbox exists, so that a missing Secret is a `FailedMount`. It waits in the agent's memory, and is written into
/// each sandbox before a container starts there.
extension PodVolumes {
  /// The latest content, by the volume's name.
  final class SecretContent: Sendable {
    fileprivate let files: Mutex<[String: Files]> = Mutex([:])
  }

  static let secretKinds: Set<String> = ["secret", "projected"]

  func secretVolumes(_ pod: PodManifest) -> [SandboxConfiguration.MemoryVolume] {
    pod.object["spec"]["volumes"].elements.compactMap { volume in
      guard let name = volume["name"].string, Self.secretKinds.contains(where: { volume.has($0) }) else { return nil }
      return .init(path: paths.volume(pod.uid, name), sizeBytes: nil)
    }
  }

  /// Remembers the content, and shows it in the pod's sandbox if one runs.
  func keep(_ files: Files, inSecretVolume name: String, of pod: PodManifest) throws {
    secrets.files.withLock { known in
      if !files.isIncomplete || known[name] == nil { known[name] = files }
    }
    try fill(name, with: files, pod)
  }

  func fillSecretVolumes(_ pod: PodManifest) throws {
    for (name, files) in secrets.files.withLock({ $0 }) { try fill(name, with: files, pod) }
  }

  /// A file that a running sandbox shows in one of these volumes.
  func shownText(at path: String, inSecretVolume name: String, of pod: PodManifest) -> String? {
    guard !path.mayClimbPath, let volume: String = pathInSandbox(pod.uid, paths.volume(pod.uid, name)),
      let bytes: [UInt8] = try? Disk.read("\(volume)/..data/\(path)", limit: Limits.contentBytes)
    else { return nil }
    return String(decoding: bytes, as: UTF8.self)
  }

  private func fill(_ name: String, with files: Files, _ pod: PodManifest) throws {
    guard let volume = pathInSandbox(pod.uid, paths.volume(pod.uid, name)) else { return }
    try publish(files, to: volume, group: fsGroup(pod))
  }

  /// Empties the directories that the sandbox's mounts cover. Earlier releases kept the content there.
  func removeSecretsFromDisk(_ pod: PodManifest) throws(SystemError) {
    for volume in secretVolumes(pod) {
      for name in try Disk.list(volume.path) { try Disk.removeTree("\(volume.path)/\(name)") }
    }
  }
}
