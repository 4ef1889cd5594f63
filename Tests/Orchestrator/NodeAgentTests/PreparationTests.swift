import Foundation
import KubeAPI
import Logging
import Synchronization
import TestKit
import Testing
import VolumeMounts

@testable import ClusterDNS
@testable import Containers
@testable import Images
@testable import KubeClient
@testable import Linux
@testable import NodeAgent

@Suite("Containers of a manifest") struct PreparationTests {
  @Test func `variables are expanded`() {
    let environment = [(name: "A", value: "1"), (name: "B", value: "$(A)")]
    for (text, expected) in [
      ("$(A)", "1"), ("x$(A)y$(B)", "x1y$(A)"), ("$(C)", "$(C)"), ("$$(A)", "$(A)"), ("$", "$"),
      ("$(A", "$(A"), ("$A", "$A"), ("", ""),
    ] {
      #expect(ContainerPreparation.expand(text, environment) == expected, "\(text)")
    }
  }

  @Test(arguments: [
    ("'envFrom':[{'configMapRef':{'name':'m'},'prefix':'P'}]", "PA=1"),
    ("'envFrom':[{'configMapRef':{'name':'m'}}],'env':[{'name':'A','value':'$(A)2'}]", "A=12"),
    ("'env':[{'name':'X','value':'$(Y)'},{'name':'Y','value':'1'}]", "X=$(Y) Y=1"),
    ("'envFrom':[{'secretRef':{'name':'s','optional':true}}]", ""),
    ("'envFrom':[{'secretRef':{'name':'s'}}]", "secret \"s\" not found"),
    ("'env':[{'name':'X','valueFrom':{'configMapKeyRef':{'name':'m','key':'B','optional':true}}}]", ""),
    (
      "'env':[{'name':'X','valueFrom':{'configMapKeyRef':{'name':'m','key':'B'}}}]",
      "couldn't find key B in ConfigMap /m"
    ),
    ("'env':[{'name':'X','valueFrom':{'fieldRef':{'fieldPath':'status.podIPs'}}}]", "X=10.0.0.2,fd00::2"),
  ])
  func `variables come from their sources, but not from binary data`(fields: String, expected: String) async throws {
    let pod = try Self.pod("'containers':[{'name':'c',\(fields)}]")
    let api = ScriptedAPI(pod.object)
    api.state.withLock {
      $0.configMaps["m"] = ["kind": "ConfigMap", "data": ["A": "1"], "binaryData": ["B": "AP8="]]
    }
    let found: String
    do {
      found = try await ContainerPreparation(paths: PodPaths(root: "/"), api: api)
        .variables(pod, pod.containers[0], addresses: [], podAddresses: ["10.0.0.2", "fd00::2"])
        .map { "\($0.name)=\($0.value)" }.joined(separator: " ")
    } catch { found = "\(error)" }
    #expect(found == expected)
  }

  private static func pod(_ spec: String) throws -> PodManifest {
    PodManifest(try Value(json: Array("{'spec':{\(spec)}}".replacing("'", with: "\"").utf8)))
  }

  @Test func `a sidecar is killed no sooner than its application, and a pod's limit bounds its volumes`() throws {
    let pod = try Self.pod(
      """
      'initContainers':[{'name':'s','restartPolicy':'Always'}],'resources':{'limits':{'memory':'1Mi'}},
      'containers':[{'name':'c','resources':{'requests':{'memory':'1Ti'}}}],
      'volumes':[{'name':'v','emptyDir':{'medium':'Memory'}}]
      """)
    #expect(ContainerPreparation.resources(pod, pod.specification(of: "s")).oomScoreAdjustment == 3)
    let volumes = PodVolumes(paths: PodPaths(root: "/"), api: ScriptedAPI(.null))
    #expect(volumes.memoryVolumes(pod).first?.sizeBytes == 1_048_576)
  }

