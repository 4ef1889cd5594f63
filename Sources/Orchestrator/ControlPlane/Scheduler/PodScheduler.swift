import KubeClient
import Logging

/// Gives every new pod a node. Of several such processes one works: the holder of the lease.
///
/// Pods are decided one after the other from a snapshot that follows the caches; bindings travel in
/// the background. A pod that fits nowhere is tried again when something changed that might help, and
/// now and then.
public struct PodScheduler: Sendable {
  private let client: APIClient
  private let election: LeaderElection
  private let volumeWait: Duration
  private let log: Logger

  static let name = "default-scheduler"

  /// The lease by which one of several is chosen.
  public static let election = LeaderElection.Settings(name: "kube-scheduler")

  /// - Parameters:
  ///   - identity: this process, unlike any other.
  ///   - volumeWait: how long a pod that has been decided waits for its volumes to be made. Kubernetes' default.
  public init(
    client: APIClient, identity: String, election: LeaderElection.Settings = Self.election,
    volumeWait: Duration = .seconds(600), log: Logger
  ) {
    self.client = client
    self.volumeWait = volumeWait
    self.log = log
    self.election = LeaderElection(election, identity: identity, client: client, log: log)
  }

  /// Runs until the task is cancelled.
  public func run() async {
    while !Task.isCancelled {
      let (client, volumeWait, log) = (client, volumeWait, log)
      await election.run {
        let loop = SchedulingLoop(client: client, volumeWait: volumeWait, log: log)
        await onEventLoops { await loop.run() }
      }
    }
  }
}
