import Foundation
import TestKit
import Testing

/// One node through its agent's life: takeovers, a cleanup, a power loss, a full disk.
@Suite(.needs("cluster"))
struct NodeAgentLifeTests {
  private static func pod(_ name: String, _ script: String, _ more: String = "") -> String {
    """
    apiVersion: v1
    kind: Pod
    metadata: {name: \(name)}
    spec:
      nodeName: "n"
      volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}]
      containers:
      - name: main
        image: busybox
        imagePullPolicy: Never
        volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}]
        command: [sh, -c, "\(script)"]
    \(more)

    """
  }

  private static let server =
    "stat -c %a /memory > /disk/index.html; echo >> /disk/starts; exec httpd -f -p 80 -h /disk"
  private static let probe = "    readinessProbe: {httpGet: {port: 80}, periodSeconds: 1, timeoutSeconds: 30}"

  @Test func podsOutliveTheirAgentUntilTheNodeIsCleanedUpOrFull() throws {
    let node = try SmallNode(staticPod: Self.pod("file", Self.server, Self.probe))
    defer { node.end() }
    let hook = "sleep 1; wget -O /disk/farewell $(cat /disk/peer)"
    let more = """

          ports: [{containerPort: 80, hostPort: 8080}]
          resources: {limits: {cpu: 500m, memory: 64Mi}}
          lifecycle: {preStop: {exec: {command: [sh, -c, "\(hook)"]}}}
      """
    try node.eventually("the pod is made") { try node.apply(Self.pod("web", Self.server, Self.probe + more)) }
    try node.apply(
      """
      apiVersion: v1
      kind: Node
      metadata: {name: other}
      spec: {podCIDR: 10.244.7.0/24}
      status: {addresses: [{type: InternalIP, address: 192.0.2.7}]}
      """)
    try node.waitForPods("file-n=True/0 web=True/0")
    #expect(try node.shell("curl -s 192.0.2.1:8080") == "1777\n")

    try thePortTakesTokens(node)
    try agentsTakeOver(node)
    try lostLinksAreMadeAnew(node)
    try aCleanupLeavesOnlyFiles(node)
    try podsComeBackAfterAPowerLoss(node)
    try aFullDiskEvicts(node)
    try aShutdownStopsPodsInOrder(node)
  }

