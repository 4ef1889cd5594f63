import HTTPServer
import Images
import KubeAPI
import Linux
import Primitives

/// What runs pods' containers: the part of Kubernetes' Container Runtime Interface that the agent uses.
///
/// The verbs, their order and their meaning are CRI's (`runtime.v1`), so that a daemon that serves CRI
/// can stand in for ``CrunRuntime``: a *sandbox* is a pod's shared environment (network address,
/// hostname, IPC) and lives as long as the pod; *containers* come and go in it, each start being a new
/// container with a higher attempt number. Differences from CRI: names are Swift's, ids are typed,
/// and what a pod's lifecycle decides from comes in one call (``pods()``) without a round trip.
///
/// All calls are idempotent where CRI's are: stopping what has stopped and removing what is gone
/// succeed.
public protocol ContainerRuntime: Sendable {
  /// For the Node's `containerRuntimeVersion`: `crun://1.8.1`.
  var version: String { get }

  /// Creates and starts a pod's sandbox, network included.
  func runPodSandbox(_ configuration: SandboxConfiguration) async throws -> SandboxID
  /// Ends all containers of the sandbox at once (SIGKILL) and gives its network back. Its records and
  /// its containers' stay.
  func stopPodSandbox(_ id: SandboxID) async throws
  /// Removes the sandbox and its containers with all that they occupy, stopping them if necessary.
  func removePodSandbox(_ id: SandboxID) async throws

  /// Prepares a container; nothing runs yet.
  func createContainer(
    in sandbox: SandboxID, _ configuration: ContainerConfiguration
  ) async throws -> ContainerID
  /// Starts a prepared container. One that can't be started has then ended with code 128 and reason
  /// `StartError`, and the error is thrown too.
  func startContainer(_ id: ContainerID) async throws
  /// Asks a container to stop (its stop signal) and returns; the runtime kills it once `timeout` has
  /// passed, whether or not the agent still runs.
  func stopContainer(_ id: ContainerID, timeout: Duration) async throws
  /// Gives a running container other limits; it isn't restarted.
  func updateContainer(_ id: ContainerID, _ resources: ContainerConfiguration.Resources) async throws
  /// Removes an ended container and its files.
  func removeContainer(_ id: ContainerID) async throws

  /// Runs a program in a container beside its own. Without a command, joins the container's own streams.
  ///
  /// - Throws: ``RuntimeError`` with code `notFound` if the container doesn't run.
  func streams(of id: ContainerID, _ request: ExecRequest) async throws -> any RunningCommand
  /// Runs a program in a container and collects the first `outputLimit` bytes that it prints.
  ///
  /// - Throws: ``ExecTimeout``, and what ``streams(of:_:)`` throws.
  func run(
    _ command: [String], in id: ContainerID, timeout: Duration, outputLimit: Int
  ) async throws -> (end: ExecEnd, output: [UInt8])
  /// Connects to a TCP port on the loopback inside of a sandbox.
  func connect(to sandbox: SandboxID, port: UInt16) async throws -> ByteStream

  /// All sandboxes with their containers, as last heard of; costs no I/O.
  func pods() -> [SandboxStatus]
  /// The sandboxes of one pod, oldest first.
  func pods(uid: String) -> [SandboxStatus]

  /// What these sandboxes and their containers have used; what can't be told is left out.
  func usage(of sandboxes: [SandboxStatus], now: Timestamp) async -> RuntimeUsage

  /// Where a container's log is written.
  func logPath(_ id: ContainerID) -> String?
  /// How much a container has written outside of volumes. Blocks on the disk.
  func writtenSize(_ id: ContainerID) -> Disk.Size?
  /// The path by which the agent reaches a directory as a sandbox sees it, with the sandbox's memory volumes. Nil if
  /// the sandbox doesn't run. Blocks on the disk.
  func path(_ directory: String, in sandbox: SandboxID) -> String?

