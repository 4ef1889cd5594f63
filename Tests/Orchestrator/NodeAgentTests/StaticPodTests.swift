import Foundation
import HTTPServer
import Images
import KubeAPI
import KubeClient
import Logging
import Netfilter
import Primitives
import Synchronization
import TestKit
import Testing

@testable import ClusterDNS
@testable import Containers
@testable import Linux
@testable import NodeAgent

/// Pods from files, and the mirrors that show them.
@Suite("Static pods")
struct StaticPodTests {
  @Test func `a manifest may use the newest fields`() {
    let rule: Value = ["action": "RestartAllContainers", "exitCodes": ["operator": "In", "values": [42]]]
    let container: Value = ["name": "a", "image": "a", "restartPolicy": "Never", "restartPolicyRules": [rule]]
    let pod: Value = [
      "apiVersion": "v1", "kind": "Pod", "metadata": ["name": "web"], "spec": ["containers": [container]],
    ]
    let found = StaticManifest.pods(in: pod.json, path: "/web", nodeName: "n", seenAt: Timestamp(secondsSinceEpoch: 1))
    #expect(found.pods.map { PodManifest($0.object).containers[0].action(after: 42) } == ["RestartAllContainers"])
  }

  @Test func `an invalid newer field is reported, and the pod runs without it`() {
    let bytes = Array((text + "\n  hostNetwork: true\n  hostnameOverride: other").utf8)
    let (pods, problem) = StaticManifest.pods(in: bytes, path: "/web", nodeName: "n", seenAt: now)
    #expect(pods.map { $0.object["spec"].has("hostnameOverride") } == [false])
    #expect(problem?.contains("hostnameOverride") == true)
  }

  private let now = Timestamp(secondsSinceEpoch: 1_767_225_600)
  private let text = """
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      containers: [{name: main, image: busybox}]
    """

  private func manifest(_ text: String, path: String = "/m/web.yaml") throws -> StaticManifest {
    let (pods, problem) = StaticManifest.pods(in: Array(text.utf8), path: path, nodeName: "node-1", seenAt: now)
    if let problem { throw StaticManifest.Failure(description: problem) }
    return pods[0]
  }

