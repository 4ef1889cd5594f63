import Containers
import Glibc
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging

/// The node's port: what the API server and monitoring ask of a node.
///
/// | path | answer |
/// |---|---|
/// | `/healthz` | `ok` |
/// | `/stats/summary` | what the node and its pods use, in JSON |
/// | `/metrics/resource` | the same for Prometheus |
/// | `/metrics/cadvisor` | the same under cAdvisor's names |
/// | `/stats/volumes`, `/stats/trash` | the sizes of the local volumes; the deleted ones that the node keeps |
/// | `/metrics/probes` | the results of containers' probes |
/// | `/metrics/slis` | the health check |
/// | `/metrics` | what the agent does |
/// | `/pods` | the pods that the API has for this node, and the static ones |
/// | `/runningpods` | the pods that run here, whether the API knows them or not |
/// | `/logs/PATH` | what the machine's own programs log |
/// | `/configz` | how the agent is set up |
/// | `/flagz`, `/statusz` | its flags; its version and uptime |
/// | `/doctor` | the findings of `martlet doctor` |
/// | `/containerLogs/NAMESPACE/POD/CONTAINER?follow&tailLines&…` | the container's output |
/// | `/exec/NAMESPACE/POD/CONTAINER?command&input&output&error&tty` | an upgrade: a program's streams |
/// | `/attach/NAMESPACE/POD/CONTAINER?input&output&error&tty` | an upgrade: the container's own streams |
/// | `/portForward/NAMESPACE/POD` | an upgrade: connections into the pod |
///
/// In the last three, the pod's uid may follow its name. ``PortAccess`` says who may ask.
struct AgentServer: Sendable {
  enum Limits {
    /// How often a followed log is looked at when nothing tells of new lines.
    static let followInterval: Duration = .milliseconds(100)
    /// How long a SPDY client may take to open the streams that it has asked for. The value is kubelet's.
    static let streamCreation: Duration = .seconds(30)
  }

  let runtime: any ContainerRuntime
  let metrics: MetricsEndpoints
  let logger: Logger
  /// The API's pods of this node.
  let pods: Informer
  /// What `/configz` answers.
  let configuration: Value
  let access: PortAccess
  let volumes: LocalVolumes
  let doctor: DoctorEndpoint = DoctorEndpoint()

  func respond(to request: HTTPRequest) async -> HTTPResponse {
    if let refusal = await access.refusal(of: request) { return refusal }
    let segments = request.target.segments
    let isStream = ["exec", "attach", "portForward"].contains(segments.first)
    guard request.method == "GET" || isStream && request.method == "POST" else {
      return .text(405, "Method Not Allowed")
    }
    switch segments.first {
    case "healthz" where segments.count == 1:
      return HTTPResponse(status: 200, body: .bytes(Array("ok".utf8)))
    case "stats" where segments == ["stats", "summary"]:
      let isShort = request.target.isTrue("only_cpu_and_memory")
      return await metrics.summary(isShort: isShort)
    case "stats" where segments == ["stats", "volumes"]: return json(await volumes.sizes())
    case "stats" where segments == ["stats", "trash"]: return json(await volumes.trash.listing())
    case "metrics" where segments == ["metrics", "resource"]: return await metrics.resources().compressed(for: request)
    case "metrics" where segments == ["metrics", "cadvisor"]: return await metrics.containers().compressed(for: request)
    case "metrics" where segments == ["metrics", "probes"]: return await metrics.probes().compressed(for: request)
    case "metrics" where segments == ["metrics", "slis"]: return metrics.indicators()
    case "metrics" where segments.count == 1: return await metrics.component(runtime.pods()).compressed(for: request)
    case "pods" where segments.count == 1:
      var own: [Value] = []
      for worker in metrics.workers() {
        if let pod: Value = await worker.staticPod { own.append(pod) }
      }
      return json(Self.list(pods.list(), staticPods: own))
    case "runningpods" where segments.count == 1: return json(Self.running(runtime.pods()))
    case "logs": return SystemLogs().respond(to: Array(segments.dropFirst()))
    case "configz" where segments.count == 1: return json(configuration)
    case "doctor" where segments.count == 1:
      return await doctor.respond(node: metrics.nodeName, directory: metrics.directory)
    case "containerLogs" where segments.count == 4:
      return logs(
        namespace: segments[1], pod: segments[2], container: segments[3], request.target)
    case "exec" where (4...5).contains(segments.count), "attach" where (4...5).contains(segments.count):
      return await command(request, segments)
    case "portForward" where (3...4).contains(segments.count): return forward(request, segments)
    default:
      return StatusPages("kubelet", ServedVersion.ofProcess.current, paths: ["/configz", "/healthz", "/metrics"])
        .response(to: request) ?? .text(404, "404 page not found")
    }
  }

