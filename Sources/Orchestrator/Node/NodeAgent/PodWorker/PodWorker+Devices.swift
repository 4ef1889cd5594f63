import Containers
import Devices
import KubeAPI
import KubeClient
import Logging

/// The pod's devices and huge pages.
extension PodWorker {
  /// The delay before retrying after a failure to unprepare the pod's claims.
  private static let unprepareRetry: Duration = .seconds(5)

  /// Allocates a new pod's devices. A static pod can't go to another node, so its containers wait for them instead.
  ///
  /// - Throws: if the devices are temporarily unavailable and the pod should wait.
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

  /// Returns whether the sandbox may be made. Nothing of the pod runs yet, so the worker can wait for a driver.
  func prepareClaims() async -> Bool {
    let view: PodView = PodView(pod.object)
    guard view.hasResourceClaims else { return true }
    do {
      try await environment.devices?.claims?.prepare(view)
      return !isLeaving
    } catch {
      guard !Task.isCancelled else { return false }
      announce("FailedPrepareDynamicResources", "Failed to prepare dynamic resources: \(error)", isWarning: true)
      lifecycle.sandboxFailed("\(error)", now: .wallClock())
      return false
    }
  }

  /// Adds the devices' health to a decision, and unprepares the claims of a pod that has ended.
  ///
  /// The control plane gives a claim's devices to other pods once this pod has a final phase or is deleted. So the
  /// final phase and the deletion are both held back until the claims are unprepared.
  func settleDevices(_ decision: inout PodLifecycle.Decision) async {
    let view: PodView = PodView(pod.object)
    guard let devices: DeviceManager = environment.devices, isGone || view.mayHaveDevices else { return }
    defer {
      // The pod may have been updated while this method was suspended, with a condition such as DisruptionTarget.
      if let own: Value = decision.status?["conditions"] {
        decision.status?["conditions"] = KubePodAPI.conditions(
          own, after: view.object["status"]["conditions"], now: pod.object["status"]["conditions"])
      }
    }
    if let status: Value = decision.status { decision.status = await devices.addingHealth(to: status, of: view) }
    let isFinal: Bool = decision.status.map { PodView(["status": $0]).isFinished } ?? view.isFinished
    guard isFinal || view.isBeingDeleted, let claims: ClaimManager = devices.claims,
      await claims.hasClaims(ofPod: pod.uid), await !unprepare(claims)
    else { return }
    if isFinal { decision.status?["phase"] = Value(view.phase.rawValue) }
    // Keep the sandbox, because the final status still has to be built from its containers' records.
    decision.actions.removeAll { if case .removeSandbox = $0 { !isGone } else { $0 == .deleteObject } }
    let retry: Timestamp = Timestamp.wallClock().adding(Self.unprepareRetry)
    decision.wakeAt = min(decision.wakeAt ?? retry, retry)
  }

  private func unprepare(_ claims: ClaimManager) async -> Bool {
    let sandboxes: [SandboxStatus] = environment.runtime.pods(uid: pod.uid)
    if sandboxes.contains(where: \.hasRunningContainers) { return false }
    do {
      // Stop the sandbox first, because it holds any claimed network device.
      for sandbox in sandboxes where sandbox.isReady { try await perform(.stopSandbox(sandbox.id)) }
      try await claims.unprepare(pod: pod.uid)
      return true
    } catch {
      guard !Task.isCancelled else { return false }
      announce("FailedUnprepareDynamicResources", "Failed to unprepare dynamic resources: \(error)", isWarning: true)
      // Log only once, because the driver may never come back.
      if deviceWaits.insert("unprepare").inserted {
        environment.logger.warning(
          "cannot unprepare the claims of pod {uid}: {error}", metadata: ["uid": "\(pod.uid)", "error": "\(error)"])
      }
      return false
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
        "HugePagesNotLimited", "The node's cgroups lack the hugetlb controller: huge pages are limited only in volumes",
        container: configuration.name, isWarning: true)
    }
    do { return try await devices.equip(configuration, of: PodView(pod.object)) } catch {
      throw PreparationError("\(error)")
    }
  }
}

extension PodView {
  fileprivate var hasResourceClaims: Bool { !resourceClaims.isEmpty || extendedResourceClaimName != nil }

  fileprivate var mayHaveDevices: Bool {
    hasResourceClaims
      || (initContainers + containers).contains { $0["resources"]["limits"].members.contains { $0.key.contains("/") } }
  }
}