  /// The image of a reference, or nil if the node hasn't got it.
  func imageStatus(_ reference: String) async throws -> Image?
  func listImages() async throws -> [Image]
  /// Gets an image from its registry; one that somebody brought to this node is taken as it is.
  ///
  /// - Parameter secrets: those of registries that the pod names.
  /// - Throws: ``ImageError``.
  func pullImage(_ reference: String, secrets: [Value]) async throws -> Image

  /// Changes that the agent did not ask for, and those it did; for one consumer.
  var events: AsyncStream<RuntimeEvent> { get }
}

/// Something happened to a pod's sandbox or containers: look again.
public struct RuntimeEvent: Sendable, Hashable {
  /// The pod's uid.
  public var podUID: String

  package init(podUID: String) { self.podUID = podUID }
}

/// The runtime's name for a sandbox. Stable over restarts of the agent.
public struct SandboxID: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  public var rawValue: String
  public init(rawValue: String) { self.rawValue = rawValue }
  public var description: String { rawValue }
}

/// The runtime's name for a container. Stable over restarts of the agent.
public struct ContainerID: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  public var rawValue: String
  public init(rawValue: String) { self.rawValue = rawValue }
  public var description: String { rawValue }
}

/// A pod's shared environment, as asked for.
public struct SandboxConfiguration: Sendable, Equatable {
  public enum Network: String, Sendable {
    /// A network namespace of the pod's own, with an address.
    case pod
    /// The node's network.
    case host
  }
  public struct HostAlias: Sendable, Equatable {
    public var address: String
    public var names: [String]
    public init(address: String, names: [String]) {
      self.address = address
      self.names = names
    }
  }
  /// Paths on the node below which what containers mount is to show there, too.
  public var sharedPaths: [String] = []
  /// A directory on the node that becomes a file system in memory for as long as the sandbox lives.
  public struct MemoryVolume: Sendable, Equatable {
    public var path: String
    /// Its limit; nil is the kernel's default, half of the memory.
    public var sizeBytes: Int64?
    /// The page size of a hugetlbfs; nil for a tmpfs.
    public var hugePageBytes: Int64?
    public init(path: String, sizeBytes: Int64?, hugePageBytes: Int64? = nil) {
      self.hugePageBytes = hugePageBytes
      self.path = path
      self.sizeBytes = sizeBytes
    }
  }

  /// The node's user and group ids that stand for a pod's ids 0 through 65535.
  public struct UserNamespace: Sendable, Equatable {
    public static let length: UInt32 = 65_536
    /// The pod's root, as the node sees it.
    public var firstHostID: UInt32
    public init(firstHostID: UInt32) { self.firstHostID = firstHostID }
  }

  public var name: String
  public var namespace: String
  public var uid: String
  /// The pod's labels and annotations, for network plug-ins and runtime handlers.
  public var labels: [String: String] = [:]
  public var annotations: [String: String] = [:]
  /// Nil for the node's users. Otherwise all containers join it, and all their mounts are idmapped.
  public var userNamespace: UserNamespace?
  /// Zero for the pod's first sandbox, then one more for each that replaced a lost one.
  public var attempt = 0
  public var hostname = ""
  /// The domain in which others find the pod by its host name; empty for none.
  public var domain = ""
  /// Whether the kernel is told the host name with its domain.
  public var usesFullHostname = false
  public var network = Network.pod
  public var usesHostIPC = false
  public var usesHostPID = false
  /// Whether all containers see each other's processes, and may signal them.
  public var sharesProcesses = false
  /// Which of the runtime's ways to run containers is meant; empty for the usual one.
  public var runtimeHandler = ""
  /// Whether one of its containers is privileged.
  public var isPrivileged: Bool = false
  /// Its containers' logs lie below this.
  public var logDirectory: String = ""
  /// The content of the containers' `/etc/resolv.conf`.
  public var resolverConfiguration = ""
  public var hostAliases: [HostAlias] = []
  public var memoryVolumes: [MemoryVolume] = []
  /// Kernel parameters of the pod's own namespaces, by name.
  public var sysctls: [String: String] = [:]
  /// Ports of the node that lead to the pod.
  public var hostPorts: [HostPort] = []
  /// How long its containers may take to stop where no agent knows the pod; nil for as long as the node allows.
  public var graceSeconds: Int64?
  /// For its ``ShutdownStage`` where no agent knows the pod.
  public var isCritical: Bool = false