  /// A static pod takes the place of its mirror, which it may not have.
  static func list(_ pods: [Value], staticPods: [Value]) -> Value {
    let items: [Value] = pods.filter { Agent.workerUID(of: $0) != nil } + staticPods
    return ["kind": "PodList", "apiVersion": "v1", "metadata": [:], "items": .array(items)]
  }

  /// Pods made of what runs: each with its running containers' names.
  static func running(_ sandboxes: [SandboxStatus]) -> Value {
    let pods = sandboxes.filter(\.isReady).map { sandbox -> Value in
      let containers = sandbox.containers.compactMap { container -> Value? in
        guard case .running = container.state else { return nil }
        return ["name": Value(container.name), "image": Value(container.imageReference), "resources": [:]]
      }
      return [
        "metadata": [
          "name": Value(sandbox.podName), "namespace": Value(sandbox.podNamespace), "uid": Value(sandbox.podUID),
        ],
        "spec": ["containers": .array(containers)], "status": [:],
      ]
    }
    return ["kind": "PodList", "apiVersion": "v1", "metadata": [:], "items": .array(pods)]
  }

  private func json(_ document: Value) -> HTTPResponse {
    HTTPResponse(
      status: 200, fields: ["Content-Type": "application/json"], body: .bytes(document.json))
  }

  func sandboxes(namespace: String, pod: String, uid: String? = nil) -> [SandboxStatus] {
    Self.sandboxes(
      of: pods.get(namespace: namespace, name: pod),
      among: runtime.pods().filter { $0.podNamespace == namespace && $0.podName == pod }, uid: uid)
  }

  /// Picks one pod's sandboxes. An earlier pod of its name may still be stopping, and must not answer in its place.
  ///
  /// - Parameters:
  ///   - object: nil if the API has no such pod; then the newest is meant.
  ///   - asked: the uid that the client insists on: the pod's, or its mirror's.
  static func sandboxes(of object: Value?, among namesakes: [SandboxStatus], uid asked: String? = nil)
    -> [SandboxStatus]
  {
    let metadata: Value = object?["metadata"] ?? .null
    let uid: String? =
      metadata["annotations"][StaticManifest.mirrorAnnotation].string ?? metadata["uid"].string
      ?? namesakes.max { $0.createdAt < $1.createdAt }?.podUID
    guard [nil, uid, metadata["uid"].string].contains(asked) else { return [] }
    return namesakes.filter { $0.podUID == uid }
  }

