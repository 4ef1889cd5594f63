import KubeAPI
import KubeClient
import NodeAgent

#if canImport(Glibc)
  import Glibc
#endif

/// The processes of one local cluster: started in order, watched, stopped in reverse.
final class LocalCluster {
  let shape: ClusterShape
  var processes: [ManagedProcess] = []
  /// When a part that died may be started again, and how often it has died.
  private var restarts: [String: (at: ContinuousClock.Instant, count: Int)] = [:]
  private let clock = ContinuousClock()
  /// What connects the nodes; nil without nodes.
  var bridge: ClusterBridge?
  /// The holders of the nodes' network namespaces.
  var spaces: [ManagedProcess] = []

  /// Raised when the cluster is to stop.
  private let stopping = StopFlag()

  /// How long a part may take to become ready before the start is given up.
  private static let startTimeout = Duration.seconds(60)
  /// How long a part may take to stop before it is killed.
  private static let stopTimeout = Duration.seconds(15)

  init(_ shape: ClusterShape) { self.shape = shape }

  func run() async throws {
    let began = clock.now
    Task { [stopping] in
      await TerminationSignal.wait()
      await stopping.raise()
    }
    do {
      try await start()
    } catch {
      await stop()
      if error is CancellationError { return say("stopped before it was ready") }
      throw error
    }
    print(greeting(after: clock.now - began))
    fflush(nil)
    await supervise()
    say("stopping")
    await stop()
    say("stopped; the data is in \(shape.directory)")
  }

  // MARK: Starting

  private func start() async throws {
    let began = Timestamp.now
    for member in shape.members {
      try launch(
        "store-\(member.name)",
        [
          "store", "--name", member.name, "--data-dir", shape.storeDirectory(member),
          "--listen-client-urls", member.clientURL, "--advertise-client-urls", member.clientURL,
          "--listen-peer-urls", member.peerURL, "--initial-advertise-peer-urls", member.peerURL,
          "--initial-cluster", shape.initialCluster, "--initial-cluster-token", "martlet-up",
        ])
    }
    for member in shape.members {
      try await wait("store member \(member.name)", "http://127.0.0.1:\(member.clientPort)") {
        await HTTPProbe.status(port: member.clientPort, path: "/health") == 200
      }
    }
    if shape.hasNode { try await makeNetwork() }
    for (index, port) in shape.apiPorts.enumerated() {
      try startAPIServer(index)
      try await wait("API server", "https://127.0.0.1:\(port)") {
        // Read anew each time: the file may be an earlier run's, which had another authority.
        let client = try? self.client(shape.kubeconfig(index), ports: [port])
        return await (try? client?.text("/readyz"))?.status == 200
      }
    }
    for index in shape.apiPorts.indices {
      var servers = serverFlags(host: "127.0.0.1", first: index)
      // The first ones have the ports that are known.
      if index > 0 { servers += ["--metrics-bind-address", ""] }
      try launch(
        numbered("scheduler", index),
        ["scheduler", "--kubeconfig", shape.directory + "/scheduler.kubeconfig"] + servers)
      try launch(
        numbered("controllers", index),
        [
          "controllers", "--kubeconfig", shape.directory + "/controller-manager.kubeconfig",
          "--cluster-signing-cert-file", shape.directory + "/pki/ca.crt",
          "--cluster-signing-key-file", shape.directory + "/pki/ca.key",
          "--allocate-node-cidrs", "--cluster-cidr", ClusterShape.podRange,
          "--service-cluster-ip-range", ClusterShape.serviceRange,
        ] + servers)
    }
    try importImages()
    let api: APIClient
    do { api = try client(shape.kubeconfig, ports: shape.apiPorts) } catch {
      throw StartFailure("\(error)")
    }
    try await forgetFormerNodes(api)
    for index in shape.nodes.indices { try startNode(index) }
    try await wait("scheduler and controllers", "leading") {
      for name in ["kube-scheduler", "kube-controller-manager"] {
        let lease = try? await api.get(.leases, namespace: "kube-system", name: name)
        // An earlier run's may stand there still.
        guard let holder = lease?["spec"]["holderIdentity"].string, !holder.isEmpty,
          let renewed = lease?["spec"]["renewTime"].timestamp, renewed >= began
        else { return false }
      }
      return true
    }
    for node in shape.nodes {
      try await wait("node \(node.name)", "ready") {
        guard let node = (try? await api.get(.nodes, name: node.name)).map(NodeView.init) else { return false }
        // New nodes are tainted until the controllers have seen that they are ready.
        return node.isReady && !node.taints.contains { $0["key"] == "node.kubernetes.io/not-ready" }
      }
    }
  }