  @Test("a manifest becomes a pod of this node, defaulted as the API server would")
  func pod() throws {
    let pod = try manifest(text).object
    #expect(pod["metadata"]["name"] == "web-node-1")
    #expect(pod["metadata"]["namespace"] == "default")
    #expect(pod["metadata"]["annotations"]["kubernetes.io/config.source"] == "file")
    #expect(
      pod["metadata"]["annotations"]["kubernetes.io/config.hash"] == pod["metadata"]["uid"])
    #expect(pod["spec"]["nodeName"] == "node-1")
    #expect(pod["spec"]["restartPolicy"] == "Always")
    #expect(pod["spec"]["tolerations"] == [["operator": "Exists", "effect": "NoExecute"]])
    let tolerant: Value = ["apiVersion": "v1", "kind": "Pod", "metadata": ["name": "web"], "spec": pod["spec"]]
    #expect(try manifest(tolerant.jsonString).object["spec"]["tolerations"] == pod["spec"]["tolerations"])
  }

  @Test("what the file says, where it lies and the node make the uid")
  func identity() throws {
    let uid = try manifest(text).uid
    // As in earlier releases: another uid would restart the pod at an upgrade.
    #expect(uid == "704d32a128172c350daf355dab91eb20")
    #expect(try manifest(text).uid == uid)
    #expect(try manifest(text + "\n# changed").uid != uid)
    #expect(try manifest(text, path: "/m/other.yaml").uid != uid)
  }

  @Test(
    "what is no pod is refused with the reason",
    arguments: [
      ("kind: Service\napiVersion: v1", "not a v1 Pod"),
      ("kind: Pod\napiVersion: v1\nspec: {containers: [{name: a, image: b}]}", "metadata.name is missing"),
      ("kind: Pod\napiVersion: v1\nmetadata: {name: a}\nspec: {containers: []}", "spec.containers"),
      ("kind: Pod\napiVersion: v1\nmetadata: {name: A}\nspec: {containers: [{name: a, image: b}]}", "metadata.name"),
      ("{", "yaml"),
    ])
  func refusals(text: String, why: String) {
    do {
      _ = try manifest(text)
      Issue.record("it was taken")
    } catch { #expect("\(error)".contains(why), "\(error)") }
  }

  @Test("a directory is read in order, hidden files and doubles apart")
  func directory() throws {
    let folder = NSTemporaryDirectory() + "/static-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    for (name, content) in [
      ("a.yaml", text), ("b.yaml", text), (".hidden.yaml", "nonsense"), ("c.json", "[1]"),
      ("d.yaml", text.replacing("name: web", with: "name: other")),
    ] { try content.write(toFile: "\(folder)/\(name)", atomically: true, encoding: .utf8) }
    let reading = StaticManifest.read(folder, nodeName: "n", seenAt: now)
    let (pods, problems) = (reading.pods, reading.problems)
    #expect(pods.map(\.key) == ["default/web-n", "default/other-n"])
    #expect(Set(problems.keys) == ["\(folder)/b.yaml", "\(folder)/c.json"])
    #expect(problems["\(folder)/b.yaml"] == "another manifest already defines pod default/web-n")
  }

  @Test func `an unreadable directory keeps its pods, and an absent one has none`() throws {
    let folder = TestFolder()
    let (link, path) = (folder.path + "/link", folder.path + "/link/pods")
    try #require(symlink(".", link) == 0 && mkdir(path, 0o700) == 0)
    try text.write(toFile: path + "/a.yaml", atomically: true, encoding: .utf8)
    let first = StaticManifest.read(path, nodeName: "n", seenAt: now)
    try #require(unlink(link) == 0 && symlink("link", link) == 0)
    let second = StaticManifest.read(path, nodeName: "n", seenAt: now, previous: first)
    #expect(second.pods.map(\.key) == ["default/web-n"] && second.isUnreadable && second.problems[path] != nil)
    unlink(link)
    #expect(StaticManifest.read(path, nodeName: "n", seenAt: now, previous: second).pods.isEmpty)
    withExtendedLifetime(folder) {}
  }

  @Test func `links are followed, and only regular files are read`() throws {
    let folder: TestFolder = TestFolder()
    let real: String = folder.path + "/real"
    try #require(mkdir(real, 0o700) == 0 && symlink("real", folder.path + "/link") == 0)
    try text.write(toFile: folder.path + "/web", atomically: true, encoding: .utf8)
    try #require(symlink("../web", real + "/a") == 0 && symlink("..", real + "/b") == 0)
    try #require(mkfifo(real + "/c", 0o600) == 0)
    var reading: StaticManifest.Reading = StaticManifest.Reading()
    // A child that another test has forked holds the descriptor until its exec.
    _ = waitUntil(seconds: 30) {
      reading = StaticManifest.read(folder.path + "/link", nodeName: "n", seenAt: now)
      return !reading.isUnfinished
    }
    #expect(reading.pods.map(\.key) == ["default/web-n"] && reading.problems.isEmpty)
    withExtendedLifetime(folder) {}
  }

  private static func mirrors(server: String, _ folder: TestFolder) throws -> MirrorPods {
    let log: Logger = Logger(label: "test")
    let text: String = """
      current-context: x
      contexts: [{name: x, context: {cluster: c, user: u}}]
      clusters: [{name: c, cluster: {server: "\(server)", insecure-skip-tls-verify: true}}]
      users: [{name: u, user: {}}]
      """
    let client: APIClient = try APIClient(Kubeconfig(text: text, directory: ""), userAgent: "test")
    let api: KubePodAPI = KubePodAPI(
      client: client, recorder: EventRecorder(client: client, component: "kubelet", host: "n", log: log),
      services: Informer(.services, client: client, log: log), references: ReferencedObjects(client: client, log: log))
    return MirrorPods(client: client, base: api, nodeName: "n", paths: PodPaths(root: folder.path))
  }

  @Test func `a mirror's removal is repeated until it succeeds, and a Node that is going gets no mirror`() async throws
  {
    let folder: TestFolder = TestFolder()
    let isUp: Mutex<Bool> = Mutex(false)
    let leaving: Value = ["metadata": ["name": "n", "deletionTimestamp": "2027-01-01T00:00:00Z"]]
    let server: MockRegistry = try await MockRegistry(MockImage(), tls: .untrusted()) { _ in
      guard isUp.withLock({ $0 }) else { return HTTPResponse(status: 500) }
      return HTTPResponse(status: 200, fields: ["Content-Type": "application/json"], body: .bytes(leaving.json))
    }
    let mirrors: MirrorPods = try Self.mirrors(server: "https://\(server.address)", folder)
    await #expect(throws: (any Error).self) {
      try await mirrors.remove(["metadata": ["namespace": "default", "name": "web-n", "uid": "u"]])
    }
    isUp.withLock { $0 = true }
    let before: Int = server.requests.count
    for _ in 0..<2 { await mirrors.retryRemovals() }
    let pod: PodManifest = PodManifest(try manifest(text).object)
    await #expect(throws: MirrorPods.Absent.self) { try await mirrors.publish([:], of: pod) }
    #expect(server.requests[before...].map(\.method).filter { $0 != "GET" } == ["DELETE"])
  }

  @Test func `the node lists a static pod in its mirror's place, with a status that the API has not taken`()
    async throws
  {
    let folder: TestFolder = TestFolder()
    let server: MockRegistry = try await MockRegistry(tls: .untrusted()) { _ in HTTPResponse(status: 403) }
    let environment: PodWorker.Environment = PodWorker.Environment(
      runtime: NoRuntime(), api: try Self.mirrors(server: "https://\(server.address)", folder),
      paths: PodPaths(root: folder.path), addresses: [], nodeName: "n", resolver: NodeResolver { _ in "" },
      logger: Logger(label: "test"))
    let object: Value = try manifest(text).object
    let worker: PodWorker = PodWorker(object, mustPublish: true, environment: environment)
    var lifecycle: PodLifecycle = await worker.lifecycle
    var decision: PodLifecycle.Decision = lifecycle.decide(PodManifest(object), [], now: now)
    decision.status = ["phase": "Running"]
    #expect(await worker.report(decision, isLast: true) == false)
    let own: Value = try #require(await worker.staticPod)
    #expect(own["status"]["phase"] == "Running" && own["metadata"] == object["metadata"])
    var mirror: Value = MirrorPods.mirror(of: object, node: ["metadata": ["name": "n", "uid": "1"]])
    mirror["metadata"]["uid"] = "mirror"
    let other: Value = ["metadata": ["uid": "other"]]
    #expect(AgentServer.list([mirror, other], staticPods: [own])["items"].elements == [other, own])
    withExtendedLifetime((folder, server)) {}
  }

  @Test func `a cancelled wait for an unreadable directory gives no list of pods`() async throws {
    let (folder, log): (TestFolder, Logger) = (TestFolder(), Logger(label: "test"))
    try #require(symlink("loop", folder.path + "/loop") == 0)
    // No request is sent.
    let pods: StaticPods = StaticPods(
      path: folder.path + "/loop/pods", nodeName: "n", interval: .seconds(60),
      mirrors: try Self.mirrors(server: "https://127.0.0.1:1", folder), logger: log,
      start: { _, _ in preconditionFailure("no pod is to start") })
    let waiting: Task<Set<String>?, Never> = Task { try? await pods.uids() }
    waiting.cancel()
    let uids: Set<String>? = await waiting.value
    #expect(uids == nil)
    withExtendedLifetime(folder) {}
  }

  @Test("every document is a pod, and a file that is being written, empty or broken keeps its pods")
  func rewriting() throws {
    let folder = TestFolder()
    let path = folder.path + "/pods.yaml"
    var reading = StaticManifest.Reading()
    func read() -> [String] {
      reading = StaticManifest.read(folder.path, nodeName: "n", seenAt: now, previous: reading)
      return reading.pods.map(\.key)
    }
    func save(_ text: String, as encoding: String.Encoding = .utf8) throws -> [String] {
      try text.write(toFile: path, atomically: true, encoding: encoding)
      // A child that another test has forked holds the descriptor until its exec.
      _ = waitUntil(seconds: 30) {
        _ = read()
        return !reading.isUnfinished
      }
      return reading.pods.map(\.key)
    }
    let both = ["default/web-n", "default/other-n"]
    #expect(try save(text + "\n---\n" + text.replacing("name: web", with: "name: other"), as: .utf16) == both)
    #expect(reading.problems.isEmpty && Set(reading.pods.map(\.uid)).count == 2)
    for broken in ["", text + "\n---\n{", text + "\n---\nkind: Service"] {
      #expect(try save(broken) == both)
      #expect(reading.problems[path] != nil)
    }
    let writer = FileHandle(fileDescriptor: open(path, O_WRONLY | O_TRUNC | O_CLOEXEC))
    try writer.write(contentsOf: Data(text.utf8))
    #expect(read() == both && reading.isUnfinished)
    try writer.close()
    #expect(try save(text) == [both[0]])
    #expect(try save("# none") == [])
    // With nothing to keep, what can be used runs.
    #expect(try save(text + "\n---\nkind: Service") == [both[0]])
    #expect(reading.problems[path] == "line 7: not a v1 Pod")
    try FileManager.default.removeItem(atPath: path)
    #expect(read() == [])
  }

  @Test("a mirror names the pod that it shows, and belongs to the node")
  func mirror() throws {
    let pod = try manifest(text)
    let mirror = MirrorPods.mirror(of: pod.object, node: ["metadata": ["name": "n", "uid": "u"]])
    #expect(mirror["metadata"]["annotations"]["kubernetes.io/config.mirror"].string == pod.uid)
    #expect(mirror["metadata"]["uid"].isNull && mirror["status"].isNull)
    #expect(mirror["metadata"]["ownerReferences"][0]["uid"] == "u")
  }
}

