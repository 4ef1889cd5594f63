import HTTP2
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import PluginRPC

/// Volume limits that change while a driver runs. Source: Kubernetes, "Node-specific Volume Limits".
extension VolumeManager {
  /// Whether a volume of the pod can't be attached because the node has no slot left.
  public func exceedsAttachmentLimit(pod uid: String) -> Bool {
    mounts.values.contains { $0.record.podUID == uid && $0.exceedsAttachmentLimit }
  }

  /// Runs until the driver is gone, or the task is cancelled.
  func followLimit(of name: String) async {
    var asked: MonotonicTime = .now
    while !Task.isCancelled, drivers.contains(where: { $0.plugin.name == name }) {
      var delay: Duration = Limits.refresh
      if let period: Duration = await limitPeriod(of: name) {
        if .now - asked >= period {
          await refreshLimit(of: name)
          asked = .now
        }
        delay = min(delay, period - (.now - asked))
      }
      try? await Task.pause(for: delay)
    }
  }

  /// Marks the mount if its attachment failed because the node has no slot left. The limit is corrected first, so that
  /// the scheduler doesn't send the pod's replacement here again.
  func checkAttachmentLimit(_ mount: Mount, attachment name: String) async {
    guard await limitPeriod(of: mount.record.driver) != nil,
      let status: Value = try? await find(.volumeAttachments, name)["status"], status["attached"] != true,
      status["attachError"]["errorCode"].int == Int(RPCError.Code.resourceExhausted.rawValue)
    else { return }
    await refreshLimit(of: mount.record.driver)
    mount.exceedsAttachmentLimit = true
    mount.changed()
  }

  /// Nil for a driver whose limit is fixed.
  private func limitPeriod(of name: String) async -> Duration? {
    guard client.servedVersion.has(.mutableCSINodeAllocatableCount) else { return nil }
    let seconds: Int64? = try? await find(.csiDrivers, name)["spec"]["nodeAllocatableUpdatePeriodSeconds"].integer
    return seconds.map { max(.seconds($0), Limits.check) }
  }

  private func refreshLimit(of name: String) async {
    guard let driver: CSIDriver = drivers.last(where: { $0.plugin.name == name }) else { return }
    do {
      let limit: Int64 = try await driver.volumeLimit()
      guard limit != driver.info.maxVolumes else { return }
      for index in drivers.indices where drivers[index].plugin == driver.plugin {
        drivers[index].info.maxVolumes = limit
      }
      if (try? await advertise()) == nil { isNodeStale = true }
    } catch {
      logger.warning(
        "cannot get the volume limit of {driver}: {error}", metadata: ["driver": "\(name)", "error": "\(error)"])
    }
  }
}