  private func logs(
    namespace: String, pod: String, container: String, _ target: RequestTarget
  ) -> HTTPResponse {
    let options: LogOptions
    do {
      options = try LogOptions(target, now: .wallClock())
    } catch {
      return .text(error.code, error.message)
    }
    let object = pods.get(namespace: namespace, name: pod)
    let status = object.map { PodManifest($0).recordedStatus(container) } ?? .null
    let sandboxes: [SandboxStatus] = self.sandboxes(namespace: namespace, pod: pod)
    guard object != nil || !sandboxes.isEmpty else {
      return .text(404, "pod \"\(pod)\" does not exist")
    }
    let attempts: [ContainerStatus] = sandboxes.flatMap(\.containers).filter { $0.name == container }
    if attempts.isEmpty, let object, !Self.hasContainer(container, object) {
      return .text(404, "container \"\(container)\" not found in pod \"\(pod)\"")
    }
    guard let wanted: ContainerStatus = Self.attempt(among: attempts, status, isPrevious: options.previous) else {
      return .text(
        400,
        options.previous
          ? "previous terminated container \"\(container)\" in pod \"\(pod)\" not found"
          : Self.whyNoLog(container, pod, status))
    }
    guard let path = runtime.logPath(wanted.id) else {
      return .text(404, "container \"\(container)\" has no log")
    }
    let runtime = runtime
    let id = wanted.id
    return HTTPResponse(
      status: 200, fields: ["Content-Type": "text/plain"],
      body: .stream { writer in
        try await Self.stream(path, options, to: writer) {
          let status = runtime.pods().flatMap(\.containers).first { $0.id == id }
          if case .running = status?.state { return true }
          return false
        }
      })
  }

  static func hasContainer(_ name: String, _ pod: Value) -> Bool {
    ["containers", "initContainers", "ephemeralContainers"].contains { list in
      pod["spec"][list].elements.contains { $0["name"].string == name }
    }
  }

  /// The attempt of a container whose log is meant.
  ///
  /// - Parameter status: the container's, in the API.
  static func attempt(among attempts: [ContainerStatus], _ status: Value, isPrevious: Bool) -> ContainerStatus? {
    // One that has yet to start would give an empty log, and end a follower's wait at once.
    guard isPrevious else { return attempts.filter { $0.state != .created }.max { $0.attempt < $1.attempt } }
    // The one that the status calls the last: in a back-off that is the newest attempt.
    let last: String? = status["lastState"]["terminated"]["containerID"].string
    return attempts.first { last?.hasSuffix("://\($0.id)") == true }
  }

  /// Why a container that this node has no records of has no log, in Kubernetes' words.
  static func whyNoLog(_ container: String, _ pod: String, _ status: Value) -> String {
    if !status["state"]["terminated"].isNull {
      return "unable to retrieve container logs for \(status["containerID"].string ?? "")"
    }
    let words =
      switch status["state"]["waiting"]["reason"].string {
      case "ErrImagePull": "image can't be pulled"
      case "ImagePullBackOff": "trying and failing to pull image"
      case let reason: reason ?? "ContainerCreating"
      }
    return "container \"\(container)\" in pod \"\(pod)\" is waiting to start: \(words)"
  }

  /// Writes a log, and with `follow` what is added to it until the container has ended.
  private static func stream(
    _ path: String, _ options: LogOptions, to writer: ResponseWriter,
    isRunning: () -> Bool
  ) async throws {
    var reader = LogReaderBox(try openLog(path, options))
    // If the log has been deleted, all of the next one is new.
    var later: LogOptions = options
    later.tailLines = nil
    while true {
      // Asked before reading: what came before the end is in the file by then.
      let mayGrow = options.follow && isRunning()
      if reader.isMissing { reader = LogReaderBox(try openLog(path, later)) }
      while let output = try reader.next() {
        if !output.isEmpty { try await writer.write(output) }
        if reader.isExhausted { return }
      }
      guard mayGrow else { return }
      try await Task.pause(for: Limits.followInterval)
    }
  }

  private static func openLog(
    _ path: String, _ options: LogOptions
  ) throws -> ContainerLogReader? {
    do throws(SystemError) {
      return try ContainerLogReader(path, options)
    } catch {
      // A container that never ran has no log: that is an empty one.
      if error.number == ENOENT { return nil }
      throw error
    }
  }

  /// Lets an async function hold the reader, which can't be copied.
  private final class LogReaderBox {
    private var reader: ContainerLogReader?
    init(_ reader: consuming ContainerLogReader?) { self.reader = consume reader }
    var isMissing: Bool { reader?.isExhausted == nil }
    func next() throws(SystemError) -> [UInt8]? { try reader?.next() ?? nil }
    var isExhausted: Bool { reader?.isExhausted ?? true }
  }
}
