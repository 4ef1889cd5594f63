import CRIProto
import KubeAPI
import KubeClient
import Linux
import Synchronization

/// Limits and usage. The daemon makes the containers' cgroups; the agent manages their parent cgroups.
extension CRIRuntime {
  var usesSystemd: Bool { state.withLock { $0.daemon?.usesSystemd == true } }

  public var memoryLeftForPods: Int64? {
    memoryLeft(in: usesSystemd ? parentSlice.path : settings.cgroupParent)
  }

  public func updateNodeLimits() async throws {
    try await Disk.onThread { [self] in
      try liftEarlierLimits()
      let hasSlices: Bool = sandboxes.contains { $0.isReady && SystemdSlice(path: $0.record.cgroupPath) != nil }
      if hasSlices || Disk.exists(parentSlice.settingsDirectory) { try limitParentSlice() }
      for sandbox in sandboxes where sandbox.isReady {
        guard let slice = SystemdSlice(path: sandbox.record.cgroupPath) else {
          try enforceNodeLimits(onPod: sandbox.record.cgroupPath)
          continue
        }
        try slice.limit(to: nil, pids: settings.limits.pidsPerPod, cgroups)
      }
    }
  }

  /// Applies the node's limits, and sets a pod's own limits and the CPU weight of its containers. Blocks.
  func limitPod(_ id: SandboxID, adding new: ContainerConfiguration.Resources? = nil, replacing old: ContainerID? = nil)
    throws
  {
    guard let pod = sandbox(id), cgroups != .none || settings.limits != NodeLimits() else { return }
    var held: [ContainerConfiguration.Resources] = new.map { [$0] } ?? []
    for (id, container) in pod.containers where id != old && container.phase != .exited {
      held.append(.init(heldBy: container.record, sibling: new))
    }
    let resources: ContainerConfiguration.Resources = .init(ofPodWith: held, cpuPeriod: settings.cpuPeriod)
    if let slice = SystemdSlice(path: pod.record.cgroupPath) {
      // systemd keeps the parent's settings, so without reservations only the first pod waits for them.
      if settings.limits != NodeLimits() || !Disk.exists(parentSlice.settingsDirectory) { try limitParentSlice() }
      try slice.limit(to: resources, pids: settings.limits.pidsPerPod, cgroups)
    } else {
      try enforceNodeLimits(onPod: pod.record.cgroupPath)
      try write(cgroups.settings(resources, pod.record.cgroupPath))
    }
  }

  private var parentSlice: SystemdSlice { SystemdSlice(for: settings.cgroupParent) }

  private func limitParentSlice() throws {
    let limits: NodeLimits = settings.limits.weighing(processors: Machine.processors)
    try parentSlice.limit(to: limits.resources, pids: limits.pids, cgroups)
  }

  /// The parent stays: the daemon may be making another pod's cgroup in it.
  func removeCgroup(_ path: String) {
    SystemdSlice(path: path)?.remove()
    cgroups.remove(path)
  }

  func readStatistics() async {
    guard sandboxes.contains(where: \.isReady), let list: CRIStatsList = try? await query("ListContainerStats") else {
      return
    }
    let stats = Dictionary(list.items.map { (ContainerID(rawValue: $0.id.value), $0) }) { first, _ in first }
    state.withLock { $0.stats = stats }
  }

  public func usage(of wanted: [SandboxStatus], now: Timestamp) async -> RuntimeUsage {
    let usage = try? await Disk.onThread { [self] in
      var usage = RuntimeUsage()
      for sandbox in wanted.compactMap({ self.sandbox($0.id) }) {
        let pod = sandbox.record
        usage.sandboxes[pod.id] = cgroups.usage(pod.cgroupPath, now: now)
        if !pod.usesHostNetwork, let pid = process(in: pod.id) {
          usage.interfaces[pod.id] = NetworkUsage.interfaces(ofProcess: "\(pid)")
        }
        for (id, container) in sandbox.containers where container.phase == .running {
          var own = cgroups.usage(container.record.cgroupPath, now: now)
          own?.detail = cgroups.detail(container.record.cgroupPath)
          usage.containers[id] = (own?.cpuNanoseconds ?? 0) > 0 ? own : reportedUsage(id)
        }
      }
      return usage
    }
    return usage ?? RuntimeUsage()
  }

  /// For containers in gVisor or a virtual machine, which have no processes in a cgroup of the node.
  private func reportedUsage(_ id: ContainerID) -> ResourceUsage? {
    guard let stats = state.withLock({ $0.stats[id] }), stats.hasCpu else { return nil }
    let bytes = UInt64(clamping: stats.memory.used.value)
    return ResourceUsage(
      time: Timestamp(nanoseconds: stats.cpu.time), cpuNanoseconds: UInt64(clamping: stats.cpu.used.value),
      memoryBytes: bytes, workingSetBytes: bytes, residentBytes: 0, pageFaults: 0, majorPageFaults: 0)
  }

  public func writtenSize(_ id: ContainerID) -> Disk.Size? {
    let written = state.withLock { $0.stats[id]?.written } ?? CRIFileSystem()
    var size = Disk.Size()
    (size.bytes, size.files) = (written.bytes.value, written.inodes.value)
    return size
  }

  /// Only the logs: the daemon has the rest, and removes it soon after the container's end.
  public func files(of id: ContainerID) -> [String] { logPath(id).map { [$0] + ContainerLog.oldFiles(of: $0) } ?? [] }

  public func diskUsage(of id: ContainerID) -> Disk.Size {
    var size = writtenSize(id) ?? Disk.Size()
    for path in files(of: id) { _ = size.add(path) }
    return size
  }
}
