import Glibc
import Images
import KubeAPI
import KubeClient
import Linux
import Logging
import NIOCore
import NIOPosix
import Primitives
import Synchronization

/// Runs pods as Linux containers with crun, one ``Shim`` per pod.
///
/// Everything that matters lies on disk, in the sandboxes' directories (``SandboxFiles``), and in the
/// shims: this object is a cache of it with the connections to the shims. ``recover()`` builds it anew,
/// so that an agent can go and another come while pods run.
///
/// ```
///  agent ── CrunRuntime ──socket── shim (pod A) ── crun ── containers
///                      └──socket── shim (pod B) ── crun ── containers
/// ```
///
/// Blocking work (files, processes, unpacking) runs on a small pool of threads of its own.
public final class CrunRuntime: ContainerRuntime {
  public struct Settings: Sendable {
    /// Where sandboxes and crun's state live. On a file system that can carry overlay mounts.
    public var root: String
    public var images: ImageStore
    public var registries = RegistrySettings()
    /// The command that runs a shim; the sandbox's directory is appended. Its program must also be a ``ShimForkServer``.
    public var shimCommand: [String]
    /// The addresses for this node's pods; nil for no bridge.
    public var podCIDR: CIDR?
    /// The plug-ins that connect pods instead. With neither, pods have only their loopback.
    public var cni: CNISettings?
    /// Those of the other family, in a dual-stack cluster.
    public var secondPodCIDR: CIDR?
    /// The name of the bridge, at most 15 bytes.
    public var bridge = "martlet0"
    /// The addresses of services, to be routed to the bridge.
    public var serviceBlocks: [CIDR] = []
    /// The link with this address carries the traffic to other nodes, and so limits the pods' MTU.
    public var nodeAddress: IPAddress?
    /// The cgroup below which all pods' cgroups lie.
    public var cgroupParent = "/martlet"
    public var limits: NodeLimits = NodeLimits()
    /// The period in which the kernel enforces CPU limits, in microseconds.
    public var cpuPeriod: Int64 = 100_000
    public var logRotation: ContainerLog.Rotation = ContainerLog.Rotation()

    public init(root: String, images: ImageStore, shimCommand: [String]) {
      self.root = root
      self.images = images
      self.shimCommand = shimCommand
    }
  }

  enum Limits {
    /// Threads for blocking work: enough to start pods while a layer is unpacked.
    static let threads = 4
    /// How long a shim may take to come up, in milliseconds. On a slow machine a retry would be no faster.
    static let shimStartMilliseconds: Int32 = 60_000
    /// How long the start of the agent waits for what a shim says of its containers.
    static let answer: Duration = .seconds(2)
    /// How long it waits for a shim to write damaged records again.
    static let restoration: Duration = .seconds(20)
    /// How long a shim may take to end its containers, in milliseconds.
    static let shimEndMilliseconds: Int32 = 20_000
    /// How often in a minute a sandbox gets another shim. With more, something in it kills them.
    static let replacements = 10
  }

  public var version: String { "crun://" + (crun.version ?? "unknown") }
  public let events: AsyncStream<RuntimeEvent>
  private let eventSink: AsyncStream<RuntimeEvent>.Continuation

  public let settings: Settings
  /// Searched for each new pod, as by the trials, since the operator may have removed a broken crun from the `PATH`.
  var crunPath: String { Executable.find("crun") ?? firstCrunPath }
  private let firstCrunPath: String
  let cgroups: Cgroups
  public let network: PodNetwork?
  let plugins: CNINetwork
  public let hostPorts: HostPortTable
  private let puller: ImagePuller
  let logger: Logger
  private let threads: NIOThreadPool
  let group: any EventLoopGroup
  let reaper = ChildReaper()
  let shims: ShimLauncher
  let state = Mutex(State())

