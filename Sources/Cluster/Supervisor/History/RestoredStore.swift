import ClusterPlan
import Machines

/// Removes the original's API servers from a restored store, before its own API server starts. Pods and parts would
/// otherwise find them behind the Service `kubernetes`, and write to the original.
struct RestoredStore: Part {
  /// The API server writes all of these again.
  private static let keys: [(key: String, isPrefix: Bool)] = [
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
    let store: StoreMembership = try StoreMembership(endpoints: shape.members.map(\.clientURL))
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
