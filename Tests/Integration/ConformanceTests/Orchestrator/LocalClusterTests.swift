import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// The README's five minutes, with real kubectl: a cluster comes up, runs pods, loses parts, goes on.
@Suite(.serialized, .needs("cluster"))
struct LocalClusterTests {
  @Test func aDeploymentLivesItsLife() throws {
    let cluster = try LocalClusterFixture()
    defer { cluster.stop() }

    // Ready means that services, names and Ingresses are served.
    #expect(!cluster.up.output.contains("is not serving yet"), "\(cluster.up.output)")
    for (part, line) in [("proxy", "service ports written"), ("dns", "serving DNS on")] {
      let log = try String(contentsOfFile: "\(cluster.directory)/logs/\(part)-test-node.log", encoding: .utf8)
      #expect(log.contains(line))
    }

    // Three pods of two containers run, and share localhost.
    try cluster.kubectl("apply", "-f", Peers.repository + "/Docs/Examples/hello.yaml")
    try cluster.kubectl("rollout", "status", "deployment/hello", "--timeout=90s")
    #expect(try cluster.pods().filter(\.isReady).count == 3)
    let first = try #require(try cluster.pods().first)
    try cluster.eventually("the reader reads what the server serves") {
      try cluster.kubectl("logs", first.name, "-c", "reader").contains(first.name)
    }
    try cluster.eventually("its events are told") {
      let described = try cluster.kubectl("describe", "pod", first.name)
      return described.contains("Successfully assigned default/\(first.name)")
        && described.contains("Container started")
    }

    try cluster.readEveryWay(first.name)
    try cluster.checkThatPodsAreGuestsOfTheStore()

    // With a store of somebody else's, the store's rows are not Martlet's to answer.
    if StoreCluster.Implementation.ofOrchestrator == .martlet { try HardeningAudit.check(cluster, pod: first.name) }

    // A process that dies is started again.
    let victim = try #require(cluster.containerProcesses().first)
    kill(victim, SIGKILL)
    try cluster.eventually("the killed container is restarted") {
      let pods = try cluster.pods()
      return pods.contains { $0.restarts > 0 } && pods.filter(\.isReady).count == 3
    }

    // The store's leader dies; kubectl goes on, and the member comes back.
    try cluster.killStoreLeader()
    try cluster.kubectl("scale", "deployment/hello", "--replicas=5")
    try cluster.kubectl("rollout", "status", "deployment/hello", "--timeout=90s")
    #expect(try cluster.pods().filter(\.isReady).count == 5)
    try cluster.kubectl("scale", "deployment/hello", "--replicas=1")
    try cluster.eventually("four of five pods are gone") { try cluster.pods().count == 1 }

    // A changed template replaces the pods.
    let old = try #require(try cluster.pods().first).name
    try cluster.kubectl("set", "env", "deployment/hello", "GREETING=hello")
    try cluster.kubectl("rollout", "status", "deployment/hello", "--timeout=90s")
    try cluster.eventually("the old pod is gone") {
      try !cluster.pods().contains { $0.name == old }
    }

    // Deleted, nothing is left.
    try cluster.kubectl("delete", "deployment", "hello", "--timeout=90s")
    try cluster.eventually("no pod, process or mount is left") {
      try cluster.pods().isEmpty && cluster.containerProcesses().isEmpty
        && !cluster.mounts.contains("/node/")
    }
    #expect(try cluster.kubectl("get", "replicasets", "-o", "name").isEmpty)
  }
}

/// A cluster whose control plane is doubled.
@Suite(.serialized, .needs("cluster"))
struct DoubledControlPlaneTests {
  @Test("A node goes on when its API server hangs: it turns to the other, and runs what that one binds to it")
  func hangingServer() throws {
    let cluster = try LocalClusterFixture(
      apiServers: 2, extra: ["node.node-lease-duration-seconds=4"])
    defer { cluster.stop() }
    try cluster.kubectl("apply", "-f", Peers.repository + "/Docs/Examples/hello.yaml")
    try cluster.kubectl("rollout", "status", "deployment/hello", "--timeout=90s")

    // It takes connections and never answers: worse than one that is gone.
    let hanging = try #require(cluster.apiServerProcesses().first)
    kill(hanging, SIGSTOP)
    defer { kill(hanging, SIGCONT) }
    cluster.apiServer = 1
    try cluster.kubectl("scale", "deployment/hello", "--replicas=4")
    try cluster.eventually("a fourth pod runs") { try cluster.pods().filter(\.isReady).count == 4 }
  }
}

/// A cluster that `martlet up` runs in a folder and on ports of its own.
final class LocalClusterFixture {
  struct Pod {
    var name: String
    var isReady: Bool
    var restarts: Int
  }