  /// Takes away the nodes that an earlier start made here under other names, or more of them: their pods' addresses are
  /// this start's nodes' own.
  private func forgetFormerNodes(_ api: APIClient) async throws {
    if shape.nodes.isEmpty { return }
    for node in try await api.list(.nodes)["items"].elements.map(NodeView.init)
    where !shape.nodes.contains(where: { $0.name == node.name }) {
      guard access("\(shape.directory)/pki/node-\(node.name).crt", F_OK) == 0 else { continue }
      say("node \(node.name) of an earlier start is gone")
      try await api.delete(.nodes, name: node.name)
    }
  }

  /// The first one's directory is the cluster's: there it makes the certificates, which the others use too.
  private func startAPIServer(_ index: Int) throws {
    let directory = shape.apiServerDirectory(index)
    if index > 0 {
      mkdir(directory, 0o700)
      guard symlink("../pki", directory + "/pki") == 0 || errno == EEXIST else {
        throw StartFailure("cannot create \(directory)/pki: \(errorText(errno))")
      }
    }
    var arguments = [
      "apiserver", "--etcd-servers", shape.endpoints, "--data-dir", directory,
      "--secure-port", "\(shape.apiPorts[index])",
      "--service-cluster-ip-range", ClusterShape.serviceRange,
    ]
    if let bridge {
      // Nodes and pods reach it by the bridge, this machine by the loopback too.
      arguments += [
        "--bind-address", "0.0.0.0", "--advertise-address", "\(bridge.address)",
      ]
      if index == 0 {
        for (index, node) in shape.nodes.enumerated() {
          arguments += ["--node", "\(node.name)=\(bridge.address(ofNode: index))"]
        }
      }
    }
    try launch(numbered("apiserver", index), arguments)
  }

  private func client(_ path: String, ports: [Int]) throws -> APIClient {
    var kubeconfig = try Kubeconfig(path: path)
    kubeconfig.servers = ports.map { Kubeconfig.Server(host: "127.0.0.1", port: $0) }
    return try APIClient(kubeconfig, userAgent: "martlet-up")
  }

  private func numbered(_ name: String, _ index: Int) -> String {
    shape.apiPorts.count == 1 ? name : "\(name)-\(index + 1)"
  }

  /// Names all API servers to a client, if there are several: it begins with one, and turns to others if that fails.
  private func serverFlags(host: String, first: Int) -> [String] {
    let ports = shape.apiPorts
    guard ports.count > 1 else { return [] }
    return ports.indices.flatMap {
      ["--server", "https://\(host):\(ports[(first + $0) % ports.count])"]
    }
  }

  private func importImages() throws {
    guard shape.hasNode else { return }
    for image in shape.images {
      let importer = ManagedProcess(
        name: "image", arguments: ["image", "import", image, "--image-dir", shape.imageDirectory],
        logPath: shape.logPath("image"))
      try importer.start()
      while importer.isRunning {
        usleep(20_000)
        importer.poll()
      }
      guard importer.end == .code(0) else {
        throw StartFailure("image \(image) could not be imported: \(importer.logTail())")
      }
    }
  }

  private func startNode(_ index: Int) throws {
    let node = shape.nodes[index]
    let pki = shape.directory + "/pki"
    let kubeconfig = "\(shape.directory)/node-\(node.name).kubeconfig"
    guard let bridge else { return }
    let servers = serverFlags(host: "\(bridge.address)", first: index % shape.apiPorts.count)
    try launch(
      "proxy-\(node.name)",
      [
        "proxy", "--kubeconfig", kubeconfig, "--node-name", node.name,
        "--cluster-cidr", ClusterShape.podRange,
      ] + servers, in: spaces[index])
    try launch(
      "node-\(node.name)",
      [
        "node", "--kubeconfig", kubeconfig, "--node-name", node.name,
        "--data-dir", shape.nodeDirectory(node), "--image-dir", shape.imageDirectory,
        "--address", "\(bridge.address(ofNode: index))", "--port", "\(shape.nodePort)",
        "--pod-cidr", node.podCIDR, "--service-cidr", ClusterShape.serviceRange,
        "--tls-cert-file", "\(pki)/node-\(node.name).crt",
        "--tls-private-key-file", "\(pki)/node-\(node.name).key",
        "--client-ca-file", "\(pki)/ca.crt", "--stop-pods-on-exit",
      ] + servers, in: spaces[index])
  }

