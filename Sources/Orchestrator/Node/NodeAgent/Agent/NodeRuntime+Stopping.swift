import Containers
import HTTP1Client
import HostEnvironment

extension NodeRuntime {
  /// Ends some sandboxes ahead of the others. What hasn't ended in time is left to `stopAllPods`.
  ///
  /// - Parameters:
  ///   - grace: for their containers.
  ///   - timeout: for the sandboxes after that, with their CNI DEL.
  func stopEarly(_ sandboxes: [SandboxStatus], grace: Duration, timeout: Duration) async {
    let ids = Set(sandboxes.map(\.id))
    // Stop the containers in separate tasks, because a sandbox that waits for a dead server doesn't answer.
    for id in sandboxes.filter(\.hasRunningContainers).flatMap(\.containers).map(\.id) {
      Task { try? await stopContainer(id, timeout: grace) }
    }
    let deadline = MonotonicTime.now + grace
    while pods().contains(where: { ids.contains($0.id) && $0.hasRunningContainers }), .now < deadline {
      guard (try? await Task.pause(for: .milliseconds(20))) != nil else { return }
    }
    let (ended, end) = AsyncStream.makeStream(of: Void.self)
    Task {
      await withDiscardingTaskGroup { group in
        for id in ids { group.addTask { try? await self.stopPodSandbox(id) } }
      }
      end.finish()
    }
    _ = await within(timeout) { for await _ in ended {} }
  }
}