  private let folder = TestFolder()
  let storePorts: [Int]
  /// The store, where it isn't the cluster's own.
  private let etcd: StoreCluster?
  private let containerd: PrivateContainerd?
  let up: RunningProgram
  var directory: String { folder.path + "/data" }
  /// The API server that kubectl talks to.
  var apiServer = 0
  private var kubeconfig: String {
    directory + (apiServer == 0 ? "/kubeconfig" : "/apiserver-\(apiServer + 1)/kubeconfig")
  }

  /// - Parameters:
  ///   - nodes: with more than one they are called `test-node-1` and so on.
  ///   - extra: further flags of the parts, as `--extra-config` takes them.
  init(nodes: Int = 1, apiServers: Int = 1, extra: [String] = []) throws {
    // Each store port takes the one after it, too.
    let etcd =
      StoreCluster.Implementation.ofOrchestrator == .etcd ? try StoreCluster(.etcd, members: 3) : nil
    let storePorts =
      try etcd?.members.map(\.clientPort)
      ?? (0..<3).map { _ in try Loopback.freePorts(inARow: 2) }
    (self.etcd, self.storePorts) = (etcd, storePorts)
    let store =
      etcd == nil
      ? ["--store-ports", storePorts.map(String.init).joined(separator: ",")]
      : ["--store-endpoints", storePorts.map { "http://127.0.0.1:\($0)" }.joined(separator: ",")]
    let apiPorts = try (0..<apiServers).map { _ in try Loopback.freePort() }
    let nodePort = try Loopback.freePort()
    containerd = PrivateContainerd.isWanted && nodes == 1 ? try PrivateContainerd() : nil
    let flags: [String] = store + (containerd?.flags ?? [])
    up = try Peers.martlet!.start(
      [
        "up", "--data-dir", folder.path + "/data",
        "--api-port", apiPorts.map(String.init).joined(separator: ","),
        "--node-port", "\(nodePort)", "--node-name", "test-node", "--nodes", "\(nodes)",
        "--preload-image", Peers.repository + "/.build/images/busybox",
      ] + flags + extra.flatMap { ["--extra-config", $0] })
    let isReady = waitUntil(seconds: 90) {
      up.output.contains("The cluster is ready") || !up.isRunning
    }
    guard isReady, up.isRunning else {
      throw ProgramError("martlet up did not become ready: \(up.output)\(up.errors)")
    }
  }

  func stop() {
    up.signal(SIGTERM)
    #expect(up.waitUntilExit(seconds: 60), "martlet up did not stop")
    #expect(up.status == 0, "martlet up ended badly: \(up.output)\(up.errors)")
  }

  /// kubectl's ways to read and mark what runs: tables, YAML, selectors, watches and followed logs.
  func readEveryWay(_ pod: String) throws {
    let wide = try kubectl("get", "pods", "-o", "wide")
    #expect(wide.contains("NOMINATED NODE") && wide.contains("test-node"))
    #expect(try kubectl("get", "deployment", "hello", "-o", "yaml").contains("kind: Deployment"))
    let selected = try kubectl("get", "pods", "-A", "-l", "app=hello", "-o", "name")
    #expect(selected.split(separator: "\n").count == 3)

    try kubectl("label", "pod", pod, "tier=front")
    #expect(try kubectl("get", "pods", "-l", "tier=front", "-o", "name") == "pod/\(pod)\n")

    let manifest = folder.path + "/settings.yaml"
    try """
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: settings}
    data: {colour: blue}
    """.write(toFile: manifest, atomically: true, encoding: .utf8)
    let watch = try follow("get", "configmaps", "-w")
    let log = try follow("logs", "-f", pod, "-c", "reader")
    try eventually("the watch has begun") { watch.output.contains("kube-root-ca.crt") }
    #expect(try kubectl("create", "-f", manifest) == "configmap/settings created\n")
    #expect(try kubectl("get", "configmap", "settings", "-o", "jsonpath={.data.colour}") == "blue")
    try kubectl("delete", "-f", manifest)
    try eventually("the watch shows the new object") { watch.output.contains("settings") }
    try eventually("the followed log grows") {
      let before = log.output.count
      return before > 0 && waitUntil(seconds: 10) { log.output.count > before }
    }
    watch.kill()
    log.kill()
  }

  /// kubectl that goes on until it is killed.
  func follow(_ arguments: String...) throws -> RunningProgram {
    try Peers.kubectl!.start(arguments, environment: ["KUBECONFIG": kubeconfig])
  }

