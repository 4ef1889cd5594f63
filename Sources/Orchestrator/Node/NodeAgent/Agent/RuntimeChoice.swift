import Containers
import KubeAPI
import KubeClient
import Linux
import Logging
import NIOPosix

/// Makes the runtime that `--container-runtime-endpoint` asks for, and changes a drained node over to it.
///
/// Neither runtime can adopt the other's pods. Starting regardless would run each of them twice on the same volumes.
public enum RuntimeChoice {
  /// The maximum number of pods listed in the error about an undrained node.
  private static let namedPods: Int = 5

  /// - Parameter socket: nil for the embedded runtime.
  public static func make(
    socket: String?, _ settings: RuntimeSettings, agent: Agent.Settings, client: APIClient, logger: Logger
  ) async throws -> any NodeRuntime {
    let earlier = try CRIRegistration(in: settings.root)?.socket
    if earlier.map({ Disk.realPath($0) ?? $0 }) != socket.map({ Disk.realPath($0) ?? $0 }), Disk.exists(settings.root) {
      let lock = try await AgentLock(directory: agent.directory)
      defer { withExtendedLifetime(lock) {} }
      let sandboxes = try settings.unfinishedSandboxes()
      let change = "from \(earlier ?? "the embedded runtime") to \(socket ?? "the embedded runtime")"
      try await checkDrained(Set(sandboxes.filter(\.isRunning).map(\.podUID)), agent.nodeName, change, client)
      if earlier != nil || !sandboxes.isEmpty {
        logger.notice("changing the container runtime {change}", metadata: ["change": "\(change)"])
        let old = try recorded(settings, logger: logger)
        try await old.recover()
        await old.stopAllPods(grace: agent.shutdownGrace)
        await old.shutDown()
      }
      guard try settings.unfinishedSandboxes().isEmpty else {
        throw RuntimeError(.system, "cannot change the container runtime \(change): some pods could not be stopped")
      }
      CRIRegistration.remove(in: settings.root)
    }
    if let socket { return try CRIRuntime(socket: socket, settings, logger: logger) }
    return try CrunRuntime(settings, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
  }

  /// The runtime that is recorded as running a data directory's pods. It is used to stop those pods.
  static func recorded(_ settings: RuntimeSettings, logger: Logger) throws -> any NodeRuntime {
    guard let socket = try CRIRegistration(in: settings.root)?.socket else {
      return try CrunRuntime(settings, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
    }
    return try CRIRuntime(socket: socket, settings, isCleaningUp: true, logger: logger)
  }

  /// Throws unless the node is drained. A drain leaves DaemonSet pods and static pods, so both are ignored; the uids of
  /// static pods aren't in the API.
  private static func checkDrained(_ running: Set<String>, _ node: String, _ change: String, _ client: APIClient)
    async throws
  {
    guard !running.isEmpty else { return }
    let reason: String
    do {
      let selector: String = FieldSelector.text("spec.nodeName", is: node)
      let left = try await client.list(.pods, fieldSelector: selector)["items"].elements.filter { pod in
        running.contains(PodView(pod).uid)
          && !pod["metadata"]["ownerReferences"].elements.contains { $0["kind"] == "DaemonSet" }
      }
      if left.isEmpty { return }
      let names = left.prefix(namedPods).map { "\(ObjectKey($0))" } + (left.count > namedPods ? ["…"] : [])
      reason = "pods still run (\(names.joined(separator: ", ")))"
    } catch {
      reason = "pods still run, and the API server can't list them (\(error))"
    }
    throw RuntimeError(
      .invalidConfiguration,
      "cannot change the container runtime \(change): \(reason). Start with the earlier --container-runtime-endpoint "
        + "setting and run 'kubectl drain \(node) --ignore-daemonsets', or stop the pods with 'martlet down'")
  }
}