  @Test func `a pod's own services go before the API's, whatever its namespace is called`() {
    func service(_ namespace: String, _ address: String) -> Value {
      [
        "metadata": ["name": "kubernetes", "namespace": Value(namespace)],
        "spec": ["clusterIP": Value(address), "ports": [["port": 443]]],
      ]
    }
    let services = [service("default", "10.96.0.1"), service("apps", "10.96.0.2"), service("web", "10.96.0.3")]
    for (namespace, hasLinks, expected) in [
      ("apps", true, "10.96.0.2"), ("web", true, "10.96.0.3"), ("other", true, "10.96.0.1"),
      ("apps", false, "10.96.0.1"),
    ] {
      let hosts = ServiceEnvironment.variables(services, namespace: namespace, hasLinks: hasLinks)
        .filter { $0.name == "KUBERNETES_SERVICE_HOST" }.map { $0.value }
      #expect(hosts == [expected])
    }
  }

  @Test func `who may write in a volume may do so in its subPath`() throws {
    let volume = NSTemporaryDirectory() + "martlet-volume-\(UUID().uuidString)"
    try Disk.makeDirectories(volume, mode: 0o777)
    defer { try? Disk.removeTree(volume) }
    chmod(volume, 0o777)
    let (root, part) = try ContainerPreparation.resolve("a/b", in: volume)
    #expect(part == "a/b")
    let opened = try VolumePart(volume: root, path: part, place: "").open()
    let isOpen = fcntl(opened.number, F_GETFD) >= 0
    #expect(isOpen)
    var info = stat()
    let isThere = stat(volume + "/a/b", &info) == 0
    #expect(isThere && info.st_mode & 0o7777 == 0o777)
  }

  @Test func `a late key replaces no subPath and no mount point, and the others are updated`() throws {
    let volume: String = NSTemporaryDirectory() + "martlet-volume-\(UUID().uuidString)"
    defer { try? Disk.removeTree(volume) }
    func publish(_ text: String, as keys: [String]) throws -> String? {
      var files: PodVolumes.Files = PodVolumes.Files()
      for key in keys { try files.add(key, Array(text.utf8), 0o644) }
      try PodVolumes(paths: PodPaths(root: volume), api: ScriptedAPI([:])).publish(files, to: volume, group: nil)
      return Disk.target(ofLink: volume + "/..data")
    }
    _ = try publish("old", as: ["password"])
    _ = try VolumePart(volume: volume, path: "part", place: "").open()
    try Disk.write([], to: volume + "/point")
    let version: String? = try publish("new", as: ["password", "part", "point"])
    #expect(Disk.readLine(volume + "/password") == "new")
    #expect(Disk.kind(volume + "/part") == .directory && Disk.kind(volume + "/point") == .file)
    // Another switch would make programs that watch the volume reload for nothing.
    #expect(try publish("new", as: ["password", "part", "point"]) == version)
  }

  @Test func `a subPath never leaves its volume, whatever links lie there`() throws {
    let volume = NSTemporaryDirectory() + "martlet-volume-\(UUID().uuidString)"
    try Disk.makeDirectories(volume + "/inner", mode: 0o755)
    defer { try? Disk.removeTree(volume) }
    try #require(symlink("/", volume + "/out") == 0 && symlink("inner", volume + "/in") == 0)
    #expect(try ContainerPreparation.resolve("in", in: volume).part == "inner")
    try #require(symlink("/nowhere", volume + "/lost") == 0)
    for path in ["out", "out/new", "lost"] {
      #expect(throws: PreparationError.self) { _ = try ContainerPreparation.resolve(path, in: volume) }
    }
    // At that path the sandbox may see a different volume than the agent does, with different symlinks.
    let opened = try VolumePart(volume: volume, path: "out/inner", place: "").open()
    var (found, inner) = (stat(), stat())
    let areThere = fstat(opened.number, &found) == 0 && stat(volume + "/inner", &inner) == 0
    #expect(areThere && found.st_ino == inner.st_ino)
  }

  @Test func `a place that volumes share with the node is shared once`() throws {
    let place = NSTemporaryDirectory() + "martlet-shared-\(UUID().uuidString)"
    try Disk.makeDirectories(place + "/a/inner", mode: 0o755)
    defer { try? Disk.removeTree(place) }
    try #require(symlink("a", place + "/link") == 0)
    var volumes: [Value] = []
    var mounts: [Value] = []
    for path in ["/a", "/a/inner", "/link", "/missing"] {
      volumes.append(["name": Value(path), "hostPath": ["path": Value(place + path)]])
      mounts.append(["name": Value(path), "mountPropagation": "Bidirectional"])
    }
    let pod = PodManifest([
      "spec": ["volumes": .array(volumes), "containers": [["volumeMounts": .array(mounts)]]]
    ])
    let preparation = ContainerPreparation(paths: PodPaths(root: "/"), api: ScriptedAPI(pod.object))
    let shared = try #require(Disk.realPath(place + "/a"))
    #expect(preparation.sharedPaths(pod) == [shared])
  }

