import Containers
import KubeAPI
import KubeClient
import Linux
import Synchronization
import VolumeMounts

/// Maintains the pod's ``KubeletPodFolder``. A failure is reported as an event, and doesn't hold up the pod.
extension PodWorker {
  enum KubeletFolderState: Equatable {
    case shown(SandboxID, hasVolumes: Bool, count: Int)
    case removed
  }

  /// Returns when to try again after a failure.
  @discardableResult
  func syncKubeletFolder() async -> Timestamp? {
    let (paths, uid): (PodPaths, String) = (environment.paths, pod.uid)
    do {
      if let sandbox = environment.runtime.pods(uid: uid).last(where: \.isReady) {
        let wanted: KubeletFolderState = .shown(
          sandbox.id, hasVolumes: lifecycle.hasVolumes, count: pod.usedVolumes.count)
        guard wanted != kubeletFolder, !pod.isDeleted else { return nil }
        let entries: [KubeletPodFolder.Entry] = volumes.kubeletEntries(pod)
        if entries.contains(where: { $0.source != nil }) { try await environment.mounts?.shareRoot() }
        try await Disk.onThread {
          let folder: KubeletPodFolder? = try paths.makeKubeletFolder(uid)
          for result in entries.map({ entry in Result { try folder?.add(entry) } }) { try result.get() }
        }
        kubeletFolder = wanted
      } else if kubeletFolder != .removed, PodView(pod.object).isFinished {
        try await Disk.onThread { try paths.removeKubeletFolder(uid) }
        kubeletFolder = .removed
      }
      return nil
    } catch {
      if !Task.isCancelled {
        announce("FailedKubeletFolder", "Backup agents may not find this pod's volumes: \(error)", isWarning: true)
      }
      return Timestamp.wallClock().adding(PodVolumes.Limits.retry)
    }
  }
}

extension PodVolumes {
  /// The entries of prepared `local` volumes, which are named after their PersistentVolumes.
  final class LocalEntries: Sendable {
    let byVolume: Mutex<[String: KubeletPodFolder.Entry]> = Mutex([:])
  }

  fileprivate func kubeletEntries(_ pod: PodManifest) -> [KubeletPodFolder.Entry] {
    pod.usedVolumes.compactMap { volume -> KubeletPodFolder.Entry? in
      let name: String = volume["name"].string ?? ""
      let path: String = paths.volume(pod.uid, name)
      return switch volume.members.first(where: { $0.key != "name" })?.key {
      case "emptyDir", nil:
        .init(
          kind: .emptyDir, name: name,
          source: volume["emptyDir"]["medium"].isEmpty ? path : pathInSandbox(pod.uid, path))
      case "configMap": .init(kind: .configMap, name: name, source: path)
      case "downwardAPI": .init(kind: .downwardAPI, name: name, source: path)
      // Secrets and tokens stay in the sandbox, out of the reach of whatever copies the node's files.
      case "secret": .init(kind: .secret, name: name, source: nil)
      case "projected": .init(kind: .projected, name: name, source: nil)
      default: localEntries.byVolume.withLock { $0[name] }
      }
    }
  }
}