  private func aShutdownStopsPodsInOrder(_ node: SmallNode) throws {
    node.stopAgent(SIGTERM)
    // Create the directory with the mode that an earlier release used.
    try node.shell("mkdir -m 755 \(node.data)/volumes")
    try node.startAgent(flags: ["--stop-pods-on-exit", "--shutdown-grace-period", "90s"])
    try node.eventually("the agent runs") { node.agent?.errors.contains("serving on") == true }
    #expect(try node.shell("stat -c %a \(node.data)/volumes") == "700\n")
    // A probe runs only once the pod has its worker.
    let metrics = "curl -sk --cert \(node.pki)/admin.crt --key \(node.pki)/admin.key https://192.0.2.1:10250/metrics"
    try node.eventually("the pod is probed") { try node.shell(metrics + "/probes").contains(#"pod="web""#) }
    let peer = try node.kubectl("get", "pod", "file-n", "-o", "jsonpath={.status.podIP}")
    try node.kubectl("exec", "web", "--", "sh", "-c", "echo \(peer) > /disk/peer")
    node.stopAgent(SIGTERM)
    // The hook has fetched a page from the static pod, which stops later.
    #expect(try node.shell("cat \(node.data)/pods/*/volumes/disk/farewell") == "1777\n")
    #expect(node.processes("").isEmpty)
    #expect(try node.kubectl("get", "pod", "file-n", "-o", "name") == "pod/file-n\n")
  }

  private func thePortTakesTokens(_ node: SmallNode) throws {
    try node.kubectl("create", "clusterrole", "scraper", "--verb=get", "--resource=nodes/metrics")
    try node.kubectl(
      "create", "clusterrolebinding", "scraper", "--clusterrole=scraper", "--serviceaccount=default:default")
    let bearer = "-H 'Authorization: Bearer \(try node.kubectl("create", "token", "default").filter { $0 != "\n" })'"
    func get(_ path: String, _ options: String) throws -> String {
      try node.shell("curl -sk -w %{http_code} \(options) https://192.0.2.1:10250\(path)")
    }
    let labels = #"namespace="default",pod="web""#
    try node.eventually("the dashboards' metrics are there") {
      let lines = try get("/metrics/cadvisor", bearer).split(separator: "\n").filter { $0.contains(labels) }
      // The agent had to mount the cgroups for these.
      return ["cpu_cfs_throttled_periods_total", "network_receive_bytes_total", "fs_writes_total", "fs_usage_bytes"]
        .allSatisfy { name in lines.contains { $0.hasPrefix("container_\(name){") } }
        && lines.contains { $0.hasPrefix("container_spec_memory_limit_bytes") && $0.hasSuffix(" 67108864") }
    }
    #expect(try get("/metrics", "") == "Unauthorized\n401")
    #expect(try get("/metrics", "-H 'Authorization: Bearer wrong'") == "Unauthorized\n401")
    #expect(try get("/stats/summary", bearer).hasSuffix("subresource=stats)\n403"))
    #expect(try get("/healthz", "--cert \(node.pki)/admin.crt --key \(node.pki)/admin.key") == "ok200")
    #expect(try get("/pods", "--cert \(node.pki)/scheduler.crt --key \(node.pki)/scheduler.key").hasSuffix("403"))

    func probes() throws -> Int {
      let lines = try get("/metrics/probes", bearer).split(separator: "\n")
      let line = lines.first { $0.contains(labels) && $0.contains("successful") }
      return line?.split(separator: " ").last.flatMap { Int($0) } ?? 0
    }
    func writes() throws -> [Substring] {
      try node.kubectl("get", "--raw", "/metrics").split(separator: "\n").filter {
        $0.hasPrefix("apiserver_request_total") && $0.contains("PATCH") && $0.contains("\"pods")
      }
    }
    let (before, count) = (try writes(), try probes())
    try node.eventually("more probes succeed") { try probes() >= count + 2 }
    #expect(try writes() == before && !before.isEmpty)
  }

  private func agentsTakeOver(_ node: SmallNode) throws {
    func state() throws -> String {
      try node.kubectl("get", "pods", "-o", "jsonpath={.items[*].status['conditions','containerStatuses','podIP']}")
        + node.kubectl("get", "node", "n", "-o", "jsonpath={.status.conditions[*].lastTransitionTime}")
    }
    let before = try state()
    let client = try node.network.start(
      Program(path: "/bin/sh"), ["-c", "while :; do curl -sm 30 192.0.2.1:8080 || echo failed; sleep 0.05; done"])
    defer { client.kill() }
    // A request that is half sent when the first agent goes.
    let request = "printf 'GET / HTTP/1.0\\r\\n'; until [ -e \(node.path)/go ]; do sleep 0.1; done; printf '\\r\\n'"
    let slow = try node.network.start(
      Program(path: "/bin/bash"), ["-c", "exec 3<>/dev/tcp/192.0.2.1/8080; echo open; (\(request)) >&3; cat <&3"])
    try node.eventually("the connection is open") { !slow.output.isEmpty }

    node.stopAgent(SIGKILL)
    node.apiServer?.kill()
    try node.startAgent()
    try node.eventually("the agent runs without an API server") { node.agent?.errors.contains("serving on") == true }
    for pid in node.processes("shim") { kill(pid, SIGKILL) }
    try node.startAPIServer()
    try node.eventually("both shims are replaced") {
      node.agent?.errors.components(separatedBy: "a new shim took over its containers").count == 3
    }
    node.stopAgent(SIGTERM)
    try node.startAgent(address: "192.0.2.2")
    try node.eventually("the pods have the node's new address") {
      try node.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.hostIP}") == "192.0.2.2 192.0.2.2"
    }
    #expect(try state() == before)
    #expect(try node.kubectl("exec", "web", "--", "cat", "/disk/starts") == "\n")
    try node.shell("touch \(node.path)/go")
    #expect(slow.waitUntilExit(seconds: 30) && slow.output.hasSuffix("1777\n"), "\(slow.output)\(slow.errors)")
    #expect(client.output.contains("1777") && !client.output.contains("failed"))
  }

  private func lostLinksAreMadeAnew(_ node: SmallNode) throws {
    node.stopAgent(SIGKILL)
    // Delete the bridge, and one pod's veth pair too.
    try node.shell("ip link del $(ip -br link show master martlet0 | head -n 1 | cut -d@ -f1); ip link del martlet0")
    try node.startAgent()
    for address in try node.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.podIP}").split(separator: " ") {
      try node.eventually("the pod answers, and was not restarted") {
        try node.shell("curl -sm 1 \(address)/starts") == "\n"
      }
    }
    try node.eventually("the routes are there") { try node.shell("ip route").contains("10.244.7.0/24") }
  }

  private func aCleanupLeavesOnlyFiles(_ node: SmallNode) throws {
    func traces() throws -> [String] {
      let text = try node.shell("ip link; ip route; nft list tables; ls -d /sys/fs/cgroup/* /sys/fs/cgroup/*/*")
      return ["martlet0", "10.244.7.0/24", "martlet-hostports", node.cgroupRoot].filter { text.contains($0) }
    }
    node.stopAgent(SIGKILL)
    #expect(try traces().count == 4)
    for _ in 0..<2 { #expect(try node.cleanUp().status == 0) }
    #expect(try traces().isEmpty && node.processes("").isEmpty)
    try node.startAgent()
    try node.waitForPods("file-n=True/1 web=True/1")
    #expect(try node.shell("curl -s 192.0.2.1:8080/starts") == "\n\n")
  }

  private func podsComeBackAfterAPowerLoss(_ node: SmallNode) throws {
    node.stopAgent(SIGKILL)
    for pid in node.processes("") { kill(pid, SIGKILL) }
    try node.shell("kill -9 $(cat \(node.data)/runtime/sandboxes/*/containers/*/pid) 2>&1; ip link del martlet0")
    try node.startAgent()
    try node.waitForPods("file-n=True/2 web=True/2")
  }

  private func aFullDiskEvicts(_ node: SmallNode) throws {
    func pressure() throws -> String {
      let path = #"{.status.conditions[?(@.type=="DiskPressure")].status} {.spec.taints[*].key}"#
      return try node.kubectl("get", "node", "n", "-o", "jsonpath=\(path)")
    }
    func reasons() throws -> String { try node.kubectl("get", "events", "-o", "jsonpath={.items[*].reason}") }
    // Logs are removed first, without causing DiskPressure, even though a reader briefly keeps the removed file open.
    try node.shell(
      "cd \(node.data)/logs/default_web_*/main && exec 3>2.log.1 && fallocate -l 40M 2.log.1 "
        + "&& timeout 15 sh -c 'while [ -e 2.log.1 ]; do sleep 0.1; done; sleep 0.5'")
    try node.eventually("the rotated log is removed") { try reasons().contains("FreedDiskSpace") }
    #expect(try pressure() == "False ")
    #expect(try !reasons().contains("Evict"))

    try node.apply(Self.pod("hog", "fallocate -l 40M /disk/large; exec sleep 1000"))
    let outcome = "jsonpath={.status.phase} {.status.reason} {.status.message}"
    try node.eventually("the pod that fills the disk is evicted") {
      try node.kubectl("get", "pod", "hog", "-o", outcome)
        .hasPrefix("Failed Evicted The node was low on resource: ephemeral-storage.")
    }
    try node.eventually("the node is tainted") { try pressure() == "True node.kubernetes.io/disk-pressure" }
    try node.apply(Self.pod("late", "true"))
    try node.eventually("the node takes no new pod") {
      try node.kubectl("get", "pod", "late", "-o", outcome).contains("The node had condition: [DiskPressure].")
    }
    try node.eventually("its volume is removed") { try node.shell("ls \(node.data)/pods/*/volumes/disk/large").isEmpty }
    try node.eventually("events tell it") {
      let told = try reasons()
      return ["NodeHasDiskPressure", "FreeDiskSpaceFailed", "EvictionThresholdMet", "Evicted"].allSatisfy {
        told.contains($0)
      }
    }
    try node.waitForPods("file-n=True/2 hog=False/0 late=/ web=True/2")
  }
}