  public init(name: String, namespace: String, uid: String) {
    self.name = name
    self.namespace = namespace
    self.uid = uid
  }

  /// The host name with its domain, if it has one.
  public var fullHostname: String { domain.isEmpty ? hostname : "\(hostname).\(domain)" }
}

/// One container, as asked for.
public struct ContainerConfiguration: Sendable, Equatable {
  /// Who sees what is mounted below a volume while a container runs. The raw values are Kubernetes' words.
  public enum MountPropagation: String, Sendable {
    /// Each side its own.
    case separate = "None"
    /// The container sees the node's.
    case fromNode = "HostToContainer"
    /// Each sees the other's.
    case both = "Bidirectional"
  }
  public struct Mount: Sendable, Equatable {
    /// A file or directory on the node.
    public var source: String
    /// What of `source` is mounted, relative to it; empty for all. What is missing is made.
    public var part: String
    /// Where the container sees it.
    public var target: String
    public var isReadOnly: Bool
    /// Whether what is mounted below `source` is read-only, too, where `isReadOnly` is set.
    public var isReadOnlyBelow: Bool
    public var propagation: MountPropagation
    /// Further flags of the mount, such as `noexec`.
    public var options: [String] = []
    /// The image whose files take the place of `source`. It must have `part`.
    public var image: Image?
    public init(
      source: String, part: String = "", target: String, isReadOnly: Bool, isReadOnlyBelow: Bool = false,
      propagation: MountPropagation = .separate
    ) {
      self.source = source
      self.part = part
      self.target = target
      self.isReadOnly = isReadOnly
      self.isReadOnlyBelow = isReadOnlyBelow
      self.propagation = propagation
    }
  }
  /// A device of the node that the container may open.
  public struct Device: Sendable, Equatable {
    /// A device node, a link to one, or a directory of them.
    public var hostPath: String
    public var containerPath: String
    /// Letters of `rwm`: read, write, mknod.
    public var permissions: String
    public init(hostPath: String, containerPath: String, permissions: String) {
      self.hostPath = hostPath
      self.containerPath = containerPath
      self.permissions = permissions
    }
  }
  /// Limits; nil means none.
  public struct Resources: Sendable, Equatable {
    /// Weight among others, 1024 for one CPU requested.
    public var cpuShares: Int64?
    /// Microseconds of CPU per 100 ms.
    public var cpuQuota: Int64?
    /// The period in which the kernel enforces the quota, in microseconds.
    var cpuPeriod: Int64 = 100_000
    public var memoryLimitBytes: Int64?
    /// Bytes by page size as cgroups spell it: `2MB`, `1GB`.
    public var hugePageLimits: [String: Int64] = [:]
    /// Who is killed first when memory runs out, -1000 through 1000.
    public var oomScoreAdjustment: Int64?
    /// The `resources` of the manifest that all this follows from.
    public var specification: Value = [:]
    /// The pod's `spec.resources`, which hold for all its containers together.
    public var podSpecification: Value = [:]
    /// See ``summedLimits(of:)``.
    public var summedLimits: Value = [:]
    public init() {}

