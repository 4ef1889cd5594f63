import Containers
import HTTPServer
import Images
import KubeAPI
import Linux
import Primitives
import SimulatedMachines

/// A node's containers, as records. One named `task` ends by itself, and ``RestartRules`` has a trigger. The others
/// run until they are stopped, unless their ``Behaviour`` is to crash.
final class SimulatedRuntime: @unchecked Sendable {
  private let machine: SimulatedMachine
  private let number: Int
  private var sandboxes: [SandboxStatus] = []
  private var lastID: Int = 0
  private var kubelet: (process: SimulatedProcess, events: AsyncStream<RuntimeEvent>.Continuation)?
  private(set) var events: AsyncStream<RuntimeEvent> = AsyncStream { $0.finish() }
  /// Called when a container has started.
  var onStart: (SandboxStatus) -> Void = { _ in }
  /// Called when the kubelet stops a running container. A failed postStart hook counts as failed probes.
  var onStop: (SandboxStatus, _ hasFailedProbes: Bool) -> Void = { _, _ in }
  var onExit: (SandboxStatus, ContainerID) -> Void = { _, _ in }
  /// The containers whose postStart hook has succeeded.
  private(set) var passedHooks: Set<ContainerID> = []
  private var failedHooks: Set<ContainerID> = []
  var endOfFaults: Duration = .zero
  /// Until then nothing can be created or executed.
  var sickUntil: Duration = .zero
  var hungUntil: [ContainerID: Duration] = [:]
  /// Until `until`, the node has memory pressure whenever at least `pods` pods are running.
  private var pressure: (pods: Int, until: Duration)?
  private var starts: [ContainerID: (time: Duration, behaviour: Behaviour)] = [:]
  /// How many liveness probes in a row have failed.
  private var failedProbes: [ContainerID: Int] = [:]

  init(on machine: SimulatedMachine, number: Int) { (self.machine, self.number) = (machine, number) }

  var runningPods: [SandboxStatus] { sandboxes.filter(\.hasRunningContainers) }

  private var now: Timestamp { Timestamp(secondsSinceEpoch: 0).adding(world.wallTime(on: machine)) }

  func crashContainers(of sandbox: SandboxStatus, code: Int = 137) {
    for container in sandbox.containers { exit(container.id, code: code) }
  }

  var problem: String? { world.uptime < sickUntil ? "Read-only file system" : nil }
  var hadPressure: Bool { pressure != nil }

  func beginPressure(until: Duration) { pressure = (runningPods.count, until) }

  private func checkDisk() throws { if let problem { throw RuntimeError(.system, problem) } }

  func losePower() { for sandbox in sandboxes { stop(sandbox.id, code: 255) } }

  private func stop(_ id: SandboxID, code: Int = 137) {
    guard let index = sandboxes.firstIndex(where: { $0.id == id }) else { return }
    sandboxes[index].isReady = false
    crashContainers(of: sandboxes[index], code: code)
  }

  private func exit(_ id: ContainerID, code: Int) {
    let sandbox: SandboxStatus? = change(id) { container in
      var start: Timestamp?
      switch container.state {
      case .exited: return
      case .running(let since): start = since
      case .created: break
      }
      container.state = .exited(
        .init(code: code, startedAt: start, finishedAt: now, reason: code == 0 ? "Completed" : "Error", message: ""))
    }
    if let sandbox { onExit(sandbox, id) }
  }

  @discardableResult
  private func change(_ id: ContainerID, _ body: (inout ContainerStatus) -> Void) -> SandboxStatus? {
    for (index, sandbox) in sandboxes.enumerated() {
      guard let place = sandbox.containers.firstIndex(where: { $0.id == id }) else { continue }
      body(&sandboxes[index].containers[place])
      if let kubelet { world.act(as: kubelet.process) { kubelet.events.yield(RuntimeEvent(podUID: sandbox.podUID)) } }
      return sandboxes[index]
    }
    return nil
  }

