import HostEnvironment
import KubeAPI

// A rotation of the cluster's keys ends all service account tokens, so running pods get new ones beforehand.

extension Agent {
  /// How long a rotation waits for the new tokens. A pod whose service account is gone never gets one.
  private static let tokenTimeout: Duration = .seconds(30)

  /// Replaces the tokens in all pods' volumes, and returns once the API server has issued them.
  public func renewTokens() async {
    let deadline: MonotonicTime = .now + Self.tokenTimeout
    for worker in podWorkers { await worker.renewTokens() }
    for worker in podWorkers {
      while await worker.awaitsToken, .now < deadline {
        do { try await Task.pause(for: .milliseconds(100)) } catch { return }
      }
    }
  }
}

extension PodWorker {
  fileprivate func renewTokens() {
    volumes.tokens.makeDue()
    volumesChanged()
  }

  fileprivate var awaitsToken: Bool {
    guard lifecycle.hasVolumes, !isLeaving, !PodView(pod.object).isFinished else { return false }
    return volumes.tokens.timeToRenewal.map { $0 <= .zero } ?? false
  }
}