  @discardableResult
  func kubectl(_ arguments: String...) throws -> String {
    let outcome = try Peers.kubectl!.run(
      arguments, environment: ["KUBECONFIG": kubeconfig], seconds: 120)
    guard outcome.status == 0 else {
      throw ProgramError(
        "kubectl \(arguments.joined(separator: " ")): \(outcome.output)\(outcome.errors)\n"
          + (try? kubectlState()).debugDescription)
    }
    return outcome.output
  }

  private func kubectlState() throws -> String {
    try Peers.kubectl!.run(
      ["get", "pods,replicasets,deployments,nodes,events", "-o", "wide"],
      environment: ["KUBECONFIG": kubeconfig]
    ).output
  }

  func pods() throws -> [Pod] {
    let text = try kubectl("get", "pods", "-o", "json")
    let list = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any]
    return (list?["items"] as? [[String: Any]] ?? []).map { pod in
      let metadata = pod["metadata"] as? [String: Any] ?? [:]
      let status = pod["status"] as? [String: Any] ?? [:]
      let conditions = status["conditions"] as? [[String: Any]] ?? []
      let containers = status["containerStatuses"] as? [[String: Any]] ?? []
      return Pod(
        name: metadata["name"] as? String ?? "",
        isReady: conditions.contains {
          $0["type"] as? String == "Ready" && $0["status"] as? String == "True"
        },
        restarts: containers.reduce(0) { $0 + ($1["restartCount"] as? Int ?? 0) })
    }
  }

  /// Asks until the answer is true. What fails now may succeed soon.
  func eventually(_ what: String, _ condition: () throws -> Bool) throws {
    var last: (any Error)?
    let isTrue = waitUntil(seconds: 90, every: 0.3) {
      do {
        last = nil
        return try condition()
      } catch {
        last = error
        return false
      }
    }
    guard !isTrue else { return }
    throw ProgramError(
      "this did not come true: \(what)\n\(last.map { "\($0)\n" } ?? "")" + ((try? kubectlState()) ?? ""))
  }

  /// The web servers in this cluster's containers, which mount files of its directory.
  func containerProcesses() -> [pid_t] {
    (try? FileManager.default.contentsOfDirectory(atPath: "/proc"))?.compactMap { Int32($0) }
      .filter { pid in
        guard let data = FileManager.default.contents(atPath: "/proc/\(pid)/cmdline") else {
          return false
        }
        let words = data.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
        guard words.prefix(6) == ["httpd", "-f", "-p", "8080", "-h", "/www"] else { return false }
        let mounts = FileManager.default.contents(atPath: "/proc/\(pid)/mountinfo") ?? Data()
        let name = directory.split(separator: "/").suffix(2).joined(separator: "/")
        return String(decoding: mounts, as: UTF8.self).contains(name)
      } ?? []
  }

  /// The API servers, in the order of their ports.
  func apiServerProcesses() -> [pid_t] {
    [directory, directory + "/apiserver-2"].compactMap { data in
      (try? FileManager.default.contentsOfDirectory(atPath: "/proc"))?.compactMap { Int32($0) }
        .first { pid in
          let words = FileManager.default.contents(atPath: "/proc/\(pid)/cmdline")?
            .split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
          guard let words, let flag = words.firstIndex(of: "--data-dir"), words.contains("apiserver")
          else { return false }
          return words[flag + 1] == data
        }
    }
  }

  /// The mounts of this cluster.
  var mounts: String {
    let all = (try? String(contentsOfFile: "/proc/self/mounts", encoding: .utf8)) ?? ""
    return all.split(separator: "\n").filter { $0.contains(folder.path) }.joined(separator: "\n")
  }

  func killStoreLeader() throws {
    try eventually("a member of the store leads") { try killStoreLeaderIfKnown() }
  }

  private func killStoreLeaderIfKnown() throws -> Bool {
    let endpoints = storePorts.map { "http://127.0.0.1:\($0)" }
    for (position, endpoint) in endpoints.enumerated() {
      let status = try Peers.etcdctl!.run(
        ["--endpoints", endpoint, "endpoint", "status"], environment: ["ETCDCTL_API": "3"])
      guard status.output.split(separator: ",").dropFirst(4).first?.contains("true") == true else {
        continue
      }
      if let etcd {
        // Nobody supervises it but this.
        etcd.kill(position)
        try etcd.start(position)
        return true
      }
      let directory = self.directory + "/store/m\(position + 1)"
      for name in try FileManager.default.contentsOfDirectory(atPath: "/proc") {
        guard let pid = Int32(name),
          let data = FileManager.default.contents(atPath: "/proc/\(pid)/cmdline")
        else { continue }
        let words = data.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
        if words.contains("store"), words.contains(directory) {
          kill(pid, SIGKILL)
          return true
        }
      }
    }
    return false
  }
}
