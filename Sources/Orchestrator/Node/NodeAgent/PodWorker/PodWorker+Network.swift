import Containers
import HostEnvironment
import KubeAPI
import Primitives

/// The rules that must be in the kernel before a pod's first process runs.
extension PodWorker {
  private enum PolicyWait {
    /// The proxy usually needs a few of these intervals.
    static let firstInterval: Duration = .milliseconds(10)
    /// After this time the pod gets an event, and the rules are looked for less often.
    static let notice: Duration = .seconds(2)
    static let laterInterval: Duration = .milliseconds(250)
    /// After this time the start has failed, and is tried again after a back-off.
    static let timeout: Duration = .seconds(30)
  }

  /// Begins to write the source rules of the pod's new sandbox, so that its first container needn't wait for them.
  func beginConfiningSources() {
    guard let sources: SourceGuard = environment.sourceGuard, !pod.usesHostNetwork,
      let sandbox: SandboxStatus = environment.runtime.pods(uid: pod.uid).last(where: \.isReady)
    else { return }
    Task { await sources.confine(sandbox) }
  }

  /// Waits until the network policies that select the pod hold for its sandbox.
  ///
  /// - Returns: false after a failure, which is noted then.
  func awaitPolicies(for container: PodManifest.Container, in sandbox: SandboxStatus) async -> Bool {
    // A sandbox with containers has passed the gate, and its restarts must not depend on the proxy.
    guard let gate: PolicyGate = environment.policyGate, !pod.usesHostNetwork, sandbox.containers.isEmpty else {
      return true
    }
    let addresses: [IPAddress] = sandbox.addresses.compactMap { IPAddress($0) }
    let isStatic: Bool = environment.api is MirrorPods
    let began: MonotonicTime = .now
    var isLate: Bool = false
    // Policies can't select a static pod whose mirror the API refuses.
    while mirrorRefusal == nil,
      let obstacle: String = await gate.obstacle(to: AnyObjectView(pod.object), at: addresses, needsAPI: !isStatic)
    {
      if .now - began > PolicyWait.timeout {
        await gate.forgetListing()
        let remedy: String =
          "see the log of 'martlet proxy'; if another program enforces network policies, start the "
          + "node with --wait-for-network-policy=false"
        if !Task.isCancelled { failed(container, "NetworkPolicyNotEnforced", "\(obstacle): \(remedy)") }
        return false
      }
      if !isLate, .now - began > PolicyWait.notice {
        isLate = true
        announce("WaitingForNetworkPolicy", "Waiting: \(obstacle)")
      }
      let interval: Duration = isLate ? PolicyWait.laterInterval : PolicyWait.firstInterval
      guard (try? await Task.pause(for: interval)) != nil else { return false }
    }
    return true
  }
}
