import Glibc
import Images
import KubeAPI
import KubeClient
import Linux
import Synchronization

/// Frees disk space when the disk is full. Each function returns the number of items that it has removed.
extension CrunRuntime {
  /// Removes images that nobody uses, if the disk is nearly full.
  public func garbageCollectImages(_ rules: ImageGarbageCollection) async throws -> Int {
    let used = Self.images(of: pods())
    return try await removeImages { known, disk in
      rules.decide(known, used: used, total: disk.total, available: disk.available, now: .wallClock())
    }
  }

  /// Removes unused images to free `bytes` of disk space. The images of pods that have ended count as unused.
  public func removeUnusedImages(bytes: Int64, minimumAge: Duration) async throws -> Int {
    let used = Self.images(of: pods().filter(\.isReady))
    return try await removeImages { known, _ in
      ImageGarbageCollection.choose(known, used: used, bytes: bytes, minimumAge: minimumAge, now: .wallClock())
    }
  }

  private static func images(of pods: [SandboxStatus]) -> Set<Digest> {
    Set(pods.flatMap(\.containers).compactMap { $0.imageID.split(separator: "@").last.flatMap { Digest($0) } })
  }

  private func removeImages(
    _ choose: @escaping @Sendable ([(image: Image, lastUse: Timestamp)], (total: Int64, available: Int64)) -> [Digest]
  ) async throws -> Int {
    let images = settings.images
    return try await blocking {
      guard let disk = Disk.capacity(of: images.root) else { return 0 }
      try images.sweep(now: .wallClock())
      var known: [(image: Image, lastUse: Timestamp)] = []
      for image in try images.list() {
        let lastUse: Timestamp = images.lastUse(of: image)
        if !images.isHeld(image) {
          known.append((image, lastUse))
        } else if Timestamp.wallClock().since(lastUse) >= ImageGarbageCollection.useInterval {
          // The image of a pod that ran for months must not be the first to go when that pod is replaced.
          images.noteUse(of: image)
        }
      }
      let removed = choose(known, (disk.total, disk.available))
      if !removed.isEmpty { try images.remove(Set(removed)) }
      return removed.count
    }
  }

  public func writtenSize(_ id: ContainerID) -> Disk.Size? { writtenPath(id).map { Disk.size(of: $0) } }

  public func diskUsage(of id: ContainerID) -> Disk.Size { files(of: id).reduce(into: Disk.Size()) { _ = $0.add($1) } }

  /// Where a container occupies the disk: what it has written, its image's volumes, its logs.
  public func files(of id: ContainerID) -> [String] {
    guard let sandbox = state.withLock({ $0.owners[id] }), let log = logPath(id), let written = writtenPath(id) else {
      return []
    }
    let volumes = SandboxFiles.imageVolumes(SandboxFiles.container(directory(sandbox), id))
    return [written, volumes, log] + ContainerLog.oldFiles(of: log)
  }
}

extension NodeRuntime {
  /// Removes what failed pulls have left. Returns whether there was anything.
  public func removeDownloads() async throws -> Bool {
    try await Disk.onThread { [images = settings.images] in try images.sweep(now: .wallClock(), keepsDownloads: false) }
  }

  /// Removes all log files but the one that each container writes now.
  public func removeRotatedLogs() async throws -> Int {
    let logs = pods().flatMap(\.containers).compactMap { logPath($0.id) }
    return try await Disk.onThread { logs.flatMap { ContainerLog.oldFiles(of: $0) }.count { unlink($0) == 0 } }
  }

  /// Removes the logs of containers that have ended, and what they wrote. Their records stay for the pod's status.
  public func removeFilesOfEndedContainers() async throws -> Int {
    let ended = pods().flatMap(\.containers).filter { if case .exited = $0.state { true } else { false } }
    return try await Disk.onThread { [self] in
      let paths = ended.flatMap { files(of: $0.id) }.filter { Disk.kind($0) != nil }
      return paths.count { (try? Disk.removeTree($0)) != nil }
    }
  }
}