/// Ports of the node that lead to pods.
@Suite("Host ports")
struct HostPortTests {
  @Test("a manifest's host ports are read, those of pods on the node's network apart")
  func wanted() throws {
    var pod: Value = [
      "spec": [
        "containers": [
          [
            "name": "a",
            "ports": [
              ["containerPort": 80, "hostPort": 8080], ["containerPort": 81],
              ["containerPort": 53, "hostPort": 5353, "protocol": "UDP", "hostIP": "10.0.0.1"],
            ],
          ]
        ]
      ]
    ]
    let ports = HostPort.wanted(PodManifest(pod))
    #expect(
      ports == [
        HostPort(address: nil, port: 8080, containerPort: 80, transport: .tcp),
        HostPort(address: IPAddress("::"), port: 8080, containerPort: 80, transport: .tcp),
        HostPort(address: IPAddress(v4: "10.0.0.1"), port: 5353, containerPort: 53, transport: .udp),
      ])
    #expect(ports.compactMap { HostPort(json: $0.json) } == ports)
    pod["spec"]["hostNetwork"] = true
    #expect(HostPort.wanted(PodManifest(pod)).isEmpty)
  }

  @Test("the table is written as a whole, and taken away when nothing is left in it")
  func script() throws {
    let address = try #require(IPAddress(v4: "10.244.0.5"))
    let ports = [HostPort(address: nil, port: 8080, containerPort: 80, transport: .tcp)]
    let script = HostPortTable.script([([address], ports)], bridge: "b0")
    #expect(script.hasPrefix("add table ip martlet-hostports\ndelete table ip martlet-hostports\nadd table"))
    #expect(script.contains("add element ip martlet-hostports anywhere { tcp . 8080 : 10.244.0.5 . 80 }"))
    #expect(
      HostPortTable.script([], bridge: "b0")
        == "add table ip martlet-hostports\ndelete table ip martlet-hostports\n")
  }

  @Test("each family's table has its own ports, and the IPv6 table goes with its last pod")
  func dualStack() async throws {
    let written = Written()
    let table = HostPortTable(bridge: "b0") { await written.add($0) }
    let ports = ["", "::", "2001:db8::1"].enumerated().map {
      HostPort(address: IPAddress($1), port: UInt16($0 + 1), containerPort: 80, transport: .tcp)
    }
    let id = SandboxID(rawValue: "a")
    try await table.open(ports, to: ["10.244.0.4"].compactMap { IPAddress($0) }, for: id)
    try await table.open(ports, to: ["fd00::5", "10.244.0.5"].compactMap { IPAddress($0) }, for: id)
    await table.close(id)
    let scripts = await written.scripts
    #expect(!scripts[0].contains("ip6") && !scripts[0].contains("tcp . 2"))
    #expect(scripts[1].contains("ip martlet-hostports anywhere { tcp . 1 : 10.244.0.5 . 80 }"))
    #expect(scripts[1].contains("ip6 martlet-hostports anywhere { tcp . 2 : fd00::5 . 80 }"))
    #expect(scripts[1].contains("ports ip6 daddr 2001:db8::1 meta l4proto tcp th dport 3 meta mark set"))
    #expect(scripts[1].contains(" dnat to [fd00::5]:80\n"))
    #expect(scripts[2].hasSuffix("delete table ip6 martlet-hostports\n"))
  }

  @Test("a table that the kernel refuses opens nothing, and the next one does without it")
  func refusal() async throws {
    let written = Written()
    let table = HostPortTable(bridge: "b0") { script in
      if script.contains(" . 666 ") { throw RuntimeError(.system, "no") }
      if script.hasPrefix("list tables") { return }
      if script.hasPrefix("list") { throw RuntimeError(.system, "No such file or directory") }
      await written.add(script)
    }
    let address = try #require(IPAddress(v4: "10.244.0.5"))
    await #expect(throws: RuntimeError.self) {
      try await table.open(
        [HostPort(address: nil, port: 666, containerPort: 80, transport: .tcp)], to: [address],
        for: SandboxID(rawValue: "a"))
    }
    try await table.open(
      [HostPort(address: nil, port: 777, containerPort: 80, transport: .tcp)], to: [address],
      for: SandboxID(rawValue: "b"))
    await table.repair()
    await table.close(SandboxID(rawValue: "b"))
    await table.repair()
    let scripts = await written.scripts
    #expect(scripts.count == 3 && !scripts[0].contains("666") && scripts[0].contains("777"))
    // Cleared by others, it was written anew; empty, it isn't missed.
    #expect(scripts[1] == scripts[0] && !scripts[2].contains("777"))
  }

  @Test("UDP flows to the pod that had the port before are stale, others aren't")
  func staleFlows() throws {
    func address(_ text: String) throws -> IPAddress { try #require(IPAddress(v4: text)) }
    let (node, pod) = (try address("192.0.2.9"), try address("10.244.0.5"))
    func isStale(_ asked: String, _ port: UInt16, _ answering: String) throws -> Bool {
      let flow = ConntrackTable.Flow(
        source: .loopback, sourcePort: 4_000, destination: try address(asked), destinationPort: port,
        replySource: try address(answering), replySourcePort: 53)
      let ports = [HostPort(address: nil, port: 5_353, containerPort: 53, transport: .udp)]
      return HostPortTable.isStale(flow, ports, pod, node: [node])
    }
    #expect(try isStale("192.0.2.9", 5_353, "10.244.0.4"))
    #expect(try !isStale("192.0.2.9", 5_353, "10.244.0.5"))
    #expect(try !isStale("192.0.2.9", 514, "10.244.0.4"))
    #expect(try !isStale("10.96.0.10", 5_353, "10.244.0.4"))
  }

  private actor Written {
    var scripts: [String] = []
    func add(_ script: String) { scripts.append(script) }
  }
}

