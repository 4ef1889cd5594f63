import KubeAPI
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux
@testable import NodeAgent

/// `bundle` with a container of a pod as input prints the OCI configuration that crun is given;
/// `image=` names one of the images below.
@Suite("OCI configuration") struct RuntimeBundleTests {
  private static let images: [String: Image.Configuration] = {
    var shell = Image.Configuration()
    shell.command = ["sh"]
    shell.environment = ["PATH=/bin", "LANG=C"]
    var server = Image.Configuration()
    server.entrypoint = ["/server", "--serve"]
    server.command = ["--port=80"]
    server.workingDirectory = "/srv"
    server.user = "web"
    return ["shell": shell, "server": server]
  }()

  @Test(arguments: GoldenRunner().files.filter { $0.hasPrefix("bundle") })
  func transcript(file: String) throws {
    try GoldenRunner().run(file) { command in
      var container = try Value(json: command.input)
      container["name"] = "c"
      // What the member `pod` says is of the pod's own spec.
      var spec = container["pod"]
      spec["containers"] = [container]
      let pod = PodManifest(["metadata": ["name": "p", "namespace": "n", "uid": "u"], "spec": spec])
      let digest = try #require(Digest("sha256:" + String(repeating: "0", count: 64)))
      let image = Image(
        id: digest, manifest: digest, names: [], layers: [], size: 0,
        configuration: try #require(Self.images[command.value("image") ?? "shell"]))
      var configuration = ContainerConfiguration(name: "c", image: image, imageReference: "x")
      configuration.command = container["command"].array.map { $0.compactMap(\.string) }
      configuration.arguments = container["args"].array.map { $0.compactMap(\.string) }
      configuration.workingDirectory = container["workingDir"].string
      configuration.environment = container["env"].elements.map {
        ($0["name"].string ?? "", $0["value"].string ?? "")
      }
      configuration.mounts = container["volumeMounts"].elements.map {
        .init(
          source: "/volumes/\($0["name"].string ?? "")", target: $0["mountPath"].string ?? "",
          isReadOnly: $0["readOnly"].bool ?? false,
          isReadOnlyBelow: ContainerPreparation.isReadOnlyBelow($0),
          propagation: $0["mountPropagation"].string.flatMap(ContainerConfiguration.MountPropagation.init)
            ?? .separate)
      }
      configuration.resources = ContainerPreparation.resources(pod, container)
      configuration.security = ContainerPreparation.security(pod, container)
      // Depends on the machine's memory for burstable pods.
      let leastAdjustment = command.value("least-oom").flatMap { Int64($0) }
      if leastAdjustment == nil { configuration.resources.oomScoreAdjustment = nil }
      let lookup = UserLookup(
        passwd: "root:x:0:0:root:/root:/bin/sh\nweb:x:33:44::/:/bin/false\n",
        group: "root:x:0:\nwww:x:44:\nextra:x:55:web,other\n")
      do {
        let bundle = RuntimeBundle(
          configuration: configuration,
          identity: try lookup.resolve(
            image.configuration.user, userID: configuration.security.userID,
            groupID: configuration.security.groupID),
          hostname: "p", usesHostPID: command.has("host-pid"),
          namespaces: [("network", "/proc/7/ns/net")],
          cgroups: command.value("cgroups").flatMap(Cgroups.init) ?? .version2,
          cgroupPath: "/martlet/podu/1", sandboxDirectory: "/s", containerDirectory: "/s/c",
          leastOOMScoreAdjustment: leastAdjustment ?? 0)
        let json = try bundle.json()
        guard let part = command.value("show") else { return json.indentedJSON() }
        return part.split(separator: ",").map { path in
          let found = json.find(path: path.split(separator: ".").map(String.init))
          return "\(path): \(found?.jsonString ?? "none")"
        }.joined(separator: "\n")
      } catch {
        return "error: \(error)"
      }
    }
  }

  @Test func `system calls are refused to those who lack the capability`() {
    let usual = SeccompProfile.refused(RuntimeBundle.defaultCapabilities)
    #expect(usual.contains("mount") && usual.contains("bpf") && usual.contains("kexec_load"))
    #expect(!usual.contains("clone") && !usual.contains("chroot"))
    #expect(SeccompProfile.refused(["CAP_BPF"]).contains("mount"))
    #expect(!SeccompProfile.refused(["CAP_BPF"]).contains("bpf"))
    #expect(SeccompProfile.refused(RuntimeBundle.allCapabilities).contains("kexec_load"))
    for capabilities in [[], RuntimeBundle.defaultCapabilities, RuntimeBundle.allCapabilities] {
      let allowed = Set(SeccompProfile.allowed(capabilities))
      #expect(allowed.isDisjoint(with: SeccompProfile.refused(capabilities) + ["socket", "personality"]))
      #expect(allowed.contains("chroot") == !capabilities.isEmpty)
      #expect(allowed.contains("clone3") == capabilities.contains("CAP_SYS_ADMIN"))
    }
  }

  @Test func `seccompDefault filters the containers that name no profile`() {
    func filters(_ context: Value, hasDefault: Bool) -> Bool {
      let container: Value = ["name": "c"]
      let pod = PodManifest([
        "metadata": ["name": "p"], "spec": ["containers": [container], "securityContext": context],
      ])
      return ContainerPreparation.security(pod, container, hasSeccompDefault: hasDefault).filtersSystemCalls
    }
    #expect(filters([:], hasDefault: true) && !filters([:], hasDefault: false))
    #expect(!filters(["seccompProfile": ["type": "Unconfined"]], hasDefault: true))
  }

  @Test func `a profile of system calls may be a file of the node`() throws {
    let folder = TestFolder()
    let written: Value = ["defaultAction": "SCMP_ACT_LOG"]
    try Disk.write(written, to: folder.path + "/own.json")
    func profile(_ name: String) throws -> Value? {
      let container: Value = [
        "name": "c", "securityContext": ["seccompProfile": ["type": "Localhost", "localhostProfile": Value(name)]],
      ]
      let pod = PodManifest(["metadata": ["name": "p"], "spec": ["containers": [container]]])
      return try ContainerPreparation.systemCallProfile(pod, container, from: folder.path)
    }
    #expect(try profile("own.json") == written)
    #expect(throws: PreparationError.self) { try profile("other.json") }
    try Disk.write(Array("null".utf8), to: folder.path + "/none.json")
    #expect(throws: PreparationError.self) { try profile("none.json") }
  }

  @Test func `privileged containers get the machine's devices, but for what is their own`() {
    let devices = HostDevices.list()
    let null = devices.first { $0["path"] == "/dev/null" }
    #expect(null?["type"] == "c" && null?["major"] == 1 && null?["minor"] == 3)
    #expect(!devices.contains { $0["path"].string?.hasPrefix("/dev/pts/") ?? true })
    #expect(HostDevices.numbers(0x0010_0800) == (8, 256))
  }

  @Test func `nobody gets capabilities that the agent lacks`() {
    var security = ContainerConfiguration.Security()
    security.isPrivileged = true
    #expect(RuntimeBundle.capabilities(security) == RuntimeBundle.allCapabilities)
    #expect(RuntimeBundle.capabilities(security, held: 0b101) == ["CAP_CHOWN", "CAP_DAC_READ_SEARCH"])
  }
}
