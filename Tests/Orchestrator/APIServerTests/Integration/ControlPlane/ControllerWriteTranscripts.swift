import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Synchronization
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient
@testable import Scheduler

/// What controllers write to a real API server while their caches hold only what a transcript puts there. The language:
///
/// - `case NAME CONTROLLER...` begins with a new namespace, empty caches and new controllers, which `start` runs.
/// - `template PLURAL` is the base of later objects. Here and below, each input line is `PATH JSON` and sets a field.
/// - `put PLURAL NAME [owner=PLURAL/NAME]` creates or changes an object. `cached` leaves the server out, `stored` the caches.
/// - `drop PLURAL NAME` deletes one, with the same two words.
/// - `show PLURAL PATH...` prints a row for each stored object, and `until` waits for the rows in its input.
/// - `step WHAT NAME` runs one step of a controller, and prints its error.
@Suite("What controllers write", .timeLimit(.minutes(5)), .needs("curl"))
struct ControllerWriteTranscripts {
  private static let runner = GoldenRunner(folder: "Golden/Writes")

  @Test func transcripts() async throws {
    try #require(!Self.runner.files.isEmpty)
    try await LaggingControllerTests().withContext { context, _ in
      let world = WriteWorld(context)
      for file in Self.runner.files {
        var outputs: [Int: String] = [:]
        for command in try Self.runner.commands(of: file) {
          do { outputs[command.line] = try await world.perform(command) } catch {
            outputs[command.line] = "error: \(error)"
          }
        }
        await world.stop()
        do { try Self.runner.run(file) { outputs[$0.line] ?? "" } } catch { Issue.record(error) }
      }
    }
  }
}

private final class WriteWorld {
  private var context: ControllerContext
  private var api: APIClient { context.client }
  private var namespace = ""
  private var timeout: Duration = .seconds(40)
  private var templates: [String: Value] = [:]
  private var work: [@Sendable () async -> Void] = []
  private var tasks: [Task<Void, Never>] = []
  private var attacher: AttachDetachController?
  private var scheduler: SchedulingLoop?

  init(_ context: ControllerContext) { self.context = context }

  func stop() async {
    for task in tasks { task.cancel() }
    for task in tasks { await task.value }
    tasks = []
  }