    /// The weight that follows from a container's `resources`.
    public static func cpuShares(_ specification: Value) -> Int64 {
      let (limits, requests) = (specification["limits"], specification["requests"])
      let cpu = requests["cpu"].quantity ?? limits["cpu"].quantity
      // 1024 shares are one CPU; the kernel takes 2 through 262,144.
      return max(2, min(max(0, cpu?.milliValue ?? 0), 256_000) * 1024 / 1000)
    }
  }
  public struct Security: Sendable, Equatable {
    public var userID: Int64?
    public var groupID: Int64?
    public var supplementalGroups: [Int64] = []
    /// Whether the groups that list the user in the image's `/etc/group` count, too.
    public var joinsGroupsOfImage = true
    /// Refuse to start as user 0.
    public var mustNotBeRoot = false
    public var isPrivileged = false
    public var hasReadOnlyRoot = false
    public var allowsPrivilegeEscalation = true
    /// Whether the kernel refuses calls that reach out of the container.
    public var filtersSystemCalls = false
    /// Which calls the kernel refuses instead: the part `linux.seccomp` of an OCI configuration.
    public var systemCallProfile: Value?
    /// The name of an AppArmor profile that the kernel has loaded, ``AppArmorProfile/unconfined``, or
    /// ``AppArmorProfile/name`` for the runtime's default. Nil is that default where the machine has AppArmor.
    public var appArmorProfile: String?
    /// `procMount: Unmasked`: nothing in `/proc` and `/sys` is hidden or made read-only.
    public var hasUnmaskedProc: Bool = false
    /// Without the prefix `CAP_`; `ALL` stands for all.
    public var addedCapabilities: [String] = []
    public var droppedCapabilities: [String] = []
    public init() {}
  }

  public var name: String
  /// Zero for the first run, then one more for each restart.
  public var attempt = 0
  /// Which step of the back-off led to this attempt; the lifecycle's, kept with the container.
  public var backOffStep = 0
  /// How often all containers of the pod were restarted before; likewise.
  public var round: Int = 0
  public var image: Image
  /// The reference as the pod gave it.
  public var imageReference: String
  /// Replaces the image's entrypoint; with it the image's command doesn't count either.
  public var command: [String]?
  /// Replaces the image's command.
  public var arguments: [String]?
  public var workingDirectory: String?
  public var environment: [(name: String, value: String)] = []
  public var mounts: [Mount] = []
  public var devices: [Device] = []
  /// Fully qualified names of the Container Device Interface: `vendor.com/class=name`.
  public var cdiDevices: [String] = []
  /// From device plug-ins, for the runtime and its hooks.
  public var annotations: [String: String] = [:]
  /// The container whose processes it sees and may signal; nil for processes of its own.
  public var processNamespace: ContainerID?
  public var resources = Resources()
  public var security = Security()
  /// Whether it gets a standard input that clients can be attached to.
  public var hasInput = false
  /// Whether its input ends with the first client's.
  public var closesInputOnce = false
  public var hasTerminal = false
  /// Where the container sees the file whose text becomes its termination message.
  public var terminationMessagePath = "/dev/termination-log"
  /// Whether the end of its log stands in for that text where it fails without any.
  public var speaksByLog = false
  /// Where on the node its log goes, in the CRI's format.
  public var logPath = ""

  public init(name: String, image: Image, imageReference: String) {
    self.name = name
    self.image = image
    self.imageReference = imageReference
  }

  public static func == (a: Self, b: Self) -> Bool {
    a.name == b.name && a.attempt == b.attempt && a.backOffStep == b.backOffStep && a.round == b.round
      && a.image == b.image && a.imageReference == b.imageReference && a.command == b.command
      && a.arguments == b.arguments && a.workingDirectory == b.workingDirectory
      && a.environment.elementsEqual(b.environment, by: ==) && a.mounts == b.mounts
      && a.processNamespace == b.processNamespace
      && a.devices == b.devices && a.cdiDevices == b.cdiDevices && a.annotations == b.annotations
      && a.resources == b.resources && a.security == b.security
      && a.hasInput == b.hasInput && a.closesInputOnce == b.closesInputOnce
      && a.hasTerminal == b.hasTerminal && a.terminationMessagePath == b.terminationMessagePath
      && a.speaksByLog == b.speaksByLog && a.logPath == b.logPath
  }
}

