import Containers
import Devices
import KubeAPI

/// The pod's devices and huge pages.
extension PodWorker {
  /// Allocates a new pod's devices. A static pod can't go to another node, so its containers wait for them instead.
  ///
  /// - Throws: while the pod is to wait.
  func deviceRejection() async throws -> PodAdmission.Rejection? {
    guard environment.admission?.isForStaticPods == false else { return nil }
    do {
      try await environment.devices?.admit(PodView(pod.object))
      return nil
    } catch let error as DeviceError where !Task.isCancelled {
      guard error.isTemporary else {
        return .init(
          reason: "UnexpectedAdmissionError", message: "Allocate failed due to \(error), which is unexpected")
      }
      if deviceWaits.insert(error.description).inserted { announce("WaitingForDevices", "\(error)", isWarning: true) }
      throw error
    }
  }

  func addingDevices(to configuration: ContainerConfiguration) async throws -> ContainerConfiguration {
    guard let devices = environment.devices else { return configuration }
    var configuration = configuration
    let limits = HugePages.read().limits(of: pod.specification(of: configuration.name), in: PodView(pod.object))
    if !limits.isEmpty, Cgroups.detect().limitsHugePages {
      configuration.resources.hugePageLimits = limits
    } else if limits.values.contains(where: { $0 > 0 }) {
      announce(
        "HugePagesNotLimited", "The node's cgroups lack the hugetlb controller: only volumes of huge pages are limited",
        container: configuration.name, isWarning: true)
    }
    do { return try await devices.equip(configuration, of: PodView(pod.object)) } catch {
      throw PreparationError("\(error)")
    }
  }
}
