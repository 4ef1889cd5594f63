import CLinux
import ClusterDNS
import Containers
import Foundation
import HTTP1Client
import KubeAPI
import KubeClient
import Linux
import Logging
import NIOCore
import NIOPosix
import Primitives

/// The Unix socket by which the agent helps `martlet doctor`. Only root can connect.
///
/// The agent sends its ``Settings`` as a line of JSON. If the client then sends a byte, the agent starts a pod sandbox
/// and sends a ``Pod``. The sandbox has a pod's network but no container, so it needs no image, and the API doesn't
/// know it. When the client closes its side of the connection, the agent removes the sandbox and then closes its own
/// side.
public struct DoctorSocket: Sendable {
  public struct Settings: Codable, Sendable {
    public var name: String
    public var pid: Int32
    /// The namespace in which the pids are valid.
    public var pidNamespace: String?
    public var bridge: String
    public var port: Int
    /// Where the cluster DNS forwards to.
    public var upstreamServers: [String]
    /// The pods' name server, and the cluster's domain.
    public var nameServer: String?
    public var domain: String
    /// The cluster IP of the Service `kubernetes`; nil until the agent has reached the API.
    public var serviceAddress: String?
    /// Whether the node uses CNI plug-ins; nil if the agent is of an earlier release.
    public var usesCNI: Bool?
    public var notReadyMessage: String?
    /// Why CNI plug-ins fail to connect pods although the node is ready; nil if the node doesn't use CNI, or if the
    /// agent is of an earlier release.
    public var pluginFailures: [String]?
  }

  public enum Pod: Codable, Sendable {
    case running(pid: Int32)
    case failed(String)
  }

  /// Below the node's directory.
  public static let folder: String = "runtime/doctor"
  public static let name: String = "agent.sock"
  /// The maximum number of clients served at once. Further clients wait.
  private static let maximumClients: Int = 4
  /// The time limit for one connection, so that a suspended client can't keep its sandbox indefinitely.
  private static let lifetime: Duration = .seconds(60)
  private typealias Connection = NIOAsyncChannel<ByteBuffer, ByteBuffer>

  let agent: Agent

  /// Runs until it is cancelled. The runtime must have recovered its sandboxes, and with them the addresses in use.
  func run() async {
    let folder = "\(agent.settings.directory)/\(Self.folder)"
    defer { try? Disk.removeTree(folder) }
    do {
      try Disk.makeDirectories(folder, mode: 0o700)
      unlink("\(folder)/\(Self.name)")
      let handle = try SystemError.check(clinux_listen(folder, Self.name, 16), "listen in", folder)
      let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelOption(.allowRemoteHalfClosure, value: true)
        .bind(handle) { channel in channel.eventLoop.makeSucceededFuture(channel) }
      try await withThrowingTaskGroup(of: Void.self) { group in
        try await listener.executeThenClose { clients in
          var started = 0
          for try await client in clients {
            started += 1
            if started > Self.maximumClients { try await group.next() }
            group.addTask { _ = try? await within(Self.lifetime) { try await serve(client) } }
          }
        }
      }
    } catch {
      if Task.isCancelled { return }
      agent.logger.warning("cannot serve 'martlet doctor': {error}", metadata: ["error": "\(error)"])
    }
  }

  private func serve(_ channel: any Channel) async throws {
    // Wrap the channel only now, because a `NIOAsyncChannel` traps if it is dropped unused. No input is lost: the
    // client sends nothing before it has received the first line.
    let connection = try await channel.eventLoop.submit { try Connection(wrappingChannelSynchronously: channel) }.get()
    try await connection.executeThenClose { input, output in
      func send(_ message: some Encodable) async throws {
        try await output.write(ByteBuffer(bytes: JSONEncoder().encode(message) + [UInt8(ascii: "\n")]))
      }
      var requests = input.makeAsyncIterator()
      var settings = settings
      if agent.settings.usesCNI { settings.pluginFailures = await pluginFailures() }
      try await send(settings)
      guard try await requests.next() != nil else { return }
      let runtime = agent.runtime
      // Create and remove the sandbox in separate tasks, so that cancellation can't interrupt either step halfway.
      switch await Task(operation: { try await runtime.runPodSandbox(sandbox) }).result {
      case .failure(let error): try await send(Pod.failed("\(error)"))
      case .success(let id):
        try? await send(runtime.process(in: id).map(Pod.running) ?? .failed("the pod's shim has exited"))
        _ = try? await requests.next()
        try await Task { try await runtime.removePodSandbox(id) }.value
      }
    }
  }

  private func pluginFailures() async -> [String] {
    if let missing = await agent.runtime.missingPlugins() { return [missing] }
    // The first pod's failure is enough for the report.
    for worker in agent.podWorkers { if let failure = await worker.networkFailure { return [failure] } }
    return []
  }

  private var sandbox: SandboxConfiguration {
    var sandbox = SandboxConfiguration(
      name: "martlet-doctor", namespace: "kube-system", uid: UUID().uuidString.lowercased())
    sandbox.hostname = sandbox.name
    // Plug-ins such as Calico's connect only pods that the API knows.
    if agent.settings.usesCNI { sandbox.network = .host }
    return sandbox
  }

  private var settings: Settings {
    Settings(
      name: agent.settings.nodeName, pid: getpid(), pidNamespace: Disk.target(ofLink: "/proc/self/ns/pid"),
      bridge: agent.runtime.settings.bridge, port: agent.settings.port,
      upstreamServers: ResolverConfiguration(agent.settings.resolver.text).servers,
      nameServer: agent.environment.names?.following(agent.services.list()).serverOfPods,
      domain: agent.settings.clusterDomain,
      serviceAddress: agent.services.get(namespace: "default", name: "kubernetes")?["spec"]["clusterIP"].string,
      usesCNI: agent.settings.usesCNI, notReadyMessage: agent.notReadyMessage)
  }
}