  @Test func `a pod's group gets all that lies in a volume, but nothing that links there lead to`() throws {
    let place = NSTemporaryDirectory() + "martlet-volume-\(UUID().uuidString)"
    try Disk.makeDirectories(place + "/volume/inner", mode: 0o755)
    defer { try? Disk.removeTree(place) }
    try Disk.write([], to: place + "/outside", mode: 0o600)
    try Disk.write([], to: place + "/volume/inner/file", mode: 0o600)
    try #require(symlink("../outside", place + "/volume/link") == 0)
    func mode(_ path: String) -> mode_t {
      var info = stat()
      return stat(place + path, &info) == 0 ? info.st_mode & 0o7777 : 0
    }
    try VolumeGroup(group: getgid(), trustsRoot: false).own(place + "/volume")
    #expect(mode("/volume") == 0o2775)
    #expect(mode("/volume/inner") == 0o2775)
    #expect(mode("/volume/inner/file") == 0o660)
    #expect(mode("/outside") == 0o600)

    chmod(place + "/volume/inner/file", 0o600)
    try VolumeGroup(group: getgid(), trustsRoot: true).own(place + "/volume")
    #expect(mode("/volume/inner/file") == 0o600)

    // Only root may give files to any group.
    let group: gid_t = geteuid() == 0 ? 4_321 : getgid()
    try VolumeGroup(group: group, trustsRoot: false).own(place + "/volume")
    var (link, target): (stat, stat) = (stat(), stat())
    try #require(lstat(place + "/volume/link", &link) == 0 && lstat(place + "/outside", &target) == 0)
    #expect(link.st_gid == group && target.st_gid == getgid())
  }

  @Test func `a slow change of the group is reported while it lasts`() async throws {
    let warned: DispatchSemaphore = DispatchSemaphore(value: 0)
    let wasWarned: Bool = try await VolumeGroup.warningIfSlow(
      volume: "data", after: .milliseconds(1), every: .milliseconds(1),
      warn: { if $0.contains("\"data\"") { warned.signal() } },
      { (0..<2).allSatisfy { _ in warned.wait(timeout: .now() + 20) == .success } })
    #expect(wasWarned)
  }

