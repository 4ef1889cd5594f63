import CRIProto
import Images
import KubeAPI
import Testing

@testable import Containers

/// The pure parts. `node_cases/cri.py` and `pod_features.py` run the rest against containerd.
struct CRITests {
  private var pod: SandboxConfiguration { SandboxConfiguration(name: "p", namespace: "n", uid: "1-2") }

  private func container(user: String = "") -> ContainerConfiguration {
    let id = Digest(of: [])
    let image = Image(id: id, manifest: id, names: [], size: 0, configuration: ["User": Value(user)])
    return ContainerConfiguration(name: "c", image: image, imageReference: "i")
  }

  private func message(_ container: ContainerConfiguration) throws -> CRIContainerConfig {
    try CRIContainerConfig(
      container, in: CRISandboxConfig(pod, owner: "/r", cgroupPath: "", link: nil), seccompFile: "")
  }

  @Test(arguments: ["", "0", "0:5", "root", "nobody", "4294967296", "-1"])
  func runAsNonRootNeedsAPositiveNumber(user: String) throws {
    var container = container(user: user)
    container.security.mustNotBeRoot = true
    #expect(throws: RuntimeError.self) { try message(container) }
    container.security.userID = 7
    #expect(try message(container).linux.security.user.value == 7)
  }

  @Test(arguments: ["4294967295", "2147483648", "5:4294967295", "5:4294967296", "5:-1"])
  func anIDOutOfRangeNeverReachesTheDaemon(user: String) {
    #expect(throws: RuntimeError.self) { try message(container(user: user)) }
  }

  @Test func theImagesGroupAndPrefixedCapabilitiesCount() throws {
    var container = container(user: "5:6")
    container.security.droppedCapabilities = ["CAP_NET_RAW", "chown"]
    let security = try message(container).linux.security
    #expect(security.user.value == 5 && security.groupID.value == 6)
    #expect(security.capabilities.drop == ["NET_RAW", "CHOWN"])
  }

  @Test(arguments: [nil, "own"] as [String?]) func aPodCannotChooseItsLinkOrItsOwner(link: String?) {
    var pod = pod
    pod.annotations[BridgePlugin.annotation] = "forged"
    pod.labels = [CRISandboxConfig.ownerLabel: "forged", CRISandboxConfig.uidLabel: "forged"]
    let config = CRISandboxConfig(pod, owner: "/r", cgroupPath: "", link: link)
    #expect(config.annotations[BridgePlugin.annotation] == link && !config.labels.values.contains("forged"))
  }

  @Test func whatAnOldDaemonWouldIgnoreIsRefused() throws {
    var (pod, strict, device) = (pod, container(), container())
    pod.userNamespace = .init(firstHostID: 65_536)
    strict.security.joinsGroupsOfImage = false
    device.cdiDevices = ["example.com/gpu=0"]
    var status = CRIStatus()
    status.info["config"] = #"{"containerd": {}}"#
    #expect(throws: RuntimeError.self) { try CRIDaemon(status).check(pod) }
    for container in [strict, device] { #expect(throws: RuntimeError.self) { try CRIDaemon(status).check(container) } }
    status.info["config"] = #"{"containerd": {}, "enableCDI": true}"#
    status.supplementalGroupsPolicy.value = 1
    status.handlers = [.init()]
    status.handlers[0].features.userNamespaces = true
    try CRIDaemon(status).check(pod)
    for container in [strict, device] { try CRIDaemon(status).check(container) }
    status.info["config"] = #"{"containerd": {}}"#
    try CRIDaemon(status).check(device)
    status.info["config"] = #"{"containerd": {}, "enableCDI": false}"#
    #expect(throws: RuntimeError.self) { try CRIDaemon(status).check(device) }
  }

  @Test func slicesAreNamedAndLimitedInSystemdsTerms() {
    #expect(SystemdSlice(for: "/my-pods/pod1-2").path == "/my_pods.slice/my_pods-pod1_2.slice")
    var resources = ContainerConfiguration.Resources()
    (resources.cpuShares, resources.cpuQuota) = (1_024, 12_500)
    #expect(
      SystemdSlice.properties(resources, pids: 9, .version2)
        == ["CPUWeight=39", "CPUQuota=12.5%", "MemoryMax=infinity", "TasksMax=9"])
  }

  @Test func aCommandWithoutAStatusHasNotSucceeded() {
    #expect(RemoteCommand.end(.null) == .failed("the container runtime closed the connection"))
  }
}