  private func work() async throws { try await world.sleep(for: world.duration(.milliseconds(10) ... .seconds(1))) }
}

extension SimulatedRuntime: NodeRuntime {
  func recover() {
    let (stream, continuation) = AsyncStream<RuntimeEvent>.makeStream()
    (events, kubelet) = (stream, (world.current, continuation))
  }

  func pods() -> [SandboxStatus] { sandboxes }
  func pods(uid: String) -> [SandboxStatus] { sandboxes.filter { $0.podUID == uid } }

  func runPodSandbox(_ pod: SandboxConfiguration) async throws -> SandboxID {
    try await work()
    try checkDisk()
    lastID += 1
    let id = SandboxID(rawValue: String(lastID))
    sandboxes.append(
      SandboxStatus(
        id: id, podUID: pod.uid, podName: pod.name, podNamespace: pod.namespace, attempt: pod.attempt, isReady: true,
        createdAt: now, address: "10.\(number).\(lastID / 250).\(1 + lastID % 250)", containers: []))
    return id
  }

  func stopPodSandbox(_ id: SandboxID) async throws {
    try await work()
    stop(id)
  }

  func removePodSandbox(_ id: SandboxID) async throws {
    try await stopPodSandbox(id)
    sandboxes.removeAll { $0.id == id }
  }

  func createContainer(in sandbox: SandboxID, _ container: ContainerConfiguration) async throws -> ContainerID {
    try await work()
    try checkDisk()
    guard let index = sandboxes.firstIndex(where: { $0.id == sandbox && $0.isReady }) else {
      throw RuntimeError(.notFound, "the sandbox has stopped")
    }
    lastID += 1
    let id = ContainerID(rawValue: String(lastID))
    sandboxes[index].containers.append(
      ContainerStatus(
        id: id, name: container.name, attempt: container.attempt, backOffStep: container.backOffStep,
        imageReference: container.imageReference, imageID: container.imageReference, createdAt: now, state: .created,
        isStopping: false, resources: container.resources.specification))
    let place: Int = sandboxes[index].containers.count - 1
    sandboxes[index].containers[place].round = container.round
    sandboxes[index].containers[place].podResources = container.resources.podSpecification
    return id
  }

  func startContainer(_ id: ContainerID) async throws {
    try await work()
    let sandbox: SandboxStatus? = change(id) { container in
      container.state = .running(since: now)
      let behaviour: Behaviour = world.uptime < endOfFaults ? Behaviour(image: container.imageReference) : .sound
      starts[id] = (world.uptime, behaviour)
      if container.name == "task" {
        let code: Int = behaviour == .crashing ? pick(0, 0, 0, 1, 1, Behaviour.fatalCode) : 0
        world.after(behaviour == .slow ? .seconds(70) : world.duration(.seconds(1) ... .seconds(20))) {
          self.exit(id, code: code)
        }
      } else if behaviour == .crashing {
        world.after(world.duration(.seconds(1) ... .seconds(20))) { self.exit(id, code: 1) }
      } else if container.name == RestartRules.trigger, container.attempt < RestartRules.exits {
        world.after(world.duration(.milliseconds(10) ... .seconds(5))) { self.exit(id, code: RestartRules.code) }
      }
    }
    sandbox.map(onStart)
  }

  func stopContainer(_ id: ContainerID, timeout: Duration) {
    if let sandbox: SandboxStatus = change(id, { $0.isStopping = true }) {
      onStop(sandbox, failedProbes[id, default: 0] >= Behaviour.failureThreshold || failedHooks.contains(id))
    }
    world.after(min(timeout, world.duration(.milliseconds(100) ... .seconds(30)))) { self.exit(id, code: 143) }
  }

  func updateContainer(_ id: ContainerID, _ resources: ContainerConfiguration.Resources) {
    change(id) { ($0.resources, $0.podResources) = (resources.specification, resources.podSpecification) }
  }

