import Glibc
import KubeAPI
import KubeClient
import Linux
import Primitives
import Synchronization

/// Writes ``NodeLimits`` to the cgroups. The pods' parent cgroup is removed with the last pod, so the limits are
/// written at every container start.
extension CrunRuntime: CgroupOwner {
  /// Gives the pods that outlived the last agent this agent's limits.
  ///
  /// - Throws: on cgroup v1 also while the pods use more memory than they may.
  public func updateNodeLimits() async throws {
    let pods: [String] = state.withLock { $0.sandboxes.values.filter(\.isReady).map(\.record.cgroupPath) }
    try await blocking { [self] in
      try liftEarlierLimits()
      for pod in pods { try enforceNodeLimits(onPod: pod) }
    }
  }

  public var memoryLeftForPods: Int64? { memoryLeft(in: settings.cgroupParent) }
}

/// A runtime that manages the parent cgroups of its containers.
protocol CgroupOwner {
  var settings: RuntimeSettings { get }
  var cgroups: Cgroups { get }
}

extension CgroupOwner {
  /// How far the pods' memory is below their common limit; nil without a limit or without pods. Blocks.
  ///
  /// Cached files don't count: the kernel drops them at the limit, and evicting a pod would leave them in memory.
  func memoryLeft(in parent: String) -> Int64? {
    guard let limit = settings.limits.memoryBytes, let usage = cgroups.usage(parent, now: .wallClock())
    else { return nil }
    return max(0, limit - Int64(clamping: usage.unreclaimableBytes))
  }

  func enforceNodeLimits(onPod path: String) throws {
    let limits = settings.limits
    try write(limits.settings(ofPod: path, cgroups) + limits.settings(ofParent: settings.cgroupParent, cgroups))
    guard limits.milliCPU == nil else { return }
    // No flag asks for this weight. So one that the operator wrote stays, and pods also run without the controller.
    let weight: NodeLimits = NodeLimits().weighing(processors: Machine.processors)
    try? write(
      weight.settings(ofParent: settings.cgroupParent, cgroups).filter { setting in
        [nil, NodeLimits.defaultValue(of: setting.file)].contains(Disk.readLine(Cgroups.root + setting.file))
      })
  }

  func write(_ all: [NodeLimits.Setting]) throws {
    for (file, value) in all {
      do {
        if !Disk.exists(Cgroups.root + file) { try createCgroup(for: file) }
        try Self.write(value, to: file)
      } catch {
        throw RuntimeError(.system, "cannot set the node's limit \(value) in \(Cgroups.root + file): \(error)")
      }
    }
  }

  /// Resets only what an agent has set: the parent may have limits that the operator wrote there.
  func liftEarlierLimits() throws {
    let record = settings.root + "/limited-files"
    let files: [String] = settings.limits.settings(ofParent: settings.cgroupParent, cgroups).map(\.file)
    let earlier: [String] = ((try? Disk.read(record)) ?? []).split(separator: 0).map {
      String(decoding: $0, as: UTF8.self)
    }
    guard earlier != files else { return }
    for file in earlier where !files.contains(file) && Disk.exists(Cgroups.root + file) {
      try Self.write(NodeLimits.defaultValue(of: file), to: file)
    }
    try Disk.write(Array(files.joined(separator: "\0").utf8), to: record, isDurable: false)
  }

  private func createCgroup(for file: String) throws {
    var names = file.split(separator: "/")
    let controller = names.removeLast().prefix { $0 != "." }
    var path = ""
    for name in names {
      // In version 2 a cgroup has a controller's files only if every ancestor passes the controller down.
      if cgroups == .version2 { try Self.write("+\(controller)", to: path + "/cgroup.subtree_control") }
      path += "/\(name)"
      try Disk.makeDirectories(Cgroups.root + path)
    }
  }

  private static func write(_ value: String, to file: String) throws {
    try Descriptor(opening: Cgroups.root + file, O_WRONLY).writeAll(Array(value.utf8))
  }
}