  struct State {
    var sandboxes: [SandboxID: Sandbox] = [:]
    var owners: [ContainerID: SandboxID] = [:]
    var isShuttingDown: Bool = false
    var crun: CrunFeatures = (try? CrunFeatures.ask()) ?? CrunFeatures(output: "")
    var trials: MachineTrials = MachineTrials()
    /// The keys of `sandboxes` by their pods' uids.
    private var sandboxesByPod: [String: Set<SandboxID>] = [:]

    mutating func add(_ sandbox: Sandbox, as id: SandboxID) {
      sandboxes[id] = sandbox
      sandboxesByPod[sandbox.record.uid, default: []].insert(id)
      for container in sandbox.containers.keys { owners[container] = id }
    }

    mutating func remove(_ id: SandboxID) {
      guard let sandbox = sandboxes.removeValue(forKey: id) else { return }
      sandboxesByPod[sandbox.record.uid]?.remove(id)
      if sandboxesByPod[sandbox.record.uid]?.isEmpty == true { sandboxesByPod[sandbox.record.uid] = nil }
      for container in sandbox.containers.keys { owners[container] = nil }
    }

    func sandboxes(ofPod uid: String) -> [Sandbox] { sandboxesByPod[uid]?.compactMap { sandboxes[$0] } ?? [] }
  }

  struct Sandbox {
    var record: SandboxRecord
    var isReady: Bool
    /// Nil once the shim has ended.
    var client: ShimClient?
    var shim: ProcessIdentity?
    /// Set once it is to end: its shim is not replaced any more.
    var isEnding = false
    /// When its shim was replaced lately.
    var replacements: [ContinuousClock.Instant] = []
    var containers: [ContainerID: (record: ContainerRecord, state: ContainerState)] = [:]
    /// The containers that had not ended when a shutdown of the node began.
    var interrupted: Set<ContainerID> = []
  }

