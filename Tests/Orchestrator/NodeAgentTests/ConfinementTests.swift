import Glibc
import KubeAPI
import Primitives
import TestKit
import Testing

@testable import ClusterDNS
@testable import Containers
@testable import Linux
@testable import NodeAgent

@Suite("What a pod asks to be restricted by") struct ConfinementTests {
  private static let annotation: String = "container.apparmor.security.beta.kubernetes.io/c"

  private func pod(_ shared: Value = [:], _ own: Value = [:], annotations: Value = [:]) -> PodManifest {
    PodManifest([
      "metadata": ["annotations": annotations],
      "spec": ["securityContext": shared, "containers": [["name": "c", "securityContext": own]]],
    ])
  }

  @Test func `an AppArmor profile is applied or refused`() throws {
    func profile(_ pod: PodManifest, hasAppArmor: Bool = true) throws -> String? {
      try Confinement(hasAppArmor: hasAppArmor, hasSELinux: false).appArmorProfile(pod, pod.specification(of: "c"))
    }
    let usual: Value = ["appArmorProfile": ["type": "RuntimeDefault"]]
    let local: Value = ["appArmorProfile": ["type": "Localhost", "localhostProfile": "mine"]]
    let annotated = pod(usual, annotations: [Self.annotation: "localhost/old"])
    #expect(try profile(pod(usual)) == "martlet-default")
    #expect(try profile(pod(usual, local)) == "mine")
    #expect(try profile(annotated) == "old")
    for asking in [pod(usual), pod([:], local), annotated] {
      #expect(throws: PreparationError.self) { try profile(asking, hasAppArmor: false) }
    }
    #expect(throws: PreparationError.self) { try profile(pod(annotations: [Self.annotation: "mine"])) }
    #expect(try profile(pod(), hasAppArmor: false) == nil)
    #expect(try profile(pod(usual, ["appArmorProfile": ["type": "Unconfined"]]), hasAppArmor: false) == "unconfined")
  }

  @Test func `a user namespace gets ids that nobody else has`() {
    #expect(UserNamespaceRanges.firstFree(taken: [], subordinateIDs: "") == 65_536)
    #expect(UserNamespaceRanges.firstFree(taken: [196_608], subordinateIDs: "user:100000:65536\nbroken") == 262_144)
    let pool = "kubelet:655360:131072"
    #expect(UserNamespaceRanges.firstFree(taken: [655_360], subordinateIDs: pool) == 720_896)
    #expect(UserNamespaceRanges.firstFree(taken: [655_360, 720_896], subordinateIDs: pool) == nil)
    #expect(UserNamespaceRanges.firstFree(taken: [], subordinateIDs: "kubelet:0:65536") == nil)
  }

  @Test func `an SELinux label is refused where it would confine, and reported elsewhere`() throws {
    let labelled = pod([:], ["seLinuxOptions": ["level": "s0:c1"]])
    let machine = Confinement(hasAppArmor: false, hasSELinux: true)
    #expect(throws: PreparationError.self) { try machine.checkSELinux(labelled, labelled.specification(of: "c")) }
    #expect(Confinement.unsupported(labelled) == ["seLinuxOptions"])
    // Many Helm charts set an empty `seLinuxOptions`.
    try machine.checkSELinux(pod(["seLinuxOptions": [:]]), [:])
  }

  @Test(arguments: ["::1", "fe80::1", "localhost", "::ffff:127.0.0.1", "127.0.0.1 "])
  func `a host port whose address can't be routed stays closed`(address: String) {
    let ports: Value = [
      ["containerPort": 80, "hostPort": 1, "hostIP": Value(address)],
      ["containerPort": 80, "hostPort": 2, "hostIP": "127.0.0.1"], ["containerPort": 80, "hostPort": 3, "hostIP": ""],
    ]
    let pod = PodManifest(["spec": ["containers": [["name": "c", "ports": ports]]]])
    let opened = HostPort.wanted(pod).map { "\($0.address?.description ?? "all") \($0.port)" }
    #expect(opened == ["127.0.0.1 2", "all 3", ":: 3"])
    #expect(HostPort.omissions(pod) == ["hostPort 1 (not opened: hostIP \"\(address)\" is not an IPv4 address)"])
  }

  @Test(arguments: [("::", "10.244.0.0/24"), ("0.0.0.0", "fd00::/64")])
  func `a host port of a family that pods lack is reported`(address: String, podCIDR: String) {
    let port: Value = ["containerPort": 80, "hostPort": 1, "hostIP": Value(address)]
    let pod = PodManifest(["spec": ["containers": [["name": "c", "ports": [port]]]]])
    #expect(HostPort.omissions(pod, podCIDRs: CIDR.networks(podCIDR) ?? []).count == 1)
    #expect(HostPort.omissions(pod, podCIDRs: CIDR.networks("10.244.0.0/24,fd00::/64") ?? []).isEmpty)
  }

  @Test func `line feeds add no lines to a pod's resolver and hosts files`() {
    let option: Value = ["name": "ndots", "value": "1\r\nnameserver 192.0.2.66"]
    let resolver = ResolverConfiguration.ofPod(
      ["dnsPolicy": "None", "dnsConfig": ["options": [option]]], namespace: "n", node: .init(), cluster: nil)
    #expect(resolver.escapingControls.text == #"options ndots:1\x0d\x0anameserver 192.0.2.66"# + "\n")
    var sandbox = SandboxConfiguration(name: "p", namespace: "n", uid: "u")
    sandbox.hostAliases = [.init(address: "192.0.2.1", names: ["a\n192.0.2.66 b"])]
    let hosts = String(decoding: HostsFile.content(sandbox, address: nil, node: []), as: UTF8.self)
    #expect(hosts.hasSuffix("192.0.2.1\ta\\x0a192.0.2.66 b\n"))
  }

  @Test(arguments: [true, false])
  func `claims lie below a directory that only root enters`(isOfEarlierRelease: Bool) throws {
    let folder = TestFolder()
    let parent = folder.path + "/volumes"
    if isOfEarlierRelease { try Disk.makeDirectories(parent, mode: 0o755) }
    try LocalVolumes.makeVolume(at: parent + "/pvc-1", in: parent)
    var (outer, inner) = (stat(), stat())
    #expect(stat(parent, &outer) == 0 && outer.st_mode & 0o777 == 0o700)
    #expect(stat(parent + "/pvc-1", &inner) == 0 && inner.st_mode & 0o777 == 0o777)
  }
}