  @Test func `a volume of files is no block device`() {
    func problem(_ use: String, _ mode: String?) -> String? {
      var container: Value = ["name": "c"]
      container[use] = [["name": "v"]]
      return PodVolumes.problem(withMode: mode, of: "v", PodManifest(["spec": ["containers": [container]]]))
    }
    #expect(problem("volumeMounts", nil) == nil)
    #expect(
      problem("volumeDevices", "Filesystem") == "volume v has volumeMode Filesystem, but is specified in volumeDevices")
    #expect(problem("volumeMounts", "Block") == "volume v has volumeMode Block, but is specified in volumeMounts")
  }

  @Test func `a path's variables must have values`() throws {
    let environment = [(name: "A", value: "1"), (name: "EMPTY", value: "")]
    #expect(try ContainerPreparation.expandPath("$(A)/x", environment) == "1/x")
    #expect {
      try ContainerPreparation.expandPath("$(B)/x", environment)
    } throws: { "\($0)" == "missing value for B" }
    #expect(throws: PreparationError.self) { try ContainerPreparation.expandPath("$(EMPTY)", environment) }
  }

  @Test func `resources are told in units, and without a limit the node's count`() throws {
    let pod = PodManifest([
      "spec": [
        "containers": [
          ["name": "a", "resources": ["limits": ["cpu": "1250m"], "requests": ["memory": "32Mi"]]]
        ]
      ]
    ])
    func told(_ resource: String, _ divisor: Value = "0") throws -> String {
      try ContainerPreparation.resourceField(
        ["containerName": "a", "resource": Value(resource), "divisor": divisor], pod, .null, ResourceReservation(),
        directory: "/")
    }
    #expect(try told("limits.cpu") == "2")
    #expect(try told("limits.cpu", "1m") == "1250")
    #expect(try told("requests.memory", "1Mi") == "32")
    #expect(try told("requests.cpu") == "0")
    #expect(try told("limits.memory") == "\(ResourceReservation().allocatable(.memory, of: Machine.memoryBytes))")
  }

  @Test func `a volume in memory holds no more than the pod may use`() {
    func sizes(_ limits: Value...) -> [Int64?] {
      let pod = PodManifest([
        "metadata": ["uid": "u"],
        "spec": [
          "containers": .array(limits.map { ["resources": ["limits": $0]] }),
          "volumes": [
            ["name": "a", "emptyDir": ["medium": "Memory"]],
            ["name": "b", "emptyDir": ["medium": "Memory", "sizeLimit": "3Ki"]],
            ["name": "c", "emptyDir": [:]],
          ],
        ],
      ])
      return PodVolumes(paths: PodPaths(root: "/"), api: ScriptedAPI(pod.object)).memoryVolumes(pod).map(\.sizeBytes)
    }
    #expect(sizes(["memory": "1Ki"], ["memory": "1Ki"]) == [2_048, 2_048])
    #expect(sizes(["memory": "4Ki"]) == [4_096, 3_072])
    #expect(
      sizes(["memory": "1Ki"], [:]) == [ResourceReservation().allocatable("memory", directory: "/").value, 3_072])
  }

  @Test func `times are told as Go does`() {
    for (milliseconds, expected) in [
      (0, "0s"), (45, "45ms"), (1_080, "1.08s"), (20_000, "20s"), (62_005, "1m2.005s"), (300_000, "5m0s"),
    ] {
      #expect(PodLifecycle.text(.milliseconds(milliseconds)) == expected)
    }
  }

  @Test func `what is written has limits`() {
    let pod = PodManifest([
      "spec": [
        "volumes": [
          ["name": "cache", "emptyDir": ["sizeLimit": "1Ki"]], ["name": "free", "emptyDir": [:]],
          ["name": "fast", "emptyDir": ["medium": "Memory", "sizeLimit": "1Ki"]],
        ],
        "containers": [
          ["name": "a", "resources": ["limits": ["ephemeral-storage": "2Ki"]]],
          ["name": "b", "resources": ["limits": ["ephemeral-storage": "6Ki"]]],
        ],
      ]
    ])
    #expect(LocalStorage.isLimited(pod) && !LocalStorage.isLimited(PodManifest([:])))
    #expect(LocalStorage.volumes(of: pod) == ["cache", "free"])
    func objection(_ volumes: [String: Int64], _ containers: [String: Int64] = [:]) -> String? {
      LocalStorage.objection(to: pod, .init(volumes: volumes, containers: containers))
    }
    #expect(objection(["cache": 1_024, "free": 4_096], ["a": 2_048]) == nil)
    #expect(objection(["cache": 1_025]) == "Usage of EmptyDir volume \"cache\" exceeds the limit \"1Ki\". ")
    #expect(
      objection(["free": 8_192], ["b": 1])
        == "Pod ephemeral local storage usage exceeds the total limit of containers 8Ki. ")
    #expect(
      objection([:], ["a": 2_049]) == "Container a exceeded its local ephemeral storage limit \"2Ki\". ")
  }

  @Test func `what a node can't do without is killed last`() {
    func adjustment(_ priority: String) -> Int64? {
      let pod = PodManifest(["spec": ["priorityClassName": Value(priority), "containers": [["name": "c"]]]])
      return ContainerPreparation.resources(pod, pod.specification(of: "c")).oomScoreAdjustment
    }
    #expect(adjustment("system-node-critical") == -997)
    #expect(adjustment("system-cluster-critical") == 1_000)
  }

  @Test func `QoS classes`() {
    func qosClass(_ resources: Value...) -> PodView.QoSClass {
      PodView(["spec": ["containers": .array(resources.map { ["resources": $0] })]]).qosClass
    }
    #expect(qosClass([:]) == .bestEffort)
    #expect(qosClass(["requests": ["cpu": "1"]]) == .burstable)
    let full: Value = ["limits": ["cpu": "1", "memory": "1Gi"]]
    #expect(qosClass(full) == .guaranteed)
    #expect(qosClass(full, [:]) == .burstable)
    #expect(
      qosClass(["limits": ["cpu": "1", "memory": "1Gi"], "requests": ["cpu": "500m"]]) == .burstable)
  }
}