  /// Checks that the machine has what it takes.
  ///
  /// - Throws: ``RuntimeError`` with code `unavailable`, naming what is missing and what to do.
  public init(_ settings: Settings, group: any EventLoopGroup, logger: Logger) throws {
    guard geteuid() == 0 else {
      throw RuntimeError(
        .unavailable, "running containers needs root: start this as root (or with sudo)")
    }
    guard let crun = Executable.find("crun") else {
      throw RuntimeError(.unavailable, "crun is not installed: apt-get install crun")
    }
    self.settings = settings
    self.logger = logger
    self.group = group
    firstCrunPath = crun
    shims = ShimLauncher(command: settings.shimCommand)
    cgroups = Cgroups.detectOrMount()
    if cgroups == .none {
      guard settings.limits == NodeLimits() else {
        throw RuntimeError(
          .unavailable, "--system-reserved, --kube-reserved and --pod-max-pids need cgroups in \(Cgroups.root)")
      }
      logger.warning(
        "{path} has no cgroups that can be written: containers get no metrics, and those with limits are refused",
        metadata: ["path": "\(Cgroups.root)"])
    }
    network = settings.podCIDR.map {
      PodNetwork(
        .init(
          block: $0, bridge: settings.bridge, services: settings.serviceBlocks, nodeAddress: settings.nodeAddress,
          secondBlock: settings.secondPodCIDR))
    }
    plugins = CNINetwork(settings.cni, directory: settings.root + "/cni", logger: logger)
    hostPorts = HostPortTable(bridge: settings.bridge)
    puller = ImagePuller(store: settings.images, settings: settings.registries, logger: logger)
    threads = NIOThreadPool(numberOfThreads: Limits.threads)
    // The consumer looks at everything again at each event: if it is slow, one is enough.
    (events, eventSink) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(4_096))
    do {
      try Disk.makeDirectories(sandboxesDirectory, mode: 0o700, isDurable: true)
    } catch {
      throw RuntimeError(.system, error.description)
    }
    threads.start()
  }

  /// Closes the connections; pods run on.
  public func shutDown() async {
    let clients = state.withLock { state in
      let clients = state.sandboxes.values.compactMap(\.client)
      for id in state.sandboxes.keys { state.sandboxes[id]?.client = nil }
      return clients
    }
    for client in clients { client.close() }
    eventSink.finish()
    try? await threads.shutdownGracefully()
    shims.shutDown()
  }

  var sandboxesDirectory: String { settings.root + "/sandboxes" }
  func directory(_ id: SandboxID) -> String { "\(sandboxesDirectory)/\(id)" }

  /// Runs blocking work on the pool. A cancelled task waits for it too: half a sandbox, or half of its
  /// removal, is worth less than the time it takes to finish.
  func blocking<Result: Sendable>(
    _ work: @escaping @Sendable () throws -> Result
  ) async throws -> Result {
    try await withCheckedThrowingContinuation { continuation in
      threads.submit { state in
        switch state {
        case .active: continuation.resume(with: Swift.Result { try work() })
        case .cancelled:
          continuation.resume(throwing: RuntimeError(.unavailable, "the runtime is shutting down"))
        }
      }
    }
  }

  func notify(_ uid: String) { eventSink.yield(RuntimeEvent(podUID: uid)) }

  static func newID() -> String {
    var random = SystemRandomNumberGenerator()
    return (0..<4).map { _ in
      let text = String(random.next() as UInt64, radix: 16)
      return String(repeating: "0", count: 16 - text.count) + text
    }.joined()
  }

  // MARK: Status

  public func pods() -> [SandboxStatus] { sandboxes(ofPod: nil) }

  public func pods(uid: String) -> [SandboxStatus] { sandboxes(ofPod: uid) }

  private func sandboxes(ofPod uid: String?) -> [SandboxStatus] {
    state.withLock { state in
      // A pod's newest one is last. By its number first: clocks are set back.
      (uid.map { state.sandboxes(ofPod: $0) } ?? Array(state.sandboxes.values)).map(Self.status).sorted {
        ($0.attempt, $0.createdAt, $0.id.rawValue) < ($1.attempt, $1.createdAt, $1.id.rawValue)
      }
    }
  }

  public func logPath(_ id: ContainerID) -> String? {
    state.withLock { state in
      state.owners[id].flatMap { state.sandboxes[$0]?.containers[id]?.record.logPath }
    }
  }

  public func writtenPath(_ id: ContainerID) -> String? {
    state.withLock { $0.owners[id] }.map { SandboxFiles.container(directory($0), id) + "/upper" }
  }

  public func path(_ directory: String, in sandbox: SandboxID) -> String? {
    state.withLock { state in state.sandboxes[sandbox].flatMap { $0.isReady ? $0.shim : nil } }?.path(directory)
  }

  private static func status(_ sandbox: Sandbox) -> SandboxStatus {
    let record = sandbox.record
    let containers = sandbox.containers.map { id, container in
      // A shim of an earlier release reports the exit code as it is.
      container.record.status(sandbox.interrupted.contains(id) ? container.state.interrupted : container.state)
    }
    return SandboxStatus(
      id: record.id, podUID: record.uid, podName: record.name, podNamespace: record.namespace,
      attempt: record.attempt, isReady: sandbox.isReady, createdAt: record.createdAt,
      address: record.address?.description, secondAddress: record.secondAddress?.description,
      containers: containers.sorted {
        ($0.createdAt, $0.id.rawValue) < ($1.createdAt, $1.id.rawValue)
      })
  }

  // MARK: Images

  public func imageStatus(_ reference: String) async throws -> Image? {
    let images = settings.images
    return try await blocking { try images.find(reference) }
  }

  public func listImages() async throws -> [Image] {
    let images = settings.images
    return try await blocking { try images.list() }
  }

  public func pullImage(_ reference: String, secrets: [Value]) async throws -> Image {
    if let image = try await imageStatus(reference)?.asFinalImport(of: reference) { return image }
    guard let name = ImageName(reference) else {
      throw ImageError(.invalidReference, "couldn't parse image name \"\(reference)\"")
    }
    return try await puller.pull(name, credentials: secrets.flatMap(RegistryCredential.read))
  }

  // MARK: The shims' news

  /// Connects to the shim of a sandbox and follows its events.
  func connect(_ record: SandboxRecord) async throws -> ShimClient {
    let id = record.id
    let uid = record.uid
    return try await ShimClient.connect(
      directory: directory(id), group: group,
      onEvent: { [weak self] container, new in
        guard let self else { return }
        state.withLock { state in
          state.sandboxes[id]?.containers[container]?.state = new
        }
        notify(uid)
      },
      onEnd: { [weak self] in self?.shimHasEnded(id) })
  }

  /// Call this once a sandbox has its client, since an earlier end of the connection was ignored.
  func noticeEarlyEnd(of client: ShimClient, in id: SandboxID) { if client.hasEnded { shimHasEnded(id) } }

  /// A shim's connection has ended. If nobody asked it to end, it is replaced, or else the sandbox is lost.
  private func shimHasEnded(_ id: SandboxID) {
    let lost: SandboxRecord? = state.withLock { state in
      guard let sandbox = state.sandboxes[id], sandbox.client != nil else { return nil }
      state.sandboxes[id]?.client = nil
      return sandbox.isReady ? sandbox.record : nil
    }
    guard let lost else { return }
    Task {
      do {
        try await replaceShim(of: lost)
      } catch let error as RuntimeError where error.code == .unavailable {
        // This agent is ending. The next one replaces it.
        return
      } catch {
        logger.warning(
          "the shim of pod {namespace}/{pod} is gone; its sandbox is lost: {error}",
          metadata: ["namespace": "\(lost.namespace)", "pod": "\(lost.name)", "error": "\(error)"])
        await abandon(lost)
      }
      notify(lost.uid)
    }
  }

  /// Cleans up after a shim that died, and records its containers as ended.
  func abandon(_ record: SandboxRecord) async {
    let shim = state.withLock { state in
      state.sandboxes[record.id]?.isEnding = true
      return state.sandboxes[record.id]?.shim
    }
    try? await blocking { [self] in
      shim?.end()
      shims.cleanUp(directory(record.id))
    }
    state.withLock { state in
      state.sandboxes[record.id]?.isReady = false
      guard let containers = state.sandboxes[record.id]?.containers else { return }
      for (id, container) in containers {
        state.sandboxes[record.id]?.containers[id]?.state = lastState(
          record.id, id, container.state)
      }
    }
    unlink(SandboxFiles.shim(directory(record.id)))
    await releaseNetwork(record)
  }

  /// How a container ended whose shim is gone: what the shim wrote last, or that nobody knows.
  func lastState(
    _ sandbox: SandboxID, _ id: ContainerID, _ known: ContainerState
  ) -> ContainerState {
    let path = SandboxFiles.status(SandboxFiles.container(directory(sandbox), id))
    var last = (try? Disk.readJSON(path)).flatMap { ContainerState($0) } ?? known
    if case .running(let since) = last.state {
      last.state = .exited(
        ContainerStatus.Exit(
          code: 137, startedAt: since, finishedAt: .wallClock(), reason: "ContainerStatusUnknown",
          message: "the shim exited before the container; the container's exit code is not known"))
      // The next agent shall tell the same.
      try? Disk.write(last.json, to: path)
    }
    return last
  }

  /// Removes the bridge and the pods' common cgroup, once no pod is left there.
  public func removeSharedParts() {
    network?.removeBridgeIfUnused()
    cgroups.removeRootIfEmpty(settings.cgroupParent)
  }

  func releaseNetwork(_ record: SandboxRecord) async {
    await plugins.release(record.id)
    guard let network, let address = record.address else { return }
    await hostPorts.close(record.id)
    network.detach(record.id)
    network.release(address)
  }
}