  func removeContainer(_ id: ContainerID) {
    for index in sandboxes.indices { sandboxes[index].containers.removeAll { $0.id == id } }
  }

  /// Answers the probes and the hook of `Behaviour.newTemplate`.
  func run(
    _ command: [String], in id: ContainerID, timeout: Duration, outputLimit: Int
  ) async throws -> (end: ExecEnd, output: [UInt8]) {
    if command == ["setup"] {
      try await world.sleep(for: world.duration(.milliseconds(10) ... .seconds(3)))
      let fails: Bool = starts[id]?.behaviour == .badHook
      if fails { failedHooks.insert(id) } else { passedHooks.insert(id) }
      return (.exited(fails ? 1 : 0), [])
    }
    try checkDisk()
    var passes: Bool = world.uptime >= hungUntil[id] ?? .zero
    if command == ["alive"] {
      // The kubelet may act on a verdict much later.
      if case let count = failedProbes[id, default: 0], count < Behaviour.failureThreshold {
        failedProbes[id] = passes ? 0 : count + 1
      }
    } else if let (time, behaviour) = starts[id], world.uptime < endOfFaults {
      passes = passes && behaviour != .unready && (behaviour != .slow || world.uptime >= time + Behaviour.warmUp)
    }
    return (.exited(passes ? 0 : 1), [])
  }

  var memoryLeftForPods: Int64? {
    pressure.flatMap { world.uptime < $0.until && runningPods.count >= $0.pods ? 0 : nil }
  }

  func stopAllPods(grace: Duration) { for sandbox in sandboxes { stop(sandbox.id) } }
  func imageStatus(_ reference: String) -> Image? { Image(named: reference) }

  func pullImage(_ reference: String, secrets: [Value]) async throws -> Image {
    if Behaviour(image: reference) == .remote { try await world.sleep(for: Behaviour.warmUp) }
    return Image(named: reference)
  }

  // MARK: Containers have no processes, files or network here

  private var noProcess: RuntimeError { RuntimeError(.unavailable, "a simulated container has no process") }

  var version: String { "simulated://1" }
  var settings: RuntimeSettings { RuntimeSettings(root: "", images: ImageStore(root: ""), shimCommand: []) }
  var network: PodNetwork? { nil }
  var hostPorts: HostPortTable { HostPortTable(bridge: "") { _ in } }
  var outage: String? { nil }
  var features: Value { [:] }
  var imageDirectory: String { "" }
  var writesBesideImages: Bool { false }

  func streams(of id: ContainerID, _ request: ExecRequest) throws -> any RunningCommand { throw noProcess }
  func connect(to sandbox: SandboxID, port: UInt16) throws -> ByteStream { throw noProcess }
  func usage(of sandboxes: [SandboxStatus], now: Timestamp) -> RuntimeUsage { RuntimeUsage() }
  func logPath(_ id: ContainerID) -> String? { nil }
  func writtenSize(_ id: ContainerID) -> Disk.Size? { nil }
  func path(_ directory: String, in sandbox: SandboxID) -> String? { nil }
  func listImages() -> [Image] { [] }
  func networkProblem(podCIDRs: [CIDR]) -> String? { nil }
  func missingPlugins() -> String? { nil }
  func reconnectPods() {}
  func beginShutdown() {}
  func shutDown() {}
  func setPodMTU(_ mtu: UInt32) {}
  func closeHostPorts(ofPod uid: String, except wanted: [HostPort]) {}
  func process(in sandbox: SandboxID) -> Int32? { nil }
  func updateNodeLimits() {}
  func garbageCollectImages(_ rules: ImageGarbageCollection) -> Int { 0 }
  func removeUnusedImages(bytes: Int64, minimumAge: Duration) -> Int { 0 }
  func files(of id: ContainerID) -> [String] { [] }
  func diskUsage(of id: ContainerID) -> Disk.Size { Disk.Size() }
}
