import ClusterPlan
import Machines

/// Removes the original's API servers from a restored store, before its own API server starts. Pods and parts would
/// otherwise find them behind the Service `kubernetes`, and write to the original. The original's leaders go too, or
/// the restored scheduler and controllers would wait for their Leases to expire.
struct RestoredStore: Part {
  /// The restored cluster's parts write all of these again.
  private static let keys: [(key: String, isPrefix: Bool)] =
    LeaderLeases.names.map { ("/registry/leases/kube-system/" + $0, false) } + [
      ("/registry/masterleases/", true), ("/registry/endpointslices/default/kubernetes", false),
      ("/registry/services/endpoints/default/kubernetes", false),
    ]

  let shape: ClusterShape
  let processes: ProcessTable
  let watch: HistoryWatch

  func start() async throws {
    // A replacement may have rung while the store was electing its leader.
    try await watch.answerCalls()
    guard watch.record.isFresh, !shape.members.isEmpty else { return }
    let store: StoreMembership = try StoreMembership(
      endpoints: shape.members.map(\.clientURL), directory: shape.directory)
    var failure: String?
    func cause() -> String? { failure }
    try await processes.wait("the restored store", "", cause: cause) {
      do {
        for (key, isPrefix) in Self.keys { try await store.delete(key, isPrefix: isPrefix) }
        return true
      } catch {
        failure = "cannot remove the former API servers: \(error)"
        return false
      }
    }
    // A rehearsal has yet to pass its `RehearsalFence`.
    if !watch.record.claim.isRehearsal { watch.update { $0.record.isFresh = false } }
  }

  func waitUntilReady() {}
  func stop() {}
}