/// A store, an API server, controllers and an agent in their own network namespace. The agent's disk has 64 MiB, and
/// its `/sys` is remounted, as under `ip netns exec`.
private final class SmallNode {
  private let folder = TestFolder()
  private let martlet = Peers.martlet!
  private var others: [RunningProgram] = []
  let network: PrivateNetwork
  let cgroupRoot = "/martlet-life-\(getpid())"
  private(set) var apiServer: RunningProgram?
  private(set) var agent: RunningProgram?

  var path: String { folder.path }
  var data: String { path + "/node" }
  var pki: String { path + "/api/pki" }

  init(staticPod: String) throws {
    network = try PrivateNetwork()
    try staticPod.write(toFile: path + "/static.yaml", atomically: true, encoding: .utf8)
    try shell(
      "ip link add wire type bridge && ip link set wire up && ip address add 192.0.2.1/24 dev wire "
        + "&& ip address add 192.0.2.2/24 dev wire && mkdir \(data) && mount -t tmpfs -o size=64m tmpfs \(data)")
    others.append(try network.start(martlet, ["store", "--data-dir", path + "/store", "--unsafe-no-fsync"]))
    try martlet.setUp(
      ["image", "import", Peers.repository + "/.build/images/busybox", "--image-dir", data + "/images"])
    try startAPIServer()
    others.append(
      try network.start(
        martlet, ["controllers", "--kubeconfig", path + "/api/controller-manager.kubeconfig", "--leader-elect=false"]))
    try startAgent()
  }

