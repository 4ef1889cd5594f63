import Containers
import KubeAPI
import KubeClient
import Linux

/// Ends a pod that writes more on the node's disk than it may, or for which the node has no room any more.
extension PodWorker {
  /// Looks at what the pod has written, if that is due. Returns when to look again; nil for a pod without limits.
  func checkStorage() async -> Timestamp? {
    guard lifecycle.eviction == nil, !isGone, !pod.isDeleted, !["Succeeded", "Failed"].contains(pod.recordedPhase),
      LocalStorage.isLimited(pod)
    else { return nil }
    let now = Timestamp.wallClock()
    if let due = storageCheck, due > now, due.since(now) <= Limits.storageInterval { return due }
    storageCheck = now.adding(Limits.storageInterval)
    let runtime = environment.runtime
    var volumes: [String: [String]] = [:]
    for name in LocalStorage.volumes(of: pod) { volumes[name] = [environment.paths.volume(pod.uid, name)] }
    let containers = runtime.pods(uid: pod.uid).last(where: \.isReady)?.containers ?? []
    let usage = try? await Disk.onThread { [volumes] in
      func bytes(_ paths: [String]) -> Int64 { paths.reduce(0) { $0 + Disk.usage(of: $1) } }
      var used: [String: Int64] = [:]
      for container in containers {
        let log = runtime.logPath(container.id).map { Disk.usage(of: $0) } ?? 0
        used[container.name, default: 0] += log + (runtime.writtenSize(container.id)?.bytes ?? 0)
      }
      return LocalStorage.Usage(volumes: volumes.mapValues(bytes), containers: used)
    }
    if let usage, let objection = LocalStorage.objection(to: pod, usage) {
      evict(objection, graceSeconds: PodLifecycle.Limits.evictionGraceSeconds, isDisruption: false)
    }
    return storageCheck
  }

  /// Whether its eviction would free anything.
  var canBeEvicted: Bool {
    lifecycle.eviction == nil && !isGone && !pod.isDeleted && !PodView(pod.object).isFinished
      && environment.runtime.pods(uid: pod.uid).contains(where: \.isReady)
  }

  /// Ends the pod as failed. A second call may shorten the time.
  func evict(_ message: String, graceSeconds: Int64, isDisruption: Bool = true) {
    if lifecycle.eviction == nil { announce("Evicted", message, isWarning: true) }
    lifecycle.evicted(message, graceSeconds: graceSeconds, isDisruption: isDisruption)
    cancelStart()
    poke()
  }

  /// Removes the emptyDir volumes of a pod that will never run again. Returns how many there were.
  func removeEmptyDirectoriesIfEnded() async throws -> Int {
    guard lifecycle.eviction != nil || PodView(pod.object).isFinished,
      !environment.runtime.pods(uid: pod.uid).contains(where: \.isReady)
    else { return 0 }
    let volumes = LocalStorage.volumes(of: pod).map { environment.paths.volume(pod.uid, $0) }
    return try await Disk.onThread {
      volumes.filter { Disk.exists($0) }.count { volume in
        MountTable.unmountAll(below: volume)
        return (try? Disk.removeTree(volume)) != nil
      }
    }
  }
}