/// A sandbox, as it is.
public struct SandboxStatus: Sendable, Equatable {
  public var id: SandboxID
  public var podUID: String
  public var podName: String
  public var podNamespace: String
  public var attempt: Int
  /// Whether containers can run in it. A sandbox that was lost never becomes ready again.
  public var isReady: Bool
  public var createdAt: Timestamp
  /// The pod's address; nil with the node's network.
  public var address: String?
  /// That of the other family, in a dual-stack cluster.
  public var secondAddress: String?
  public var addresses: [String] { [address, secondAddress].compactMap { $0 } }
  /// All attempts of all containers that were not removed, oldest first.
  public var containers: [ContainerStatus]

  public var hasRunningContainers: Bool { containers.contains { if case .running = $0.state { true } else { false } } }

  public init(
    id: SandboxID, podUID: String, podName: String, podNamespace: String, attempt: Int,
    isReady: Bool, createdAt: Timestamp, address: String?, secondAddress: String? = nil, containers: [ContainerStatus]
  ) {
    self.id = id
    self.podUID = podUID
    self.podName = podName
    self.podNamespace = podNamespace
    self.attempt = attempt
    self.isReady = isReady
    self.createdAt = createdAt
    self.address = address
    self.secondAddress = secondAddress
    self.containers = containers
  }
}

/// A container, as it is.
public struct ContainerStatus: Sendable, Equatable {
  public enum State: Sendable, Equatable {
    case created
    case running(since: Timestamp)
    case exited(Exit)
  }
  /// How a container ended.
  public struct Exit: Sendable, Equatable {
    /// 128 and the signal's number if a signal ended it.
    public var code: Int
    /// Nil if it never ran.
    public var startedAt: Timestamp?
    public var finishedAt: Timestamp
    /// `Completed`, `Error`, `OOMKilled`, `StartError` or `Unknown`.
    public var reason: String
    /// The container's own termination message, or why it couldn't start.
    public var message: String
    public init(
      code: Int, startedAt: Timestamp?, finishedAt: Timestamp, reason: String, message: String
    ) {
      self.code = code
      self.startedAt = startedAt
      self.finishedAt = finishedAt
      self.reason = reason
      self.message = message
    }
  }
  public var id: ContainerID
  public var name: String
  public var attempt: Int
  public var backOffStep: Int
  public var round: Int = 0
  public var imageReference: String
  /// Repository and digest, for the pod's status.
  public var imageID: String
  public var createdAt: Timestamp
  public var state: State
  /// Whether it was asked to stop.
  public var isStopping: Bool
  /// Whether the node's shutdown ended it. Its exit code is never 0 then.
  public var isInterrupted: Bool = false
  /// The `resources` of the manifest that it has; nil if that was never noted.
  public var resources: Value?
  /// The same for the pod's `spec.resources`.
  public var podResources: Value?
  /// Who its first process runs as, in the form of a container status; nil if that was never noted.
  public var user: Value?
  public var runtimeName: String = "crun"
  /// For the pod's status, where log shippers and security agents read it.
  public var qualifiedID: String { "\(runtimeName)://\(id)" }

  public init(
    id: ContainerID, name: String, attempt: Int, backOffStep: Int, imageReference: String,
    imageID: String, createdAt: Timestamp, state: State, isStopping: Bool, resources: Value? = nil
  ) {
    self.id = id
    self.name = name
    self.attempt = attempt
    self.backOffStep = backOffStep
    self.imageReference = imageReference
    self.imageID = imageID
    self.createdAt = createdAt
    self.state = state
    self.isStopping = isStopping
    self.resources = resources
  }
}

/// Why the runtime could not do what was asked.
public struct RuntimeError: CausedError, Sendable, CustomStringConvertible {
  public enum Code: Hashable, Sendable {
    /// No such sandbox or container, or one that has ended.
    case notFound
    /// The machine lacks a program, a privilege or a kernel feature.
    case unavailable
    /// The configuration can't be run: an unknown user, a bad path.
    case invalidConfiguration
    /// The container couldn't be started.
    case startFailed
    case network
    case system
  }
  public var code: Code
  public var message: String
  public var cause: (any Error)?
  public init(_ code: Code, _ message: String) {
    self.code = code
    self.message = message
  }
  public var description: String { message }
}
