import ClusterDNS
import Devices
import HTTPServer
import KubeClient
import Linux
import NodeAgent
import PluginRPC
import ServiceProxy
import SimulatedMachines

/// A worker machine: the shipped kubelet and proxy, and what outlives their crashes.
final class SimulatedNode: RuleKeeper, @unchecked Sendable {
  static let deviceDriver: String = "gpu.example.com"
  static let memoryBytes: Int64 = 4 << 30

  let machine: SimulatedMachine
  let runtime: SimulatedRuntime
  let zone: String = pick("a", "a", "b")
  /// What the proxy has put into the kernel.
  private(set) var rules: RuleSet = RuleSet()
  /// The handles of the CSI volumes that are staged, or half unstaged.
  var openDevices: Set<String> = []
  /// The uids of the ResourceClaims that the DRA driver has prepared.
  private(set) var preparedClaims: Set<String> = []
  /// Whether the machine is off for good.
  var isLost: Bool = false
  private let cluster: Cluster
  private var settings: Agent.Settings

  init(number: Int, in cluster: Cluster) {
    let (name, address) = ("node-\(number)", "192.0.2.\(number)")
    (machine, self.cluster) = (SimulatedMachine(name), cluster)
    runtime = SimulatedRuntime(on: machine, number: number)
    // Each run has its own working directory, and the paths in its objects must not show which.
    settings = Agent.Settings(
      nodeName: name, directory: "/proc/self/cwd/\(name)", address: address, port: 10_250,
      tls: TLSSettings(certificateChain: "", privateKey: "", clientRoots: "", clientCertificates: .ignored))
    settings.machineName = name
    settings.resolver = NodeResolver { _ in "" }
    settings.facts = MachineFacts(
      processors: 8, memoryBytes: Self.memoryBytes, availableMemoryBytes: Self.memoryBytes, storageBytes: 100 << 30,
      availableStorageBytes: 100 << 30, hostname: name, addresses: [address], kernelVersion: "6.1", osImage: "Linux",
      machineID: name, bootID: name, architecture: "amd64")
  }

  private func client() throws -> APIClient { try cluster.client(as: "system:node:\(machine.name)") }

  func runKubelet() async throws {
    settings.registration = try NodeRegistration(labels: ["\(ZoneChecker.label)=\(zone)"], taints: [], maxPods: nil)
    settings.eviction = try EvictionPolicy(hard: "memory.available<100Mi")
    settings.eviction.transitionPeriod = .seconds(20)
    let agent = Agent(settings, client: try client(), runtime: runtime, logger: cluster.story.log)
    runtime.recover()
    try await agent.recoverVolumes()
    try await startDeviceDriver(for: agent)
    Task {
      let plugin = PluginInfo(name: StorageDriver.name, endpoint: "", versions: ["1.0.0"])
      // A registrar tries until the kubelet accepts.
      repeat {
        try await world.sleep(for: .seconds(1))
      } while (try? await agent.volumeManager.register(
        plugin, inProcess: { try await self.cluster.storage.call($0, $1, on: self) })) == nil
    }
    Task {
      while true {
        await agent.report(machineProblem: runtime.problem)
        try await world.sleep(for: .seconds(5))
      }
    }
    try await agent.followCluster(port: settings.port)
  }

  private func startDeviceDriver(for agent: Agent) async throws {
    try Disk.makeDirectories(settings.directory + "/runtime", mode: 0o700)
    await agent.recoverClaims()
    let plugin: PluginInfo = PluginInfo(name: Self.deviceDriver, endpoint: "", versions: ["v1.DRAPlugin"])
    try await agent.claims.register(plugin) { [self] method, uids in
      if method == "NodePrepareResources" { preparedClaims.formUnion(uids) } else { preparedClaims.subtract(uids) }
      try await world.sleep(for: .milliseconds(200))
    }
  }

  func runProxy() async throws {
    var settings = ServiceRouter.Settings(nodeName: machine.name)
    (settings.machineAddresses, settings.followsPaths) = ({ [] }, false)
    await ServiceRouter(settings, client: try client(), keeper: self, log: cluster.story.log).run()
  }

  func losePower() {
    runtime.losePower()
    (machine.mounts, openDevices, preparedClaims) = ([:], [], [])
    remove()
  }

  func apply(_ rules: RuleSet, after old: RuleSet?) { self.rules = rules }
  func remove() { rules = RuleSet() }
}
