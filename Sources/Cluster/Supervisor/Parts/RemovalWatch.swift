import ClusterPlan
import HostEnvironment
import KubeAPI
import KubeClient
import Machines
import Synchronization

/// Notices that the cluster has revoked this worker's certificate.
///
/// The agent can no longer learn that its pods were deleted, so they would run beside their replacements. The watch
/// asks by itself only while the machine starts. Later, the supervisor's regular requests bring the refusal.
final class RemovalWatch: Part {
  /// What the supervisor's requests have found out.
  final class Refusals: Sendable {
    private static let interval: Duration = .seconds(2)

    private let hasRemoval: Atomic<Bool> = Atomic(false)

    var isRemoved: Bool { hasRemoval.load(ordering: .relaxed) }

    func note(_ error: any Error) { if error.isWorkerRemoval { hasRemoval.store(true, ordering: .relaxed) } }

    func check() throws { if isRemoved { throw MachineRemoved() } }

    fileprivate func keepAsking(_ api: APIClient, for node: String) -> Task<Void, any Error> {
      Task { try await self.ask(api, for: node) }
    }

    private func ask(_ api: APIClient, for node: String) async throws {
      while true {
        try await Task.pause(for: Self.interval)
        do { _ = try await api.get(.nodes, name: node, resourceVersion: "0") } catch { note(error) }
      }
    }
  }

  private let shape: ClusterShape
  private let access: APIAccess
  private let refusals: Refusals
  private var asking: Task<Void, any Error>?

  init(shape: ClusterShape, access: APIAccess, refusals: Refusals) {
    self.shape = shape
    self.access = access
    self.refusals = refusals
  }

  func start() async throws {
    guard shape.isWorker, let name: String = shape.nodes.first?.name else { return }
    asking = refusals.keepAsking(try access.client(), for: name)
  }

  func waitUntilReady() async throws {}
  func finishStart() async throws { stop() }
  var checks: [MachineCheck] { [] }
  func stop() { asking?.cancel() }
}