  func end() {
    stopAgent(SIGKILL)
    #expect((try? cleanUp())?.status == 0)
    for program in others + [apiServer].compactMap({ $0 }) { program.kill() }
    _ = try? shell("umount -l \(data)")
  }

  func startAPIServer() throws {
    apiServer = try network.start(martlet, ["apiserver", "--data-dir", path + "/api", "--node", "n=192.0.2.1"])
    try eventually("the API server answers") { try kubectl("get", "--raw", "/readyz") == "ok" }
  }

  /// The arguments of `unshare` that run `martlet node`.
  private func command(_ flags: [String]) -> [String] {
    ["--mount", "sh", "-c", #"mount -t sysfs sysfs /sys && exec "$@""#, "sh", martlet.path, "node"]
      + ["--data-dir", data, "--cgroup-root", cgroupRoot] + flags
  }

  func startAgent(address: String = "192.0.2.1", flags: [String] = []) throws {
    agent = try network.start(
      Program(path: "/usr/bin/unshare"),
      command([
        "--kubeconfig", path + "/api/node-n.kubeconfig", "--node-name", "n", "--address", address,
        "--pod-cidr", "10.244.0.0/24", "--tls-cert-file", pki + "/node-n.crt",
        "--tls-private-key-file", pki + "/node-n.key", "--client-ca-file", pki + "/ca.crt",
        "--pod-manifest-path", path + "/static.yaml", "--housekeeping-interval", "500ms",
        "--eviction-hard", "nodefs.available<50%",
      ]) + flags)
  }

  func stopAgent(_ signal: Int32) {
    agent?.signal(signal)
    #expect(agent?.waitUntilExit(seconds: 30) == true)
  }

  func cleanUp() throws -> Program.Outcome {
    try network.run(Program(path: "/usr/bin/unshare"), command(["--cleanup"]), seconds: 120)
  }

  /// This node's shims and holders whose command line has the word.
  func processes(_ word: String) -> [pid_t] {
    let all = (try? FileManager.default.contentsOfDirectory(atPath: "/proc"))?.compactMap { pid_t($0) } ?? []
    return all.filter { pid in
      let words = (FileManager.default.contents(atPath: "/proc/\(pid)/cmdline") ?? Data()).split(separator: 0)
        .map { String(decoding: $0, as: UTF8.self) }
      return words.contains { $0.hasPrefix(data + "/runtime/sandboxes/") } && (word.isEmpty || words.contains(word))
    }
  }

  @discardableResult
  func shell(_ script: String) throws -> String { try network.run(Program(path: "/bin/sh"), ["-c", script]).output }

  @discardableResult
  func kubectl(_ arguments: String...) throws -> String {
    let outcome = try network.run(
      Peers.kubectl!, ["--cache-dir", path + "/cache"] + arguments,
      environment: ["KUBECONFIG": path + "/api/kubeconfig"], seconds: 120)
    guard outcome.status == 0 else { throw ProgramError("kubectl \(arguments): \(outcome.errors)") }
    return outcome.output
  }

  @discardableResult
  func apply(_ manifest: String) throws -> Bool {
    try manifest.write(toFile: path + "/manifest.yaml", atomically: true, encoding: .utf8)
    return try kubectl("create", "--validate=false", "-f", path + "/manifest.yaml").contains("created")
  }

  /// - Parameter expected: `NAME=READY/RESTARTS` of each pod.
  func waitForPods(_ expected: String) throws {
    let ready = #"{.status.conditions[?(@.type=="Ready")].status}"#
    let path = "{range .items[*]}{.metadata.name}=\(ready)/{.status.containerStatuses[*].restartCount} {end}"
    try eventually("the pods are \(expected)") {
      try kubectl("get", "pods", "-o", "jsonpath=\(path)") == expected + " "
    }
  }

  func eventually(_ what: String, _ condition: () throws -> Bool) throws {
    var last = ""
    let isTrue = waitUntil(seconds: 15, every: 0.2) {
      do { return try condition() } catch {
        last = "\(error)"
        return false
      }
    }
    if isTrue { return }
    let state = (try? kubectl("get", "pods,nodes,events", "-o", "wide")) ?? apiServer?.errors ?? ""
    throw ProgramError("this did not come true: \(what)\n\(last)\n\(state)\n\(agent?.errors ?? "")")
  }
}
