import KubeAPI
import KubeClient

/// Tells on every FlowSchema whether the priority level that it names is there.
/// Source: Kubernetes, "API Priority and Fairness"; FlowSchema's condition `Dangling`.
struct FlowSchemaController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(name: "flowschema", queue: queue, workers: 1, log: context.log) {
      try await Self.reconcile($0, context)
    }
    context.informer(.flowSchemas).addHandler { queue.add(ObjectKey($0.object)) }
    // Levels are few and seldom change.
    context.informer(.priorityLevels).addHandler { _ in
      for schema in context.informer(.flowSchemas).list() { queue.add(ObjectKey(schema)) }
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard var schema = context.informer(.flowSchemas).get(key) else { return }
    let level = schema["spec"]["priorityLevelConfiguration"]["name"].string ?? ""
    let isThere = context.informer(.priorityLevels).get(name: level) != nil
    let isNews = schema.setCondition(
      "Dangling", status: isThere ? "False" : "True", reason: isThere ? "Found" : "NotFound",
      message: "This FlowSchema references the PriorityLevelConfiguration object named \(quoted(level)) "
        + (isThere ? "and it exists" : "but there is no such object"),
      now: .now)
    guard isNews else { return }
    do {
      try await context.client.update(.flowSchemas, schema, subresource: "status")
    } catch let error as StatusError where error.code == 404 {}
  }
}
