import Foundation
import KubeAPI
import Linux
import Logging
import PluginRPC

/// What the device manager needs of the node agent.
public protocol DeviceHost: Sendable {
  /// The pods that haven't ended, static ones too.
  func activePods() async -> [Value]
  func hold(ofPod uid: String) async -> DeviceHold
  /// Signals that the Node's status is out of date, and that the pods' statuses may be too.
  func devicesChanged()
  /// Records a warning about the Node.
  func warnOfDevices(reason: String, message: String)
}

/// Whether a pod still needs its devices.
public enum DeviceHold: Sendable {
  case lasting
  /// The scheduler may already count the devices as free, but containers may still use them.
  case ending
  case ended
}

/// kubelet's side of the device plug-in protocol: the shell around ``DeviceLedger``.
///
/// A plug-in registers a resource, such as `nvidia.com/gpu`, and streams its devices. A pod gets devices when it is
/// admitted. They are in the checkpoint before a container sees them, so a restarted agent can't assign them again.
/// Allocations wait for each other only if they are for the same resource.
public actor DeviceManager: PluginHandler {
  enum Limits {
    static let resources: Int = 256
    /// The maximum devices of one resource. Plug-ins that share out GPU memory list one device for each MiB.
    static let devices: Int = 1 << 20
    /// One container's response to Allocate, or one claim's to NodePrepareResources, which the checkpoint holds.
    static let accessBytes: Int = 256 << 10
    static let checkpointBytes: Int = 256 << 20
    /// The devices of one resource that a container's status lists.
    static let healthEntries: Int = 256
    /// How long a plug-in may take to answer after it has registered.
    static let connection: Duration = .seconds(10)
    /// The timeout of all other calls to a plug-in. It is kubelet's timeout for PreStartContainer.
    static let call: Duration = .seconds(30)
    /// How long new pods wait for a plug-in that has gone, or hasn't noticed the agent's restart yet.
    static let reconnection: Duration = .seconds(30)
    /// How long the devices of such a plug-in stay in the Node's capacity, as in kubelet.
    static let withdrawal: Duration = .seconds(300)
    /// How long a pod waits for another pod's allocation before an event says so.
    static let turn: Duration = .seconds(5)
  }

  private struct Connection {
    let plugin: DevicePlugin
    /// Receives the lists of devices. Once cancelled, it changes nothing.
    let watch: Task<Void, Never>
  }

  private let directory: String
  private var checkpoint: CheckpointFile
  /// The other source of devices, whose results this manager passes on to containers, statuses and exporters.
  public nonisolated let claims: ClaimManager?
  /// Maps the socket path that a plug-in reports to the real path on this node.
  private let resolve: @Sendable (String) -> String
  private let logger: Logger
  private(set) var host: (any DeviceHost)?
  var ledger: DeviceLedger = DeviceLedger()
  private var connections: [String: Connection] = [:]
  /// When each resource lost its plug-in's device list. The entry is removed when a new list arrives.
  private var lostSince: [String: ContinuousClock.Instant] = [:]
  /// The resources for which an allocation is under way.
  var busy: Set<String> = []

  /// - Parameter directory: the kubelet directory, in which plug-ins look for the sockets.
  public init(
    directory: String, checkpointPath: String, resolve: @escaping @Sendable (String) -> String,
    claims: ClaimManager? = nil, logger: Logger
  ) {
    self.resolve = resolve
    self.directory = directory
    checkpoint = CheckpointFile(path: checkpointPath)
    self.claims = claims
    self.logger = logger
  }

  /// Reads the checkpoint. Call it before any pod is admitted.
  public func recover(host: any DeviceHost) {
    self.host = host
    do {
      guard let content: Value = try checkpoint.read() else { return }
      ledger = DeviceLedger(checkpoint: content, bootID: Machine.bootID)
      lostSince = ledger.devices.mapValues { _ in .now }
    } catch {
      warn("DeviceCheckpointLost", "cannot read \(checkpoint.path): \(error); recreate the pods that have devices")
    }
  }

  /// Serves the registration and pod-resources sockets until the task is cancelled.
  public func run() async {
    let plugins = directory + "/device-plugins"
    // A plug-in registers again when its own socket goes, or when kubelet.sock is created.
    for name in Disk.names(in: plugins) where Disk.type("\(plugins)/\(name)") == S_IFSOCK {
      unlink("\(plugins)/\(name)")
    }
    let register: RPCServer.Method = .unary { (request: WireRegistration) in
      try await self.register(
        PluginInfo(name: request.resource, endpoint: "\(plugins)/\(request.endpoint)", versions: [request.version]))
      return WireEmpty()
    }
    async let lister: Void = serve(in: directory + "/pod-resources", podResourcesMethods)
    await serve(in: plugins, ["/v1beta1.Registration/Register": register])
    await lister
    for connection in connections.values { connection.watch.cancel() }
    if Task.isCancelled { host = nil }
  }

  private func serve(in directory: String, _ methods: [String: RPCServer.Method]) async {
    do {
      try Disk.makeDirectories(directory, mode: 0o750)
      try await RPCServer.serve(socket: directory + "/kubelet.sock", methods: methods)
    } catch {
      if !Task.isCancelled { warn("DeviceSocketFailed", "cannot serve \(directory)/kubelet.sock: \(error)") }
    }
  }

  // MARK: Plug-ins

  /// Replaces an earlier plug-in of the same resource.
  public func register(_ info: PluginInfo) async throws {
    let name = info.name
    do {
      guard info.versions.contains(DevicePlugin.version) else {
        throw DeviceError("the API versions \(info.versions) are not supported, only \(DevicePlugin.version)")
      }
      guard Self.isExtendedResource(name) else { throw DeviceError("the ResourceName \"\(name)\" is invalid") }
      let plugin = try await DevicePlugin(resource: name, socket: resolve(info.endpoint))
      guard ledger.devices[name] != nil || ledger.devices.count < Limits.resources else {
        throw DeviceError("the node has reached its limit of \(Limits.resources) device plugin resources")
      }
      disconnect(name)
      connections[name] = Connection(plugin: plugin, watch: Task { await watch(plugin) })
      logger.info("device plug-in registered", metadata: ["resource": "\(name)", "socket": "\(info.endpoint)"])
    } catch {
      warn("DevicePluginRejected", "cannot register device plugin \(name): \(error)")
      throw error
    }
  }

  public func deregister(_ info: PluginInfo) {
    guard let socket = connections[info.name]?.plugin.client.socket, resolve(info.endpoint).hasSuffix(socket) else {
      return
    }
    disconnect(info.name)
  }

  /// Any other name would replace one of the node's own resources, or make the Node's status invalid.
  static func isExtendedResource(_ name: String) -> Bool {
    name.contains("/") && !name.contains("kubernetes.io/") && !name.hasPrefix("requests.")
      && Names.qualifiedNameProblems("requests." + name).isEmpty
  }

  private func watch(_ plugin: DevicePlugin) async {
    var cause = "it closed its ListAndWatch stream"
    do {
      try await plugin.client.stream("ListAndWatch", WireEmpty()) { (list: WireDeviceList) in
        await self.update(plugin.resource, list)
      }
    } catch {
      cause = "\(error)"
    }
    guard !Task.isCancelled else { return }
    warn("DevicePluginLost", "device plugin \(plugin.resource) is gone: \(cause)")
    disconnect(plugin.resource)
  }

  private func update(_ resource: String, _ list: WireDeviceList) async {
    guard !Task.isCancelled else { return }
    let before = ledger.devices[resource, default: [:]]
    let devices: [String: DeviceLedger.Device] = list.devices.prefix(Limits.devices).reduce(into: [:]) {
      $0[$1.id] = DeviceLedger.Device(isHealthy: $1.health == "Healthy", topology: $1.topology)
    }
    guard lostSince.removeValue(forKey: resource) != nil || devices != before else { return }
    ledger.devices[resource] = devices
    let failed = devices.filter { !$0.value.isHealthy && before[$0.key]?.isHealthy == true }.keys.sorted()
    if !failed.isEmpty {
      warn("DeviceUnhealthy", "device plugin \(resource) reports as unhealthy: \(failed.joined(separator: ", "))")
    }
    if Set(devices.keys) != Set(before.keys) {
      do { try await save() } catch { warn("DeviceCheckpointFailed", "\(error)") }
    }
    host?.devicesChanged()
  }

  private func disconnect(_ resource: String) {
    connections.removeValue(forKey: resource)?.watch.cancel()
    ledger.devices[resource] = ledger.devices[resource, default: [:]].mapValues {
      DeviceLedger.Device(isHealthy: false, topology: $0.topology)
    }
    lostSince[resource] = .now
    host?.devicesChanged()
  }

  /// A plug-in that has listed its devices.
  func plugin(of resource: String) throws -> DevicePlugin {
    if lostSince[resource] == nil, let connection = connections[resource] { return connection.plugin }
    throw DeviceError(
      "device plugin \(resource) \(connections[resource] == nil ? "is not registered" : "has not listed its devices")",
      isTemporary: lostSince[resource].map { .now < $0 + Limits.reconnection } ?? false)
  }

  // MARK: The Node

  /// A Node's status with the plug-ins' resources.
  ///
  /// - Parameter status: the Node's status, with the extended resources that the API has now.
  public func advertising(in status: Value, now: ContinuousClock.Instant = .now) async -> Value {
    var status = status
    await releaseEndedPods()
    let known = ledger.devices.count
    for (name, devices) in ledger.devices.sorted(by: { $0.key < $1.key }) {
      let isWithdrawn = connections[name] == nil && lostSince[name].map { now >= $0 + Limits.withdrawal } == true
      // Forget the resource only once the API shows a capacity of 0. Otherwise its capacity would remain as a plain
      // extended resource, and pods would start without a device.
      if isWithdrawn, status["capacity"][name] == "0",
        !ledger.assignments.contains(where: { $0.request.resource == name })
      {
        (ledger.devices[name], lostSince[name]) = (nil, nil)
      }
      status["capacity"][name] = Value("\(isWithdrawn ? 0 : devices.count)")
      status["allocatable"][name] = Value("\(devices.values.count(where: \.isHealthy))")
    }
    if ledger.devices.count < known { try? await save() }
    return status
  }

  /// Returns the Node without the plug-ins' resources. General admission must not check those, because the Node's
  /// status lags behind the ledger.
  public func hidingResources(of node: Value) -> Value {
    var node = node
    for name in ledger.devices.keys { node["status"]["allocatable"].remove(name) }
    return node
  }

  func save() async throws { try await checkpoint.write(ledger.checkpoint(bootID: Machine.bootID)).value }

  private func warn(_ reason: String, _ message: String) {
    let message = message.keepingEnds(within: 1_000)
    logger.warning("{warning}", metadata: ["msg": "check the devices", "warning": "\(message)"])
    host?.warnOfDevices(reason: reason, message: message)
  }
}
