import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Synchronization

@testable import RequestHandlers

/// Managed fields, as a client may set them, followed by a server-side apply.
///
/// A set of fields round-trips. A forced apply never conflicts, and leaves every applied field with its manager. The
/// same configuration then applies again without force.
enum OwnershipFuzzer: Fuzzer {
  private static let pod: Value = (try? Value(json: ObjectFuzzer.pod)) ?? nil
  private static let kind: GroupVersionKind = GroupVersionKind(group: "", version: "v1", kind: "Pod")

  /// The input is an object with the `entries` that an update of a pod sends, and the `configuration` to apply next.
  static func run(_ bytes: [UInt8]) -> Bool {
    guard let input = try? Value(json: bytes), input.nestingDepth < Value.Limits.objectDepth else { return false }
    return withoutSuspending { await write(input["entries"], thenApply: input["configuration"]) }
  }

  private static func write(_ entries: Value, thenApply configuration: Value) async -> Bool {
    guard let resource = Scheme.builtIn.resource(for: kind) else { invariantFailure("pods are unknown") }
    func manager(_ name: String) -> FieldManager {
      FieldManager(
        manager: name, apiVersion: "v1", subresource: "", shape: MergeShape(resource),
        unowned: UnownedFields(of: resource, subresource: ""), versions: nil, now: Timestamp(secondsSinceEpoch: 1))
    }
    var sent: Value = pod
    sent["metadata"]["managedFields"] = entries
    sent["metadata"]["labels"]["edited"] = "yes"
    guard var live = try? resource.decode(sent).value else { return false }
    live["metadata"]["managedFields"] = await manager("editor").recordUpdate(from: pod, to: live)
    for entry in live["metadata"]["managedFields"].elements {
      let fields: FieldSet = FieldSet(entry["fieldsV1"])
      invariant(FieldSet(fields.value) == fields, "a set of fields changes when written again")
      invariant(fields.paths.count == fields.count, "a conflict would name more or fewer fields than it counts")
    }

    let applier: FieldManager = manager("kubectl")
    guard configuration.object != nil, configuration["metadata"]["managedFields"].isNull,
      StructuredMerge.problems(in: configuration, applier.shape).isEmpty
    else { return false }
    _ = try? await applier.apply(configuration, to: live, isForced: false)
    guard let applied = try? await applier.apply(configuration, to: live, isForced: true) else {
      invariantFailure("a forced apply conflicts")
    }
    let wanted: FieldSet = applier.unowned.removed(from: FieldSet(of: configuration, applier.shape))
    let own: [Value] = applied["metadata"]["managedFields"].elements.filter { applier.isOwn($0, "Apply") }
    invariant(own.map { $0["fieldsV1"] } == (wanted.children.isEmpty ? [] : [wanted.value]), "applied, but not owned")
    let again: Value? = try? await applier.apply(configuration, to: applied, isForced: false)
    // Without any entry, an apply takes the object for one that predates managed fields.
    invariant(again != nil || applied["metadata"]["managedFields"].isNull, "the same apply conflicts the second time")
    return true
  }

  private static func entry(_ manager: String, _ operation: String, _ fields: String) -> String {
    """
    {"manager":"\(manager)","operation":"\(operation)","apiVersion":"v1","time":"2026-01-02T03:04:05Z",\
    "fieldsType":"FieldsV1","fieldsV1":\(fields)}
    """
  }

  static let seeds: [[UInt8]] = [
    """
    {"entries":[\(entry("kubectl", "Apply", #"{"f:metadata":{"f:finalizers":{"v:\"a/b\"":{}},"f:labels":{"f:app":{}}}}"#)),\
    \(entry("other", "Update", #"{"f:spec":{"f:containers":{"k:{\"name\":\"a\"}":{".":{},"f:image":{}}}}}"#))],\
    "configuration":{"metadata":{"finalizers":["a/c","a/d"]},"spec":{"containers":[{"name":"b"},\
    {"name":"a","image":"c","ports":[{"containerPort":80,"protocol":"TCP"}],"resources":{"limits":{"cpu":1}}}]}}}
    """,
    """
    {"entries":[\(entry("kubectl-client-side-apply", "Update", #"{"f:spec":{"f:tolerations":{},"f:volumes":{".":{}}}}"#))],\
    "configuration":{"metadata":{"annotations":{"kubectl.kubernetes.io/last-applied-configuration":"{}"}},\
    "spec":{"tolerations":[],"securityContext":null,"volumes":[{"name":"v","emptyDir":{}}]}}}
    """,
  ].bytes
}

/// Runs each job on the thread that submits it.
private final class InlineExecutor: TaskExecutor {
  static let shared: InlineExecutor = InlineExecutor()

  func enqueue(_ job: consuming ExecutorJob) { job.runSynchronously(on: asUnownedTaskExecutor()) }
}

/// Runs an async function that waits for nothing. A fuzz target is synchronous, and must not block a test's thread.
private func withoutSuspending(_ body: @escaping @Sendable () async -> Bool) -> Bool {
  final class Outcome: Sendable { let value: Mutex<Bool?> = Mutex(nil) }
  let outcome: Outcome = Outcome()
  Task.detached(executorPreference: InlineExecutor.shared) {
    let value: Bool = await body()
    outcome.value.withLock { $0 = value }
  }
  guard let value = outcome.value.withLock({ $0 }) else { invariantFailure("a fuzz target was suspended") }
  return value
}
