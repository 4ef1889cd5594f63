import HostEnvironment
import KubeAPI
import KubeSchema
import Logging
import Primitives
import RequestHandlers

/// Reconfigures the `FlowController` when FlowSchemas or priority levels change, and reports in each FlowSchema's
/// `Dangling` condition whether its level exists.
///
/// Every API server runs a keeper. Concurrent identical writes are harmless.
struct FlowControlKeeper: Sendable {
  enum Limits {
    /// How often seat borrowing is recalculated. Source: Kubernetes.
    static let lendingInterval: Duration = .seconds(10)
    /// How often the default FlowSchemas and priority levels are restored.
    static let repairInterval: Duration = .seconds(55)
  }

  let flows: FlowController
  let reader: ObjectReader
  let pipeline: WritePipeline
  let now: @Sendable () -> Timestamp
  let makesStandardObjects: Bool
  let logger: Logger

  /// Runs until the task is cancelled.
  func run() async {
    guard let levels = StandardFlowControl.levelResource, let schemas = StandardFlowControl.schemaResource else {
      return
    }
    let wakeUps = reader.cache.changes(
      of: [levels, schemas].map { ($0.storageKeyPrefix(), .everything) }, andEvery: Limits.lendingInterval)
    await withDiscardingTaskGroup { group in
      // Writes run in a separate task, because they may block on the store or a webhook.
      let (changes, change) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
      group.addTask { await write(levels, schemas, after: changes) }
      var lent = MonotonicTime.now
      var seen: [Revision] = []
      for await _ in wakeUps {
        let versions = [levels, schemas].map { reader.cache.lastChange(below: $0.storageKeyPrefix()) }
        if versions != seen {
          flows.configure(levels: objects(levels).map(\.value), schemas: objects(schemas).map(\.value))
        }
        seen = versions
        if .now - lent > Limits.lendingInterval * 0.9 {
          flows.lend()
          lent = .now
        }
        change.yield()
      }
    }
  }

  private func objects(_ resource: ResourceDefinition) -> ArraySlice<StoredObject> {
    reader.cache.list(prefix: resource.storageKeyPrefix(), namespace: nil).objects
  }

  /// Maintains the FlowSchemas' conditions and the default objects. Failed writes are retried at the next wake-up.
  private func write(_ levels: ResourceDefinition, _ schemas: ResourceDefinition, after wakeUps: AsyncStream<Void>)
    async
  {
    var repaired = MonotonicTime.now
    for await _ in wakeUps where reader.cache.isReady {
      do throws(StatusError) {
        try await keepConditions(of: schemas, levels: Set(objects(levels).map(\.name)))
        guard makesStandardObjects, .now - repaired > Limits.repairInterval else { continue }
        repaired = .now
        try await StandardFlowControl.keep(reader: reader, pipeline: pipeline)
      } catch {
        if Task.isCancelled { return }
        logger.warning("cannot sync FlowSchemas and priority levels", metadata: ["error": "\(error.message)"])
      }
    }
  }

  private func keepConditions(of schemas: ResourceDefinition, levels: Set<String>) async throws(StatusError) {
    for old in objects(schemas) {
      var schema = old.value
      let level = schema["spec"]["priorityLevelConfiguration"]["name"].string ?? ""
      let isThere = levels.contains(level)
      let isNews = schema.setCondition(
        "Dangling", status: isThere ? "False" : "True", reason: isThere ? "Found" : "NotFound",
        message: "This FlowSchema references the PriorityLevelConfiguration object named \(quoted(level)) "
          + (isThere ? "and it exists" : "but there is no such object"),
        now: now())
      // If the update loses to another writer, that writer's change triggers the next pass.
      guard isNews else { continue }
      _ = try await pipeline.update(old, to: schema, of: schemas, subresource: "status", StandardFlowControl.options)
    }
  }
}
