import Containers
import KubeAPI
import KubeClient
import Linux

/// Ends a pod that writes more on the node's disk than it may, or for which the node has no room any more.
extension PodWorker {
  /// Looks at what the pod has written, if that is due. Returns when to look again; nil for a pod without limits.
  func checkStorage() async -> Timestamp? {
    guard LocalStorage.isLimited(pod), canBeEvicted, !isCritical else { return nil }
    let now = Timestamp.wallClock()
    if let due = storageCheck, due > now, due.since(now) <= Limits.storageInterval { return due }
    storageCheck = now.adding(Limits.storageInterval)
    await runInBackground(.storage) { await $0.enforceStorageLimits() }
    return storageCheck
  }

  private func enforceStorageLimits() async {
    let runtime = environment.runtime
    var volumes: [String: [String]] = [:]
    for name in LocalStorage.volumes(of: pod) { volumes[name] = [environment.paths.volume(pod.uid, name)] }
    let containers = runtime.pods(uid: pod.uid).last(where: \.isReady)?.containers ?? []
    let usage = try? await Disk.onThread { [volumes] in
      func bytes(_ paths: [String]) -> Int64 { paths.reduce(0) { $0 + Disk.usage(of: $1) } }
      var used: [String: Int64] = [:]
      for container in containers where container.exit == nil {
        used[container.name, default: 0] += runtime.diskUsage(of: container.id).bytes
      }
      return LocalStorage.Usage(volumes: volumes.mapValues(bytes), containers: used)
    }
    if let usage, canBeEvicted,
      let objection = LocalStorage.objection(to: pod, usage, limitsSidecars: limitsSidecarStorage)
    {
      evict(objection, graceSeconds: PodLifecycle.Limits.evictionGraceSeconds, isDisruption: false)
    }
  }

  /// Whether its eviction would free anything. A pod that is stopping can still be hurried.
  var canBeEvicted: Bool {
    let sandboxes: [SandboxStatus] = environment.runtime.pods(uid: pod.uid)
    guard pod.isDeleted || lifecycle.eviction != nil else {
      return !PodView(pod.object).isFinished && sandboxes.contains(where: \.isReady)
    }
    return lifecycle.graceSeconds(of: pod) > PodLifecycle.Limits.evictionGraceSeconds
      && sandboxes.contains(where: \.hasRunningContainers)
  }

  /// The pod's usage of a scarce resource. The requests are the allocated ones, so a pending resize protects no pod.
  func evictionCandidate(for signal: EvictionSignal, isOneDisk: Bool) async -> EvictionRanking.Candidate {
    let runtime: any NodeRuntime = environment.runtime
    var candidate = EvictionRanking.Candidate(pod: PodView(lifecycle.allocated(pod).object), usage: 0)
    guard let sandbox = runtime.pods(uid: pod.uid).last(where: \.isReady) else { return candidate }
    guard signal.pressure == .disk else {
      let used = await runtime.usage(of: [sandbox], now: .wallClock())
      func amount(_ usage: ResourceUsage?) -> Int64 {
        Int64(clamping: (signal == .memory ? usage?.unreclaimableBytes : usage?.processes) ?? 0)
      }
      candidate.usage = amount(used.sandboxes[sandbox.id])
      for container in sandbox.containers {
        candidate.containers[container.name, default: 0] += amount(used.containers[container.id])
      }
      return candidate
    }
    let volumes = LocalStorage.volumes(of: pod).map { environment.paths.volume(pod.uid, $0) }
    let measured: EvictionRanking.Candidate? = try? await Disk.onThread { [candidate] in
      var candidate: EvictionRanking.Candidate = candidate
      func amount(_ size: Disk.Size?) -> Int64 { (signal.resource == "inodes" ? size?.files : size?.bytes) ?? 0 }
      // With two disks, only what a pod has on the full one counts.
      let isImageDisk: Bool = !isOneDisk && signal.isOfImages
      for container in sandbox.containers {
        let layer: Int64 = !isOneDisk && runtime.writesBesideImages ? amount(runtime.writtenSize(container.id)) : 0
        candidate.containers[container.name, default: 0] +=
          isImageDisk ? layer : amount(runtime.diskUsage(of: container.id)) - layer
      }
      candidate.usage = candidate.containers.values.reduce(0, +)
      for volume in volumes where !isImageDisk { candidate.usage += amount(Disk.size(of: volume)) }
      return candidate
    }
    return measured ?? candidate
  }

  /// Ends the pod as failed, with its own grace period, to make room for a critical pod.
  func preempt() {
    guard lifecycle.eviction == nil, !pod.isDeleted, !PodView(pod.object).isFinished else { return }
    let message: String = "Preempted in order to admit critical pod"
    announce(PodLifecycle.Eviction.preemption, message, isWarning: true)
    lifecycle.evicted(message, reason: PodLifecycle.Eviction.preemption, graceSeconds: pod.graceSeconds)
    poke()
  }

  /// Ends the pod as failed. A second call may shorten the time.
  func evict(_ message: String, graceSeconds: Int64, isDisruption: Bool = true, annotations: [String: String] = [:]) {
    if lifecycle.eviction == nil {
      announce(.init(isWarning: true, reason: "Evicted", message: message, container: "", annotations: annotations))
    }
    lifecycle.evicted(message, graceSeconds: graceSeconds, isDisruption: isDisruption)
    poke()
  }

  /// Frees the disk once the API has the pod's final phase. The object and the logs may stay for weeks.
  func removeScratchSpaceIfEnded() async {
    guard !hasRemovedScratchSpace, !pod.isDeleted, kubeletFolder == .removed, !LocalStorage.volumes(of: pod).isEmpty,
      background[.volumes] == nil
    else { return }
    await runInBackground(.storage) { worker in
      worker.hasRemovedScratchSpace = true
      _ = try? await worker.removeEmptyDirectoriesIfEnded()
    }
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