/// What is told about what pods use.
@Suite("Resource metrics")
struct ResourceMetricsTests {
  private func usage(_ seconds: Int64, cpu: UInt64) -> ResourceUsage {
    ResourceUsage(
      time: Timestamp(secondsSinceEpoch: seconds), cpuNanoseconds: cpu, memoryBytes: 3_000,
      workingSetBytes: 2_048, residentBytes: 1_000, pageFaults: 5, majorPageFaults: 1)
  }

  @Test("a rate is what was used between two looks")
  func rate() {
    #expect(ResourceSampler.rate(from: usage(10, cpu: 0), to: usage(12, cpu: 1_000_000_000)) == 500_000_000)
    #expect(ResourceSampler.rate(from: usage(10, cpu: 5), to: usage(10, cpu: 9)) == nil)
    // A counter that went back is another cgroup's.
    #expect(ResourceSampler.rate(from: usage(10, cpu: 9), to: usage(12, cpu: 5)) == nil)
  }

  private var snapshot: ResourceSampler.Snapshot {
    let sample = ResourceSampler.Sample(
      usage: usage(1_767_225_600, cpu: 1_500_000_000), cpuNanoCores: 250_000_000,
      window: .milliseconds(10_050))
    return ResourceSampler.Snapshot(
      node: sample,
      pods: [
        ResourceSampler.Pod(
          name: "p", namespace: "ns", uid: "u", startedAt: Timestamp(secondsSinceEpoch: 100),
          containers: [
            ResourceSampler.Container(
              name: "c", startedAt: Timestamp(secondsSinceEpoch: 101, nanoseconds: 500_000_000),
              sample: sample)
          ], sample: sample)
      ])
  }

