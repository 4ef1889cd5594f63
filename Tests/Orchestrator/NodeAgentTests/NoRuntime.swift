import HTTPServer
import KubeAPI
import Linux
import Primitives

@testable import Containers
@testable import Images

/// For what needs no real container. It has every image, and each container occupies 100 bytes, 30 in its layer.
struct NoRuntime: NodeRuntime {
  private struct Unused: Error {}
  /// What a connection to any port leads to.
  var connection: @Sendable () async throws -> ByteStream = { throw Unused() }
  var execution: @Sendable () throws -> ExecEnd = { throw Unused() }
  var inspection: @Sendable () throws -> Void = {}
  var sandboxes: [SandboxStatus] = []
  var called: @Sendable (String) -> Void = { _ in }
  let version = "none"
  var events: AsyncStream<RuntimeEvent> { AsyncStream { $0.finish() } }
  func runPodSandbox(_: SandboxConfiguration) async throws -> SandboxID { throw Unused() }
  func stopPodSandbox(_: SandboxID) async throws { throw Unused() }
  func removePodSandbox(_: SandboxID) async throws { throw Unused() }
  func createContainer(
    in _: SandboxID, _ container: ContainerConfiguration
  ) -> ContainerID {
    called("create with groups \(container.security.supplementalGroups)")
    return ContainerID(rawValue: container.name)
  }
  func startContainer(_: ContainerID) async throws { throw Unused() }
  func stopContainer(_: ContainerID, timeout: Duration) { called("stop within \(timeout)") }
  func updateContainer(_: ContainerID, _: ContainerConfiguration.Resources) async throws { throw Unused() }
  func removeContainer(_: ContainerID) async throws { throw Unused() }
  func streams(of _: ContainerID, _: ExecRequest) async throws -> any RunningCommand { throw Unused() }
  func run(
    _ command: [String], in _: ContainerID, timeout _: Duration, outputLimit _: Int
  ) async throws -> (end: ExecEnd, output: [UInt8]) {
    called("run \(command[0])")
    return (try execution(), [])
  }
  func connect(to _: SandboxID, port: UInt16) async throws -> ByteStream { try await connection() }
  func pods() -> [SandboxStatus] { sandboxes }
  func pods(uid: String) -> [SandboxStatus] { sandboxes }
  func usage(of _: [SandboxStatus], now _: Timestamp) async -> RuntimeUsage { RuntimeUsage() }
  func logPath(_: ContainerID) -> String? { nil }
  func writtenSize(_: ContainerID) -> Disk.Size? { size(30) }
  func path(_: String, in _: SandboxID) -> String? { nil }
  func imageStatus(_: String) throws -> Image? {
    try inspection()
    let digest = Digest(of: [])
    return Image(id: digest, manifest: digest, names: [], layers: [], size: 0, configuration: .init())
  }
  func listImages() async throws -> [Image] { [] }
  func pullImage(_: String, secrets: [Value]) async throws -> Image { throw Unused() }

  var settings: RuntimeSettings { preconditionFailure("unused") }
  var hostPorts: HostPortTable { preconditionFailure("unused") }
  var network: PodNetwork? { nil }
  var outage: String? { nil }
  var features: Value { [:] }
  var memoryLeftForPods: Int64? { nil }
  var imageDirectory: String { "" }
  var writesBesideImages: Bool { true }
  func networkProblem(podCIDRs: [CIDR]) -> String? { nil }
  func missingPlugins() -> String? { nil }
  func recover() {}
  func reconnectPods() {}
  func beginShutdown() {}
  func stopAllPods(grace: Duration) {}
  func shutDown() {}
  func setPodMTU(_: UInt32) {}
  func closeHostPorts(ofPod: String, except: [HostPort]) {}
  func process(in _: SandboxID) -> Int32? { nil }
  func updateNodeLimits() {}
  func garbageCollectImages(_: ImageGarbageCollection) -> Int { 0 }
  func removeUnusedImages(bytes: Int64, minimumAge: Duration) -> Int { 0 }
  func files(of _: ContainerID) -> [String] { [] }
  func diskUsage(of _: ContainerID) -> Disk.Size { size(100) }

  private func size(_ bytes: Int64) -> Disk.Size {
    var size = Disk.Size()
    size.bytes = bytes
    return size
  }
}