  func perform(_ command: GoldenCommand) async throws -> String {
    let words: [String] = command.bareArguments
    switch command.name {
    case "case":
      await stop()
      var monitoring = NodeMonitoring()
      // Every node counts as silent at once.
      (monitoring.gracePeriod, monitoring.startupGracePeriod) = (.seconds(-1), .seconds(-1))
      (namespace, context) = (words[0], ControllerContext(client: api, monitoring: monitoring, log: context.log))
      attacher = AttachDetachController(context)
      scheduler = SchedulingLoop(client: api, volumeWait: .zero, log: context.log)
      work = try words.dropFirst().map(controller)
      try await api.create(.namespaces, ["metadata": ["name": Value(namespace)]])
      try await api.create(.serviceAccounts, namespace: namespace, ["metadata": ["name": "default"]])
    case "start": tasks = work.map { Task(operation: $0) }
    case "template": templates[words[0]] = try edited([:], by: command)
    case "put": try await put(type(words[0]), words[1], command)
    case "drop":
      let type = try type(words[0])
      if !command.has("cached") { try await api.delete(type, namespace: place(type), name: words[1]) }
      if !command.has("stored") { context.informer(type).remove(cached(type, words[1])) }
    case "show": return try await rows(command).joined(separator: "\n")
    case "until":
      let wanted = Set(command.input.split(separator: "\n").map(String.init))
      let end = ContinuousClock.now + timeout
      while case let found = try await rows(command), !wanted.isSubset(of: found) {
        try await Task.sleep(for: .milliseconds(5))
        if ContinuousClock.now < end { continue }
        // The test has failed, so later commands needn't allow for a slow machine.
        timeout = .seconds(2)
        return (["only:"] + found).joined(separator: "\n")
      }
    case "step": return try await step(words[0], ObjectKey(namespace: namespace, name: words[1]))
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    return ""
  }

  private func controller(_ name: String) throws -> @Sendable () async -> Void {
    switch name {
    case "autoscaler": AutoscalerController(context).run
    case "cronjob": CronJobController(context).run
    case "daemonset": DaemonSetController(context).run
    case "deployment": DeploymentController(context).run
    case "endpoints": EndpointsController(context).run
    case "endpointslice": EndpointSliceController(context).run
    case "ephemeral": EphemeralVolumeController(context).run
    case "job": JobController(context).run
    case "job-ttl": JobTTLController(context).run
    case "node": NodeLifecycleController(context).run
    case "pod-cidr":
      PodCIDRController(context, [PodCIDRAllocator(cluster: CIDR(pool: "10.0.0.0/16")!, prefixLength: 24)!]).run
    case "replicaset": ReplicaSetController(context, context.informer(.replicaSets)).run
    case "statefulset": StatefulSetController(context).run
    case "taint": TaintEvictionController(context).run
    case "volume": VolumeController(context).run
    default: throw GoldenError(message: "unknown controller \(name)")
    }
  }

  private func step(_ what: String, _ key: ObjectKey) async throws -> String {
    let loop: SchedulingLoop = scheduler!
    let pod = PodView(cached(.pods, key.name))
    switch what {
    case "attach": try await attacher?.reconcile(CSIVolumeID(VolumeView(cached(.volumes, key.name)))!)
    case "quota": try await ResourceQuotaController.reconcile(key, context, WorkQueue())
    case "fail-lost": try await PodGarbageController(context).fail(pod, isLost: true)
    case "garbage": return "\(PodGarbageController.garbage([pod], lostNodes: [], keeping: 0).map(\.name))"
    case "scale-to-9":
      let set: Value = cached(.replicaSets, key.name)
      let scale: Value = ["metadata": set["metadata"], "spec": ["replicas": set["spec"]["replicas"]]]
      try await AutoscalerController.write(9, to: scale, of: .replicaSets, context)
    case "first-in-queue":
      loop.queueWaitingPods()
      return await loop.queue.next()?.name ?? ""
    case "schedule":
      try await loop.schedule(key, reports: false)
      // A cached ResourceClaim of the pod's name stands for the devices that the scheduler chose.
      if let claim = context.informer(.resourceClaims).get(key) {
        loop.claims.inventory.withLock { $0.assume(DevicePlan(toAllocate: [ResourceClaimView(claim)]), for: pod) }
      }
      try await loop.bind(key)
      return "doublings of the pause: \(loop.state.withLock { $0.failedBindings[key] } ?? 0)"
    default: throw GoldenError(message: "unknown step \(what)")
    }
    return ""
  }

  // MARK: Objects

  private func type(_ plural: String) throws -> ResourceType {
    if let known = [ResourceType.events, .autoscalers].first(where: { $0.plural == plural }) { return known }
    let found = try #require(Scheme.builtIn.resources.first { $0.plural == plural })
    return ResourceType(found.kind, plural: plural, isNamespaced: found.isNamespaced)
  }

  private func place(_ type: ResourceType) -> String? { type.isNamespaced ? namespace : nil }

  private func cached(_ type: ResourceType, _ name: String) -> Value {
    context.informer(type).get(namespace: place(type) ?? "", name: name) ?? .null
  }

  private func edited(_ object: Value, by command: GoldenCommand) throws -> Value {
    func set(_ path: ArraySlice<Substring>, in object: inout Value, to value: Value) {
      if let key = path.first { set(path.dropFirst(), in: &object[String(key)], to: value) } else { object = value }
    }
    var object: Value = object
    for line in command.input.split(separator: "\n") {
      let parts: [Substring] = line.split(separator: " ", maxSplits: 1)
      set(parts[0].split(separator: ".")[...], in: &object, to: try Value(json: String(parts[1])))
    }
    if let owner: [String] = command.value("owner")?.split(separator: "/").map(String.init) {
      object["metadata"]["ownerReferences"] = [OwnerReference(controller: cached(try type(owner[0]), owner[1])).value]
    }
    return object
  }

  private func put(_ type: ResourceType, _ name: String, _ command: GoldenCommand) async throws {
    let old: Value =
      command.has("cached") ? cached(type, name) : try await api.find(type, namespace: place(type), name: name) ?? .null
    var object: Value = try edited(old.isNull ? templates[type.plural] ?? [:] : old, by: command)
    (object["kind"], object["apiVersion"]) = (Value(type.kind.kind), Value(type.kind.apiVersion))
    (object["metadata"]["name"], object["metadata"]["namespace"]) = (Value(name), Value(place(type)))
    if command.has("cached") {
      object["metadata"].setDefault("uid", to: Value(name))
    } else {
      let status: Value = object["status"]
      object = try await old.isNull ? api.create(type, namespace: place(type), object) : api.update(type, object)
      if status != old["status"] {
        object["status"] = status
        object = try await api.update(type, object, subresource: "status")
      }
    }
    if command.has("stored") { return }
    for informer in [context.informer(type), scheduler?.pods, scheduler?.nodes] where informer?.type == type {
      informer?.store(object)
    }
  }

  /// A path goes through lists. `in=NAMESPACE` and `name=NAME` choose other objects than those of the case.
  private func rows(_ command: GoldenCommand) async throws -> [String] {
    let type = try type(command.arguments[0])
    let list: Value = try await api.list(type, namespace: command.value("in") ?? place(type))
    let objects: [Value] = list["items"].elements.filter { object in
      command.value("name").map { $0 == AnyObjectView(object).name } ?? true
    }
    func cell(_ object: Value, _ path: String) -> String {
      var values: [Value] = [object]
      for key in path.split(separator: ".") {
        values = values.map { $0[String(key)] }.flatMap { $0.elements.isEmpty ? [$0] : $0.elements }
      }
      return values.map { $0.isNull ? "-" : $0.string ?? $0.jsonString }.joined(separator: ",")
    }
    return objects.map { object in command.bareArguments.dropFirst().map { cell(object, $0) }.joined(separator: " ") }
  }
}
