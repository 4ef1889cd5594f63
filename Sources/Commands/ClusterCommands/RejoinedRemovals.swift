import ClusterPlan
import Diagnostics
import KubeAPI
import KubeClient
import Logging
import Machines
import PastObjects
import Primitives
import StoreMember

/// Takes the removals of workers from a machine's former store into the restored cluster that it rejoins.
///
/// The restore may have run on a machine that was off during a removal, or on a new one.
struct RejoinedRemovals {
  /// Other machines may rejoin at the same time, and write the same record.
  private static let attempts: Int = 5

  let directory: String

  /// Call it while the machine is stopped, and before its store is moved aside.
  func carry(to target: ServerAnswer) async throws {
    // A removal in a rehearsal is no part of the cluster's history.
    guard try !HistoryRecord(directory: directory).claim.isRehearsal, let former: ClusterOutline = await formerState(),
      former.hasRemovedWorkers, let server = Kubeconfig.Server(url: target.machine)
    else { return }
    do {
      var kubeconfig: Kubeconfig = try Kubeconfig(path: directory + "/kubeconfig")
      kubeconfig.servers = [server]
      try await add(former, by: APIClient(kubeconfig, userAgent: "martlet-rejoin"), attempts: Self.attempts)
    } catch {
      throw StartFailure(
        "cannot revoke the removed workers at \(server): \(error). Try again; or repeat their removals there, "
          + HistoryAdvice(directory: directory).leaveAndJoin)
    }
  }

  /// Nil if the store is lost, which is itself a reason to rejoin.
  private func formerState() async -> ClusterOutline? {
    do {
      let scratch: Scratch = try Scratch(near: directory, sparesDisk: false)
      defer { scratch.remove() }
      let past: ClusterPast = try ClusterPast(dataDirectory: directory, keyFile: nil, scratch: scratch)
      return try await ClusterOutline.present(in: directory, isRunning: false, past: past)
    } catch {
      say("cannot look for removed workers in this machine's former store: {error}", metadata: ["error": "\(error)"])
      return nil
    }
  }

  private func add(_ former: ClusterOutline, by api: APIClient, attempts: Int) async throws {
    let record: Value? = try await api.find(.configMaps, namespace: "kube-system", name: RemovedWorkers.name)
    var removed = RemovedWorkers(namespace: try await api.get(.namespaces, name: "kube-system"), record: record)
    removed.add(former)
    guard !removed.added.isEmpty else { return }
    do {
      if record == nil {
        _ = try await api.create(.configMaps, namespace: "kube-system", removed.adding(to: nil))
      } else {
        _ = try await api.update(.configMaps, removed.adding(to: record))
      }
    } catch let error as StatusError where error.code == 409 && attempts > 1 {
      return try await add(former, by: api, attempts: attempts - 1)
    }
    let names: String = removed.added.keys.sorted().joined(separator: ", ")
    say("revoked the workers that were removed after the backup: {names}", metadata: ["names": "\(names)"])
  }
}
