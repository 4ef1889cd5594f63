import HTTP1Client
import KubeAPI
import KubeClient
import Linux
import Machines
import Primitives

/// The schedulers and controller managers of a machine that is about to leave its cluster.
///
/// The machine's store member is removed before they stop. Their own API server then has no store, so they can't
/// release their Leases, and the other machines would wait for those to expire.
public struct LocalLeaders: Sendable {
  let host: String
  /// The host's name isn't enough, because another machine may have the same.
  let pids: [Int]

  /// Releases the Leases that these processes still hold. Call it after they have ended.
  ///
  /// A failure does no harm, since the Leases expire.
  ///
  /// - Parameter api: a client of the other machines' API servers.
  public func releaseLeases(by api: APIClient) async {
    guard !pids.isEmpty else { return }
    _ = await within(.seconds(5)) {
      for name in LeaderLeases.names {
        guard let lease = try? await api.get(.leases, namespace: SupervisedLease.namespace, name: name),
          includes(holder: lease["spec"]["holderIdentity"].string ?? "")
        else { continue }
        _ = try? await api.update(.leases, SupervisedLease.released(lease))
      }
    }
  }

  func includes(holder: String) -> Bool {
    guard let (name, pid) = LeaderLeases.process(ofHolder: holder) else { return false }
    return name == host.lowercased() && pids.contains(Int(pid) % SupervisedLease.pidOffset)
  }
}

extension LocalLeaders {
  /// Notes the processes that run now.
  public init(directory: String) {
    let run: RunDirectory = RunDirectory(DataDirectory.spelledAsRunning(directory))
    let leaders: [RunDirectory.Process] = run.processes().filter { process in
      ["scheduler", "controllers"].contains(where: process.name.hasPrefix)
    }
    self.init(host: Machine.hostname, pids: leaders.map { Int($0.pid) })
  }
}