  @Test("Prometheus reads it")
  func prometheus() {
    let lines = ResourceMetrics.text(snapshot).split(separator: "\n")
    #expect(
      lines.contains(
        "container_cpu_usage_seconds_total{container=\"c\",namespace=\"ns\",pod=\"p\"} 1.5 1767225600000"))
    #expect(lines.contains("container_start_time_seconds{container=\"c\",namespace=\"ns\",pod=\"p\"} 101.5"))
    #expect(lines.contains("node_memory_working_set_bytes 2048 1767225600000"))
    #expect(lines.contains("# TYPE pod_memory_working_set_bytes gauge"))
    #expect(lines.last == "resource_scrape_error 0")
  }

  @Test("the agent's settings have kubelet's names")
  func configuration() {
    var settings = Agent.Settings(
      nodeName: "n", directory: "/d", address: "10.0.0.1", port: 10_250,
      tls: TLSSettings(certificateChain: "", privateKey: "", clientRoots: "", clientCertificates: .required))
    settings.manifestPath = "/manifests"
    let runtime = RuntimeSettings(root: "/d", images: ImageStore(root: "/d"), shimCommand: [])
    let document = settings.document(runtime)["kubeletconfig"]
    #expect(document["staticPodPath"] == "/manifests")
    #expect(document["imageMinimumGCAge"] == "2m0s")
    #expect(document["containerLogMaxSize"] == "10Mi")
  }

  @Test("dashboards find it under cAdvisor's names")
  func containers() {
    var snapshot = snapshot
    snapshot.pods[0].containers[0].id = "1f"
    snapshot.pods[0].containers[0].image = "web:1"
    let lines = ResourceMetrics.containers(snapshot, processors: 2, memoryBytes: 10_000).split(separator: "\n")
    let labels = #"container="c",image="web:1",name="1f",namespace="ns",pod="p""#
    #expect(lines.contains("container_cpu_usage_seconds_total{\(labels)} 1.5"))
    #expect(lines.contains("container_memory_working_set_bytes{\(labels)} 2048"))
    #expect(lines.contains(#"container_memory_rss{id="/"} 1000"#))
    #expect(lines.last == "machine_memory_bytes 10000")
  }

  @Test("the summary has it as kubelet's has")
  func summary() {
    let document = StatsSummary.document(
      snapshot, nodeName: "n", memoryBytes: 10_000, files: (total: 100, available: 40),
      bootedAt: Timestamp(secondsSinceEpoch: 0))
    #expect(document["node"]["memory"]["availableBytes"] == 7_952)
    #expect(document["node"]["fs"]["usedBytes"] == 60)
    let container = document["pods"][0]["containers"][0]
    #expect(container["cpu"]["usageNanoCores"] == 250_000_000)
    #expect(container["cpu"]["window"] == "10.050s")
    #expect(container["memory"]["workingSetBytes"] == 2_048)
    #expect(document["pods"][0]["podRef"] == ["name": "p", "namespace": "ns", "uid": "u"])
  }

  @Test func `the short summary has available memory, and neither files nor processes`() {
    var snapshot: ResourceSampler.Snapshot = snapshot
    snapshot.pods[0].sample?.usage.processes = 3
    let pod: Value = ["spec": ["containers": [["name": "c", "resources": ["limits": ["memory": "3000"]]]]]]
    let document: Value = StatsSummary.document(
      snapshot, nodeName: "n", memoryBytes: 10_000, files: nil, bootedAt: .now, manifest: { _, _ in pod })
    #expect(document["pods"][0]["memory"]["availableBytes"] == 952)
    #expect(document["pods"][0]["containers"][0]["memory"]["availableBytes"] == 952)
    #expect(!document["node"].has("fs") && !document["pods"][0].has("process_stats"))
  }

  @Test func `available memory is measured against the limit that holds`() {
    let limited: Value = ["name": "a", "resources": ["limits": ["memory": "100"]]]
    var spec: Value = ["containers": [limited, limited], "initContainers": [["name": "b"]]]
    #expect(StatsSummary.memoryLimit(ofPod: spec) == 200 && StatsSummary.memoryLimit(ofContainer: "b", in: spec) == nil)
    spec["initContainers"] = [["name": "b", "restartPolicy": "Always"]]
    #expect(StatsSummary.memoryLimit(ofPod: spec) == nil)
    spec["resources"] = ["limits": ["memory": "500"]]
    #expect(StatsSummary.memoryLimit(ofPod: spec) == 500)
    #expect(["a", "b"].map { StatsSummary.memoryLimit(ofContainer: $0, in: spec) } == [100, 500])
  }

  @Test("interfaces are read as the kernel tells them")
  func interfaces() {
    let text = """
      Inter-|   Receive                                                |  Transmit
       face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls
          lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0
        eth0:1234567    9876    3    0    0     0          0         0    76543     210    4    0    0     0
      """
    #expect(
      NetworkUsage.parse(text) == [
        NetworkUsage(
          name: "eth0", receivedBytes: 1_234_567, receiveErrors: 3, sentBytes: 76_543, sendErrors: 4,
          receivedPackets: 9_876, sentPackets: 210)
      ])
  }

  @Test("files are counted with their directories")
  func files() throws {
    let place = NSTemporaryDirectory() + "martlet-size-\(UUID().uuidString)"
    try Disk.makeDirectories(place + "/a", mode: 0o755)
    defer { try? Disk.removeTree(place) }
    try Disk.write([UInt8](repeating: 1, count: 10_000), to: place + "/a/b")
    var sum = Disk.Size()
    #expect(sum.add(place).files == 3)
    #expect(sum.bytes >= 10_000 && sum.bytes == Disk.usage(of: place))
  }
}