  private func launch(
    _ name: String, _ arguments: [String], in network: ManagedProcess? = nil
  ) throws {
    let process = ManagedProcess(
      name: name, arguments: arguments + (shape.extra[arguments[0]] ?? []),
      logPath: shape.logPath(name))
    process.network = network
    try process.start()
    processes.append(process)
  }

  /// Waits for `isReady`, showing how long it takes; fails with a part's last words if one dies.
  func wait(
    _ what: String, _ detail: String, _ isReady: () async -> Bool
  ) async throws {
    let began = clock.now
    while await !isReady() {
      if await stopping.isRaised { throw CancellationError() }
      for process in processes {
        process.poll()
        if let end = process.end {
          throw StartFailure(
            "\(process.name) ended with \(end) while starting. Its last lines "
              + "(\(process.logPath)): \(process.logTail())")
        }
      }
      guard clock.now - began < Self.startTimeout else {
        throw StartFailure(
          "\(what) was not ready after \(Self.startTimeout.components.seconds) s; see the logs in "
            + "\(shape.directory)/logs")
      }
      try? await Task.sleep(for: .milliseconds(50))
    }
    let taken = Double((clock.now - began) / .milliseconds(1)) / 1000
    say("\(what.padded(to: 28)) \(detail.padded(to: 28)) ready after \(rounded(taken)) s")
  }

  // MARK: Keeping it running

  private func supervise() async {
    while await !stopping.isRaised {
      for process in processes {
        process.poll()
        guard let ended = process.end else { continue }
        if let restart = restarts[process.name], restart.at > clock.now { continue }
        if restarts[process.name] == nil || restarts[process.name]!.at <= clock.now {
          revive(process, ended)
        }
      }
      try? await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Starts a dead part again, the later the more often it has died.
  private func revive(_ process: ManagedProcess, _ ended: ManagedProcess.End) {
    let count = (restarts[process.name]?.count ?? 0) + 1
    let pause = min(Duration.seconds(1) * (1 << min(count - 1, 4)), .seconds(15))
    restarts[process.name] = (clock.now + pause, count)
    say("\(process.name) ended with \(ended); starting it again")
    do {
      try process.start()
      if let index = spaces.firstIndex(where: { $0 === process }) {
        // A new network: those who were in the old one must come over.
        try plug(index)
        for other in processes where other.network === process { other.send(SIGTERM) }
      }
    } catch { say("\(error)") }
  }

  // MARK: Stopping

  /// Asks the parts to stop in reverse order of starting, the store last and together.
  private func stop() async {
    let store = processes.filter { $0.name.hasPrefix("store-") }
    // The nodes of a cluster stop together: each ends its pods.
    await end(processes.filter { $0.network != nil })
    for process in processes.reversed()
    where !process.name.hasPrefix("store-") && process.network == nil {
      await end([process])
    }
    await end(store)
    await removeNetwork()
  }

  private func end(_ group: [ManagedProcess]) async {
    for process in group { process.send(SIGTERM) }
    let deadline = clock.now + Self.stopTimeout
    while true {
      for process in group { process.poll() }
      guard group.contains(where: \.isRunning) else { return }
      if clock.now > deadline {
        for process in group where process.isRunning {
          say("\(process.name) does not stop; killing it")
          process.send(SIGKILL)
        }
      }
      // Not cancellable: stopping is what cancellation leads to.
      usleep(20_000)
    }
  }

  func say(_ line: String) {
    print("martlet: \(line)")
    fflush(nil)
  }
}

/// Raised once, read by a loop.
private actor StopFlag {
  private(set) var isRaised = false
  func raise() { isRaised = true }
}

extension String {
  fileprivate func padded(to width: Int) -> String {
    count >= width ? self : self + String(repeating: " ", count: width - count)
  }
}
