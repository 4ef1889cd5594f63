import ClusterPlan
import Foundation
import KubeClient
import Primitives

extension Kubeconfig {
  /// Finds the kubeconfig of a command that a person types. `$KUBECONFIG` may list files, as for kubectl.
  ///
  /// - Parameter prefersHome: whether `~/.kube/config` comes before a data directory that wasn't named.
  public static func find(_ given: String?, dataDir: String?, prefersHome: Bool = false) throws -> Kubeconfig {
    let environment: [String: String] = ProcessInfo.processInfo.environment
    func isReadable(_ path: String) -> Bool { access(path, R_OK) == 0 }
    var paths: [String] = try given.map { [$0] } ?? dataDir.map { [try DataDirectory.find($0) + "/kubeconfig"] } ?? []
    if paths.isEmpty {
      // kubectl skips listed files that don't exist. If none exists, reading them reports that.
      let listed: [String] = environment["KUBECONFIG"]?.split(separator: ":").map(String.init) ?? []
      let existing: [String] = listed.filter { access($0, F_OK) == 0 }
      paths = existing.isEmpty ? listed : existing
    }
    if paths.isEmpty {
      let home: String = (environment["HOME"] ?? NSHomeDirectory()) + "/.kube/config"
      let own: [String] = (try? DataDirectory.find(nil)).map { [$0 + "/kubeconfig"] } ?? []
      guard let found = (prefersHome ? [home] + own : own + [home]).first(where: isReadable) ?? own.first else {
        throw UsageFailure(
          "no kubeconfig: give --kubeconfig or set KUBECONFIG; neither \(home) nor a data directory was found")
      }
      paths = [found]
    }
    do { return try Kubeconfig(paths: paths) } catch {
      if given == nil, let directory = try? DataDirectory.find(dataDir), paths == [directory + "/kubeconfig"],
        (try? MachineState(directory: directory))?.workerOf != nil
      {
        throw StartFailure(
          "this machine is a worker, and has no user's kubeconfig: give --kubeconfig, or use a control-plane machine"
        ).caused(by: error)
      }
      throw StartFailure(cause: error)
    }
  }
}
